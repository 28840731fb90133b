//! The baseline `classic`: it does what spark-jobserver does, well and badly, and the program runs,
//! checks and refuses its schedules.

use doyen_sim::backend::direct::Direct;
use doyen_sim::judge::Verdict;
use doyen_sim::run::trial::trial;
use doyen_sim::schedule::format;
use doyen_sim::schedule::generate::generate;
use doyen_sim::schedule::generate::profile::ValidProfile;
use doyen_sim::schedule::model::{FaultKind, Schedule};
use serde_json::Value;
use std::fs;
use std::process::Command;

const CORPUS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../tests/corpus");
/// No server is downed, and there are never two singletons.
const HARMLESS: &str = r#"downed = 0, two-write = "0s""#;

/// A schedule for the baseline with servers `s1`.., contexts `c1`.. and the heal at 90 s.
fn text(servers: usize, contexts: usize, faults: &str, measures: &str) -> String {
    let servers = (1..=servers).map(|n| format!(r#"{{ name = "s{n}", start = "{n}s" }},"#));
    let create = r#"at = "6s", server = "s1", request = "create-context""#;
    let contexts = (1..=contexts).map(|n| format!(r#"{{ {create}, context = "c{n}" }},"#));
    format!(
        "format = 1\nrules = 24\nseed = 1\nbaseline = \"classic\"\nmeasures = {{ {measures} }}\n\
         phases = {{ heal = \"90s\", end = \"300s\" }}\n\
         servers = [{}]\nworkload = [{}]\nfaults = [{faults}]\n",
        servers.collect::<String>(),
        contexts.collect::<String>(),
    )
}

/// The schedule has its expected measures, whatever the timing of the processes.
#[track_caller]
fn holds(text: &str) {
    let schedule = format::read("test.toml", text).unwrap();
    for seed in 0..5 {
        let schedule = Schedule {
            seed,
            ..schedule.clone()
        };
        let verdict = trial(&Direct, &schedule).unwrap().verdict;
        assert_eq!(verdict, Verdict::Pass, "seed {seed} of\n{text}");
    }
}

/// Calls the program on `a.toml` with this text: exit code, standard output, standard error.
fn call(line: &str, text: &str) -> (i32, String, String) {
    let folder = tempfile::tempdir().unwrap();
    fs::write(folder.path().join("a.toml"), text).unwrap();
    let mut program = Command::new(env!("CARGO_BIN_EXE_doyen-sim"));
    let output = program.args(line.split(' ')).current_dir(&folder).output();
    let output = output.unwrap();
    let text = |bytes| String::from_utf8(bytes).unwrap();
    let code = output.status.code().unwrap();
    (code, text(output.stdout), text(output.stderr))
}

fn named(name: &str) -> String {
    fs::read_to_string(format!("{CORPUS}/{name}.toml")).unwrap()
}

/// Their twins for Doyen have the same faults.
#[test]
fn both_limits_hold_for_any_seed() {
    for limit in ["limit-oldest-dies", "limit-two-members"] {
        let [classic, doyen] = ["classic", "doyen"].map(|twin| named(&format!("{limit}-{twin}")));
        holds(&classic);
        let scenario = |text: &str| text.split_once("\nseed = ").unwrap().1.to_owned();
        assert_eq!(scenario(&classic), scenario(&doyen));
    }
}

#[test]
fn outage_follows_the_settings() {
    let crash = r#"{ at = "20s", kind = "crash", target = "singleton-host" }"#;
    for (setting, range) in [
        (r#"stable-after = "12s""#, r#"min = "17s", max = "23s""#),
        (r#"unreachable-after = "9s""#, r#"min = "29s", max = "35s""#),
    ] {
        let measures = format!("{HARMLESS}, no-singleton = {{ {range} }}");
        holds(&format!(
            "{}settings.{setting}",
            text(3, 1, crash, &measures)
        ));
    }
}

#[test]
fn tolerated_faults_cost_nothing() {
    for fault in [
        r#"kind = "crash", target = "s3""#,
        r#"kind = "crash", target = "driver-of(c1)""#,
        r#"kind = "engine-death", target = "driver-of(c1)""#,
        r#"until = "35s", kind = "partition", topology = { isolate = ["s1"] }"#,
        r#"kind = "flap", topology = { isolate = ["s1"] }, period = "1s", cut = "600ms""#,
        r#"kind = "link", loss = 100, latency = "200ms""#,
        r#"kind = "clock-drift", target = "s1", ppm = 100000"#,
        r#"kind = "swizzle", targets = ["s1", "s2", "s3"], step = "2s""#,
    ] {
        let measures = format!(r#"{HARMLESS}, no-singleton = "0s""#);
        holds(&text(
            3,
            2,
            &format!(r#"{{ at = "20s", {fault} }}"#),
            &measures,
        ));
    }
}

#[test]
fn quick_restart_downs_earlier_incarnation() {
    let restart = r#"{ at = "20s", until = "22s", kind = "crash", target = "oldest" }"#;
    let measures = format!(r#"{HARMLESS}, no-singleton = {{ min = "3s", max = "9s" }}"#);
    holds(&text(3, 1, restart, &measures));
}

#[test]
fn minority_with_oldest_survives() {
    let sides = r#"[["s1", "driver-of(c1)"], ["s2", "s3", "s4"]]"#;
    let cut = format!(r#"{{ at = "20s", kind = "partition", topology.sides = {sides} }}"#);
    let measures = r#"downed = 3, clusters-lost = 0, no-singleton = "0s", two-write = "0s""#;
    holds(&text(4, 1, &cut, measures));
}

#[test]
fn drivers_vote() {
    let crash = |target: &str| format!(r#"{{ at = "20s", kind = "crash", target = "{target}" }},"#);
    // A driver keeps the oldest company, or leaves it alone, or makes the others give up.
    holds(&text(2, 1, &crash("s2"), HARMLESS));
    holds(&text(1, 1, &crash("driver-of(c1)"), "clusters-lost = 1"));
    let both = crash("s1") + &crash("driver-of(c1)");
    holds(&text(3, 2, &both, "downed = 2, clusters-lost = 1"));
}

#[test]
fn restarted_seed_finds_only_running_drivers() {
    let restart = r#"{ at = "20s", until = "22s", kind = "crash", target = "s1" }"#;
    // It joins the driver's cluster at its second attempt, and does not form one at once.
    holds(&text(
        1,
        1,
        restart,
        r#"no-singleton = { min = "10s", max = "15s" }"#,
    ));
    // Here the second driver is still Joining when the server finds itself alone and restarts.
    let stuck = named("lifecycle-11-only-driver-of-the-only-server-dies");
    let (code, printed, stderr) = call("replay a.toml --classic --json", &stuck);
    assert_eq!(code, 0, "{stderr}");
    let result: Value = serde_json::from_str(&printed).unwrap();
    assert_eq!(result["measures"]["clusters_lost"], 1);
    assert_eq!(result["measures"]["no_singleton_s"], 0.0);
}

#[test]
fn nothing_fences_a_singleton() {
    let pause = r#"{ at = "20s", until = "60s", kind = "pause", target = "s1" }"#;
    let measures = r#"two-write = { min = "20s", max = "27s" }, downed = 1"#;
    holds(&text(3, 0, pause, measures));
    // The first seed restarts in isolation and forms a second cluster, which lasts.
    let cut = r#"{ at = "20s", kind = "partition", topology = { isolate = ["s1"] } }"#;
    holds(&text(3, 0, cut, r#"two-write = { min = "240s" }"#));
}

#[test]
fn generated_schedules_run_and_repeat() {
    for seed in 0..25 {
        let mut schedule = generate(seed, &ValidProfile::default());
        let faults = &mut schedule.faults;
        faults.retain(|fault| !matches!(fault.kind, FaultKind::AtAct { .. }));
        schedule.rest.insert("baseline".into(), "classic".into());
        let [first, second] = [(); 2].map(|()| trial(&Direct, &schedule).unwrap());
        assert_eq!(first.engine, "classic");
        let run = |trial: &doyen_sim::run::trial::Trial| (trial.events, trial.simulated);
        assert_eq!(run(&first), run(&second), "seed {seed}");
    }
}

#[test]
fn replay_output_matches_book() {
    let (code, printed, stderr) = call("replay a.toml", &named("limit-oldest-dies-classic"));
    assert_eq!(code, 0, "{stderr}");
    let page = include_str!("../../../../docs/src/simulation/compare.md");
    let (_, section) = page.split_once("limit-oldest-dies-classic.toml").unwrap();
    let shown = crate::book::blocks(section, "text").remove(0);
    let parts = shown.split("…\n");
    for part in parts {
        assert!(printed.contains(part), "{part}\nis not in\n{printed}");
    }
}

#[test]
fn replay_with_classic_flag() {
    let twin = named("limit-two-members-doyen");
    for (line, lost) in [
        ("replay a.toml --json", 0),
        ("replay a.toml --json --classic", 1),
    ] {
        let (code, printed, stderr) = call(line, &twin);
        assert_eq!(code, 0, "{stderr}");
        let result: Value = serde_json::from_str(&printed).unwrap();
        assert_eq!(result["measures"]["clusters_lost"], lost);
    }
}

#[test]
fn unmet_measure_fails_corpus_check() {
    let not_reproduced = named("limit-two-members-classic") + "settings.down-if-alone = false\n";
    let slow = named("limit-oldest-dies-doyen").replace("\"crash\"", "\"pause\"");
    for (text, words) in [
        (
            not_reproduced,
            "`clusters-lost` is 0, and the schedule expects 1",
        ),
        (slow, "and the schedule expects at most 100ms"),
    ] {
        let text = text.replace("measures.downed = 0\n", "");
        for line in ["corpus check a.toml", "replay a.toml"] {
            let (code, _, stderr) = call(line, &text);
            assert!(code == 1 && stderr.contains(words), "{line}: {stderr}");
        }
        let (code, _, stderr) = call("shrink a.toml --runs 1", &text);
        if text.contains("baseline = ") {
            assert!(code == 3 && stderr.contains("doyen-sim replay"), "{stderr}");
        } else {
            assert!(code == 1 && stderr.contains(words), "{stderr}");
        }
    }
}

#[test]
fn unsupported_input_is_reported_or_refused() {
    let slow = r#"{ at = "20s", kind = "store-slow", latency = "1s" }"#;
    let ignored = text(2, 0, slow, "") + "settings.store-timeout = \"900ms\"\n";
    let (code, _, stderr) = call("replay a.toml", &ignored);
    let words = "classic ignores: fault `store-slow`, setting `store-timeout`";
    assert!(code == 0 && stderr.contains(words), "{stderr}");
    assert!(!stderr.contains("not known"), "{stderr}");

    let point = r#"{ at = "20s", kind = "crash-point", target = "s1", operation = "commit", nth = 1, action = "kill-after" }"#;
    for (line, text, words) in [
        (
            "replay a.toml",
            text(2, 0, point, ""),
            "`faults[0]`: classic cannot run",
        ),
        (
            "replay a.toml",
            text(2, 201, "", ""),
            "classic runs at most 200",
        ),
        ("explain a.toml", text(2, 0, "", ""), "`doyen-sim replay`"),
        (
            "run --sweep a.toml",
            text(2, 0, "", ""),
            "remove `baseline`",
        ),
    ] {
        let (code, _, stderr) = call(line, &text);
        assert!(code == 3 && stderr.contains(words), "{line}: {stderr}");
    }
}

#[test]
fn errors_name_line_and_remedy() {
    let error = |text: String| format::read("a.toml", &text).unwrap_err().to_string();
    for (measures, words) in [
        (
            "lost = 1",
            "`measures.lost`: unknown measure: expected one of `no-",
        ),
        ("downed = -1", "`-1`: expected a whole number"),
        ("two-write = 0", "`0`: expected a time"),
        ("downed = { most = 1 }", "expected `min`, `max` or both"),
        ("downed = { min = 2, max = 1 }", "more than `max`"),
    ] {
        let error = error(text(2, 0, "", measures));
        assert!(
            error.starts_with("a.toml:5:") && error.contains(words),
            "{error}"
        );
    }
    let valid = text(2, 0, "", "");
    assert!(error(valid.replace("classic", "akka")).contains("a.toml:4: `baseline`"));
    assert!(error(valid + "happens = [\"left\"]").contains("`happens`: the baseline has no"));
}
