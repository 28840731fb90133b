//! The program `doyen-sim`, as its users call it.

use serde_json::Value;
use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

const SMALL: &str = "format = 1\nrules = 1\nseed = 1\nservers = [{ name = \"s1\" }]\n";

/// Calls it in a folder: exit code, standard output, standard error.
fn call(folder: &Path, line: &str) -> (i32, String, String) {
    let mut program = Command::new(env!("CARGO_BIN_EXE_doyen-sim"));
    let output = program.args(line.split(' ')).current_dir(folder).output();
    let output = output.unwrap();
    let text = |bytes| String::from_utf8(bytes).unwrap();
    let code = output.status.code().unwrap();
    (code, text(output.stdout), text(output.stderr))
}

/// A folder with these files.
fn folder_of(files: &[(&str, &str)]) -> tempfile::TempDir {
    let folder = tempfile::tempdir().unwrap();
    for (name, text) in files {
        fs::write(folder.path().join(name), text).unwrap();
    }
    folder
}

#[test]
fn warns_of_rules_and_unknown_keys() {
    let folder = folder_of(&[
        ("old.toml", &format!("{SMALL}storry = \"\"\n")),
        ("suite.toml", "corpus = [\"old.toml\"]\nseeds = \"0..1\"\n"),
    ]);
    for line in [
        "replay old.toml",
        "shrink old.toml",
        "explain old.toml",
        "corpus check old.toml",
        "run --suite suite.toml",
    ] {
        let (code, _, stderr) = call(folder.path(), line);
        assert_eq!(code, 0, "{line}: {stderr}");
        for words in ["recorded under rules 1, run under", "`storry` is not known"] {
            assert_eq!(stderr.matches(words).count(), 1, "{line}: {stderr}");
        }
    }
}

#[test]
fn suite_from_a_pipe() {
    let folder = folder_of(&[]);
    for verb in ["replay", "shrink", "explain"] {
        let piped = r#"echo 'engine = "steam"' | "$0" "$1" 1 --suite /dev/stdin"#;
        let mut shell = Command::new("sh");
        shell.args(["-c", piped, env!("CARGO_BIN_EXE_doyen-sim"), verb]);
        let output = shell.current_dir(folder.path()).output().unwrap();
        let stderr = String::from_utf8(output.stderr).unwrap();
        assert!(stderr.contains("\"steam\" is none"), "{verb}: {stderr}");
    }
}

#[test]
fn waiting_schedules_are_reported() {
    let waits = format!("{SMALL}expect.waiting = \"for leases\"\n");
    let suite = "corpus = [\"waits.toml\"]\nseeds = \"0..2\"\n";
    let folder = folder_of(&[("waits.toml", &waits), ("suite.toml", suite)]);
    let (_, line, stderr) = call(folder.path(), "run --suite suite.toml");
    assert!(stderr.contains("1 named schedules wait"), "{stderr}");
    assert_eq!(serde_json::from_str::<Value>(&line).unwrap()["seeds"], 2);
    let (_, _, stderr) = call(folder.path(), "replay waits.toml");
    assert!(stderr.contains("it waits (for leases)"), "{stderr}");
}

#[test]
fn unmet_happens_is_reported() {
    let folder = folder_of(&[("a.toml", &format!("{SMALL}happens = [\"left-out\"]\n"))]);
    let (code, line, _) = call(folder.path(), "replay a.toml --json");
    let line: Value = serde_json::from_str(&line).unwrap();
    assert_eq!((code, &line["as_expected"]), (1, &Value::Bool(false)));
    let (_, _, stderr) = call(folder.path(), "corpus add a.toml --name a --story Alone.");
    assert!(stderr.contains("`left-out` never happened"), "{stderr}");
}

/// The partition gets `s2` downed between 40 s and 50 s. The pause is harmless.
const PARTITION: &str = r#"format = 1
rules = 1
seed = 1
phases = { heal = "60s", end = "600s" }
servers = [{ name = "s1" }, { name = "s2", start = "1s" }]
faults = [
  { at = "10s", until = "10.1s", kind = "pause", target = "s2" },
  { at = "20s", until = "55s", kind = "partition", topology.isolate = ["s2"] },
]
"#;

