//! `doyen-sim compare`, as its users call it.

use serde_json::Value;
use std::fs;
use std::path::Path;
use std::process::Command;

/// What the program did.
pub(crate) struct Invocation {
    pub(crate) code: i32,
    pub(crate) out: String,
    pub(crate) err: String,
}

/// Calls `doyen-sim` in a folder with these words.
pub(crate) fn call(folder: &Path, line: &str) -> Invocation {
    let mut program = Command::new(env!("CARGO_BIN_EXE_doyen-sim"));
    program.args(line.split(' ')).current_dir(folder);
    let output = program.output().unwrap();
    Invocation {
        code: output.status.code().unwrap(),
        out: String::from_utf8(output.stdout).unwrap(),
        err: String::from_utf8(output.stderr).unwrap(),
    }
}

/// The same for a call that must succeed.
#[track_caller]
pub(crate) fn succeed(folder: &Path, line: &str) -> Invocation {
    let called = call(folder, line);
    assert_eq!(called.code, 0, "{line}: {}", called.err);
    called
}

/// The arguments of the command that is printed under the line with these words.
#[track_caller]
pub(crate) fn command_after<'a>(err: &'a str, words: &str) -> &'a str {
    let mut lines = err.lines().skip_while(|line| !line.contains(words));
    let command = lines
        .nth(1)
        .unwrap_or_else(|| panic!("no `{words}` in {err}"));
    command.strip_prefix("  doyen-sim ").unwrap()
}

/// A folder with `story.toml`: three servers, `s1` the oldest, and these faults.
fn story(faults: &str) -> tempfile::TempDir {
    let folder = tempfile::tempdir().unwrap();
    let text = format!(
        r#"format = 1
rules = 12
seed = 1
servers = [{{ name = "s1" }}, {{ name = "s2", start = "8s" }}, {{ name = "s3", start = "14s" }}]
phases = {{ heal = "70s", end = "400s" }}
faults = [{faults}]
"#
    );
    fs::write(folder.path().join("story.toml"), text).unwrap();
    folder
}

/// A measure's total under each variant.
fn totals(called: &Invocation, measure: &str) -> Vec<f64> {
    let summary: Value = serde_json::from_str(&called.out).unwrap();
    let variants = summary["variants"].as_array().unwrap().iter();
    let total = |variant: &Value| variant["measures"][measure]["total"].as_f64().unwrap();
    variants.map(total).collect()
}

