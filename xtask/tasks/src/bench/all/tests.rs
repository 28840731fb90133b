//! The list against the command line and its help, and the table of each kind of outcome.

use super::cases::{Case, Row};
use super::*;
use crate::Arguments;
use clap::{CommandFactory, Parser};
use serde_json::json;
use std::collections::BTreeSet;

const OMITTED: [(&str, &str); 3] = [
    ("all", "it runs the others"),
    ("flap", "a count of rare events needs ten minutes"),
    ("scale", "it has no peer, and counts all loopback traffic"),
];
const EXAMPLE: &[Case] = &[Case {
    command: "example",
    failures: Some("{failed_calls} of {calls}"),
    rows: &[Row {
        measurement: "gap",
        result: "{p50_ms} ms: {answers}",
        limit: "{rows/0/bare_ms:s} s",
    }],
}];

fn result() -> Value {
    json!({
        "p50_ms": 12.34, "answers": {"served": 7}, "rows": [{"bare_ms": 954.2}],
        "calls": 1_002_030, "failed_calls": 0, "noisy": false,
    })
}

/// A run of one benchmark, as it is read from its file.
fn saved(error: Option<&str>, result: Option<Value>) -> Run {
    let run = Run {
        version: "doyen 1.0".to_owned(),
        hardware: "a Xeon".to_owned(),
        outcomes: vec![Outcome {
            command: "example".to_owned(),
            seconds: 170.0,
            error: error.map(str::to_owned),
            result,
        }],
    };
    let folder = tempfile::tempdir().unwrap();
    run.save(folder.path()).unwrap();
    Run::load(&folder.path().join(RUN_FILE)).unwrap()
}

#[track_caller]
fn check(run: &Run, expected: Verdict, part: &str) {
    let (table, verdict) = table::render(run, EXAMPLE);
    assert!(table.contains(part), "{table}");
    assert_eq!(verdict, expected);
}

fn subcommand(case: &Case) -> &'static str {
    case.arguments().nth(1).unwrap()
}

#[test]
fn commands_parse_and_are_unique() {
    let mut commands = BTreeSet::new();
    for case in CASES {
        if let Err(error) = Arguments::try_parse_from(["xtask"].into_iter().chain(case.arguments()))
        {
            panic!("{}: {error}", case.command);
        }
        assert!(commands.insert(case.command), "{}", case.command);
    }
}

/// It is listed, or omitted with a reason.
#[test]
fn every_benchmark_is_accounted_for() {
    let command = Arguments::command();
    let all = command.find_subcommand("bench").unwrap().get_subcommands();
    let mut all: BTreeSet<_> = all.map(clap::Command::get_name).collect();
    for (name, _reason) in OMITTED {
        assert!(all.remove(name), "{name}");
    }
    assert_eq!(all, CASES.iter().map(subcommand).collect());
}

#[test]
fn every_field_is_documented() {
    for case in CASES {
        let asked = Arguments::try_parse_from(["xtask", "bench", subcommand(case), "--help"]);
        let help = asked.err().unwrap().to_string();
        let (_, fields) = help.split_once("Fields of --json:").unwrap();
        let cells = case.rows.iter().flat_map(|row| [row.result, row.limit]);
        let cells = cells.chain(case.failures);
        for placeholder in cells.flat_map(|it| it.split(['{', '}']).skip(1).step_by(2)) {
            let path = placeholder.split(':').next().unwrap();
            for name in path.split('/').filter(|it| it.parse::<usize>().is_err()) {
                let name = format!("`{}`", name.trim_start_matches("secure_"));
                assert!(fields.contains(&name), "{}: {name}", case.command);
            }
        }
    }
}

#[test]
fn every_help_has_the_method() {
    let command = Arguments::command();
    for bench in command.find_subcommand("bench").unwrap().get_subcommands() {
        let help = bench.get_after_long_help().map(ToString::to_string);
        let has_method = help.is_some_and(|help| help.starts_with("Method:"));
        assert!(has_method, "{}", bench.get_name());
    }
}

#[test]
fn success_shows_its_peer() {
    let table = "`doyen 1.0` on a Xeon. The run took 3 min.\n\n\
                 | measurement | command | result | limit or peer | failures |\n\
                 | --- | --- | --- | --- | --- |\n\
                 | gap | `example` | 12.3 ms: 7 `served` | 0.954 s | 0 of 1,002,030 |";
    check(&saved(None, Some(result())), Verdict::Good, table);
}

#[test]
fn noise_is_shown_but_passes() {
    let mut result = result();
    result["noisy"] = true.into();
    check(&saved(None, Some(result)), Verdict::Good, "; `noisy` |");
}

#[test]
fn failure_keeps_its_figures() {
    let mut result = result();
    result["failed_calls"] = 2.into();
    let row = "| 0.954 s | **failed** (why); 2 of 1,002,030 |";
    check(&saved(Some("why"), Some(result)), Verdict::Bad, row);
    let row = "| – | – | **failed** (why) |";
    check(&saved(Some("why"), None), Verdict::Bad, row);
}

#[test]
fn missing_field_fails_the_run() {
    for name in ["p50_ms", "rows", "failed_calls", "noisy"] {
        let mut result = result();
        let cell = format!("**MISSING `{name}");
        result[name] = Value::Null;
        check(&saved(None, Some(result.clone())), Verdict::Bad, &cell);
        result.as_object_mut().unwrap().remove(name);
        check(&saved(None, Some(result)), Verdict::Bad, &cell);
    }
    check(&saved(None, None), Verdict::Bad, "**MISSING result**");
}

#[test]
fn difference_from_list_is_reported() {
    let mut run = saved(None, Some(result()));
    run.outcomes[0].command = "other".to_owned();
    check(&run, Verdict::Bad, "**MISSING a row for `other`**");
    run.outcomes.clear();
    check(&run, Verdict::Bad, "| – | – | **not run** |");
}

#[tokio::test]
async fn status_and_last_line() {
    for (script, error, result) in [
        ("echo text; echo {}", None, Some(json!({}))),
        ("echo {}; exit 1", Some("exit status: 1"), Some(json!({}))),
        ("exit 2", Some("exit status: 2"), None),
    ] {
        let outcome = Outcome::measure("", Command::new("sh").args(["-c", script])).await;
        assert_eq!((outcome.error.as_deref(), outcome.result), (error, result));
    }
}
