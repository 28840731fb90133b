//! `doyen-sim history`.

use super::{Exit, Outcome, note, say_json};
use crate::history;
use anyhow::Context as _;
use clap::Args;
use serde_json::json;
use std::fs;
use std::path::PathBuf;

const FORMAT: &str = r#"Examples:
  doyen-sim history target/chaos/seed-0/history.jsonl

A history is JSON Lines: a header, then requests and runs in any order.
  {"format":"doyen-history","version":1}
  {"type":"submit","sent_ms":0,"answered_ms":9,"context":"etl","name":"n1","key":"k1","outcome":{"is":"accepted","job":"j1"}}
  {"type":"read","sent_ms":20,"answered_ms":22,"job":"j1","outcome":{"is":"found","status":"FINISHED","attempt":1,"result":true}}
  {"type":"run","job":"j1","key":"k1"}

Other outcomes:
  {"is":"refused","reason":"..."}  of a submission that stored no job
  {"is":"not-found"}               of a read
  {"is":"unknown","reason":"..."}  of either: no answer, a stale one, or any other error

Exit codes:
  0  no violation
  1  an oracle found a violation
  3  the file cannot be read, is malformed, or has no request with a known outcome"#;

#[derive(Args, Clone, Debug)]
#[command(after_help = FORMAT, after_long_help = [FORMAT, super::help::HISTORY].join("\n\n"))]
pub(super) struct Options {
    /// The history, such as the `history.jsonl` of `cargo xtask chaos`.
    file: PathBuf,
}

pub(super) fn run(options: &Options) -> Outcome {
    let file = options.file.display().to_string();
    let bytes = fs::read(&options.file).with_context(|| format!("cannot read {file}"))?;
    let report = history::check(&file, &bytes)?;
    let mut summary = json!({
        "verdict": "pass",
        "requests": report.requests,
        "unknown": report.unknown,
        "jobs": report.jobs,
        "runs": report.runs,
    });
    note(&format!(
        "{file}: {} requests ({} with an unknown outcome), {} jobs, {} runs",
        report.requests, report.unknown, report.jobs, report.runs
    ));
    let Some((violation, line)) = report.violation else {
        note("no violation");
        say_json(&summary);
        return Ok(Exit::Passed);
    };
    let place = line.map_or_else(|| file.clone(), |line| format!("{file}:{line}"));
    note(&format!(
        "{place}: {} is violated: {}",
        violation.oracle, violation.what
    ));
    summary["verdict"] = "violation".into();
    summary["fingerprint"] = violation.fingerprint.into();
    summary["what"] = violation.what.into();
    summary["line"] = line.into();
    say_json(&summary);
    Ok(Exit::Violation)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn help_example_passes() {
        let lines = FORMAT.lines().filter(|line| line.ends_with('}'));
        let text = lines.collect::<Vec<_>>().join("\n");
        let report = history::check("help", text.as_bytes()).unwrap();
        assert_eq!(
            (report.requests, report.runs, report.violation),
            (2, 1, None)
        );
    }
}