/// Doyen replaces a crashed holder at once, and `classic` after `stable-after`.
#[test]
fn doyen_fails_over_before_classic() {
    let folder = story(r#"{ at = "25s", kind = "crash", target = "s1" }"#);
    let line = "compare story.toml --variant doyen --variant classic --json";
    let called = succeed(folder.path(), line);
    let times = totals(&called, "no_singleton_s");
    assert!(times[0] > 0.0 && times[0] < 1.0, "{times:?}");
    assert!(times[1] > 20.0 && times[1] < 35.0, "{times:?}");
    assert_eq!(totals(&called, "downed"), [0.0, 0.0]);

    let replay = command_after(&called.err, "worst for classic");
    let log = succeed(folder.path(), replay);
    assert!(
        format!("{}{}", log.out, log.err).contains("s2 downs s1"),
        "{}",
        log.err
    );
    let line = replay.replace("replay", "compare --variant classic --timeline");
    let again = succeed(folder.path(), &line);
    let measured = format!("no singleton (s) = {}\n", times[1]);
    assert!(again.out.contains(&measured), "{}", again.out);
    assert!(again.out.contains("25.000s  s1 stops\n"), "{}", again.out);
    succeed(folder.path(), command_after(&called.err, "worst for doyen"));
}

#[test]
fn setting_changes_the_outcome() {
    let folder = story(r#"{ at = "25s", until = "40s", kind = "cut", topology.isolate = ["s1"] }"#);
    let line = "compare story.toml --json --variant doyen --variant stable-after=5s \
                --variant stable-after=5s,down-if-alone=false";
    let called = succeed(folder.path(), line);
    assert_eq!(totals(&called, "downed"), [0.0, 1.0, 2.0]);
    assert_eq!(totals(&called, "downed_needlessly"), [0.0, 0.0, 1.0]);
    let csv = fs::read_to_string(folder.path().join("doyen-sim-compare/runs.csv")).unwrap();
    let last = csv.lines().nth(3).unwrap();
    assert!(
        last.starts_with(r#"story,3,"stable-after=5s,down-if-alone=false",pass,"#),
        "{csv}"
    );
}

#[test]
fn store_outage_counts_apart() {
    let folder = story(r#"{ at = "25s", until = "35s", kind = "store-unavailable" }"#);
    let line = "compare story.toml --variant doyen --variant classic --json";
    let called = succeed(folder.path(), line);
    assert_eq!(totals(&called, "no_server_s"), [10.0, 10.0]);
    assert!(
        totals(&called, "no_singleton_s")
            .iter()
            .all(|time| *time < 1.0)
    );
}

#[test]
fn report_is_independent_of_threads() {
    let folder = tempfile::tempdir().unwrap();
    let report = |jobs: u32| {
        let line = format!(
            "compare --seeds 0..4 --servers 2 --variant doyen --variant classic --jobs {jobs} --report {jobs}"
        );
        let table = succeed(folder.path(), &line).out;
        let read = |name| fs::read_to_string(folder.path().join(format!("{jobs}/{name}"))).unwrap();
        (table, ["runs.csv", "summary.json", "chart.svg"].map(read))
    };
    let first = report(1);
    assert_eq!(first, report(4));
    let (table, [csv, _, chart]) = first;
    assert!(table.contains("difference [95% CI]"), "{table}");
    assert_eq!(csv.lines().count(), 1 + 4 * 2);
    assert!(chart.contains("Time without a singleton in 4 schedules"));
}

/// It is reported, and the schedule counts for no variant.
#[test]
fn violation_excludes_its_schedule() {
    let folder = story("");
    let tiny =
        "format = 1\nrules = 12\nseed = 1\nservers = [{ name = \"s1\" }]\nphases.heal = \"10s\"\n";
    fs::write(folder.path().join("a.toml"), tiny).unwrap();
    let line = "compare . --variant doyen --variant members-max=2 --json";
    let called = call(folder.path(), line);
    assert_eq!(called.code, 1, "{}", called.err);
    let words = "story under members-max=2: violation of join_liveness";
    assert_eq!(
        call(folder.path(), command_after(&called.err, words)).code,
        1
    );
    let summary: Value = serde_json::from_str(&called.out).unwrap();
    let counts = ["schedules", "compared", "violations"].map(|key| summary[key].as_u64().unwrap());
    assert_eq!(counts, [2, 1, 1]);
}

#[test]
fn bad_input_is_refused() {
    let folder = tempfile::tempdir().unwrap();
    for (arguments, words) in [
        (
            "--variant keep-youngest",
            "expected one of `doyen`, `classic`, `keep-oldest`",
        ),
        ("--variant stable-afer=5s", "`stable-afer`: unknown setting"),
        ("--variant stable-after=5", "expected a time"),
        (
            "--variant keep-oldest,keep-majority",
            "`strategy` is set twice",
        ),
        (
            "--variant classic,keep-majority",
            "`classic` has no setting `strategy`",
        ),
        (
            "--variant quorum-size=2",
            "`quorum-size` needs `static-quorum`",
        ),
        ("--variant doyen --variant doyen", "given twice"),
        (
            "--variant heartbeat-interval=60s",
            "variant `heartbeat-interval=60s`",
        ),
        ("--seeds 0..2 --timeline", "one schedule, not 2"),
        ("--seeds 0..1000001", "the limit is 1000000"),
        ("missing.toml", "missing.toml"),
        (".", "no schedule to run"),
    ] {
        let called = call(folder.path(), &format!("compare {arguments}"));
        assert_eq!(called.code, 3, "{arguments}");
        assert!(called.err.contains(words), "{arguments}: {}", called.err);
    }
    assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 0);
}