#[test]
fn failed_expectation_is_shrunk_and_explained() {
    for (expectation, fingerprint, faults, seconds) in [
        ("measures.downed = 0", "measures/downed too high", 1, 40..50),
        ("measures.downed = 2", "measures/downed too low", 2, 60..601),
        ("never = [\"left-out\"]", "never/left-out", 1, 40..50),
    ] {
        let folder = folder_of(&[("a.toml", &format!("{PARTITION}{expectation}\n"))]);
        let read = |file| fs::read_to_string(folder.path().join(file)).unwrap();
        let (code, printed, stderr) = call(folder.path(), "shrink a.toml --runs 12 --json");
        assert_eq!(code, 1, "{stderr}");
        let result: Value = serde_json::from_str(printed.lines().last().unwrap()).unwrap();
        assert_eq!(result["fingerprint"], fingerprint);
        assert_eq!(result["faults"], faults, "{stderr}");
        let shrunk = read("a-shrunk.toml");
        assert!(
            shrunk.contains(expectation) && shrunk.contains("until = \"55s\""),
            "{shrunk}"
        );

        assert_eq!(call(folder.path(), "explain a-shrunk.toml -o a.html").0, 1);
        let page = read("a.html");
        let (_, data) = page.split_once("id=\"picture\">").unwrap();
        let picture: Value = serde_json::from_str(data.split("</script>").next().unwrap()).unwrap();
        let at = picture["violation"]["at"].as_u64().unwrap();
        assert!(seconds.contains(&(at / 1_000_000)), "{expectation}: {at}");
        let mut items = picture["items"].as_array().unwrap().iter();
        assert!(items.any(|item| item["in_slice"] == true), "{expectation}");
    }
}

#[test]
fn replay_uses_backend_of_suite() {
    let folder = folder_of(&[("suite.toml", "engine = \"steam\"\n")]);
    let (code, _, stderr) = call(folder.path(), "replay 1 --suite suite.toml");
    assert!(
        code == 3 && stderr.contains("\"steam\" is none"),
        "{stderr}"
    );
    let (code, _, stderr) = call(folder.path(), "replay 1 --suite suite.toml --engine direct");
    assert_eq!(code, 0, "{stderr}");
}

#[test]
fn undecided_runs_share_failure_limits() {
    let short = format!("{SMALL}phases = {{ heal = \"1ms\", end = \"2ms\" }}\n");
    let suite = format!("corpus = [{}]\n", ["\"short.toml\""; 300].join(", "));
    let folder = folder_of(&[("short.toml", &short), ("suite.toml", &suite)]);
    let (code, _, stderr) = call(folder.path(), "run --suite suite.toml --report out");
    assert_eq!(
        (code, stderr.matches("again: ").count()),
        (2, 10),
        "{stderr}"
    );
    assert!(stderr.contains("stopped after 100 failures"), "{stderr}");
    let kept = fs::read_dir(folder.path().join("out/failures")).unwrap();
    assert_eq!(kept.count(), 100);
}

#[test]
fn interrupted_run_still_reports() {
    let folder = tempfile::tempdir().unwrap();
    let report = folder.path().join("out");
    let run = Command::new(env!("CARGO_BIN_EXE_doyen-sim"))
        .args(["run", "--for", "10m", "--json", "--report"])
        .arg(&report)
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    let deadline = Instant::now() + Duration::from_secs(60);
    while !report.exists() {
        assert!(Instant::now() < deadline, "no run begins");
        std::thread::sleep(Duration::from_millis(10));
    }
    let id = run.id().to_string();
    let killed = Command::new("kill").args(["-INT", &id]).status().unwrap();
    assert!(killed.success());
    let output = run.wait_with_output().unwrap();
    let stderr = String::from_utf8(output.stderr).unwrap();
    assert!(stderr.contains("stopped by a signal"), "{stderr}");
    assert!(output.status.success(), "{stderr}");
    let line: Value = serde_json::from_slice(&output.stdout).unwrap();
    assert!(line["seeds"].as_u64().unwrap() > 0, "{line}");
    assert!(report.join("summary.json").exists());
}
