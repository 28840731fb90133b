//! Small histories and their verdicts.

use super::check;
use serde_json::{Value, json};

const HEADER: &str = r#"{"format":"doyen-history","version":1}"#;

/// A submission with the key `k`.
fn submit(sent: u64, answered: u64, outcome: &Value) -> Value {
    json!({"type": "submit", "sent_ms": sent, "answered_ms": answered,
           "context": "c", "name": "n", "key": "k", "outcome": outcome})
}

fn accepted(sent: u64, job: &str) -> Value {
    submit(sent, sent + 10, &json!({"is": "accepted", "job": job}))
}

fn refused(sent: u64) -> Value {
    submit(sent, sent + 10, &json!({"is": "refused", "reason": "503"}))
}

fn unknown(sent: u64) -> Value {
    submit(sent, sent + 10, &json!({"is": "unknown"}))
}

/// A read of job `a` that takes 10 ms.
fn read(sent: u64, outcome: &Value) -> Value {
    json!({"type": "read", "sent_ms": sent, "answered_ms": sent + 10, "job": "a", "outcome": outcome})
}

fn found(sent: u64, status: &str) -> Value {
    read(sent, &json!({"is": "found", "status": status}))
}

fn not_found(sent: u64) -> Value {
    read(sent, &json!({"is": "not-found"}))
}

fn run(job: &str) -> Value {
    json!({"type": "run", "job": job, "key": "k"})
}

fn text(entries: &[Value]) -> String {
    let lines: Vec<String> = entries.iter().map(Value::to_string).collect();
    format!("{HEADER}\n{}\n", lines.join("\n"))
}

/// The violated rule, or "pass". The order of the lines must not matter.
#[track_caller]
fn verdict(entries: &[Value]) -> String {
    let judge = |entries: &[Value]| {
        let violation = check("h", text(entries).as_bytes()).unwrap().violation;
        violation.map_or_else(|| "pass".to_owned(), |(found, _)| found.fingerprint)
    };
    let reversed: Vec<Value> = entries.iter().rev().cloned().collect();
    assert_eq!(judge(entries), judge(&reversed));
    judge(entries)
}

#[test]
fn sound_history_passes() {
    let entries = [
        unknown(0),
        accepted(20, "a"),
        found(40, "RUNNING"),
        found(60, "FINISHED"),
        // A repeat is acknowledged like the first submission, though the job has ended.
        accepted(80, "a"),
        run("a"),
    ];
    assert_eq!(verdict(&entries), "pass");
    let report = check("h", text(&entries).as_bytes()).unwrap();
    assert_eq!(
        (report.requests, report.unknown, report.jobs, report.runs),
        (5, 1, 1, 1)
    );
}

#[test]
fn one_job_for_each_key() {
    let other_job = [accepted(0, "a"), accepted(20, "b")];
    assert_eq!(verdict(&other_job), "idempotency/other answer");
    let mut other_request = [accepted(0, "a"), accepted(20, "a")];
    other_request[1]["name"] = "m".into();
    assert_eq!(verdict(&other_request), "idempotency/other request");
    let hidden = [accepted(0, "a"), run("a"), run("b")];
    assert_eq!(verdict(&hidden), "consistent_job_status/two jobs");
}

/// It may run if another request had its key.
#[test]
fn refused_job_must_not_run() {
    assert_eq!(verdict(&[refused(0)]), "pass");
    let rule = "truthful_answers/refused and run";
    assert_eq!(verdict(&[refused(0), run("a")]), rule);
    assert_eq!(verdict(&[refused(0), refused(20), run("a")]), rule);
    for repeat in [accepted(20, "a"), unknown(20)] {
        assert_eq!(verdict(&[refused(0), repeat, run("a")]), "pass");
    }
}

#[test]
fn only_later_requests_must_agree() {
    assert_eq!(verdict(&[accepted(0, "a"), not_found(10)]), "pass");
    let lost = [accepted(0, "a"), not_found(11)];
    assert_eq!(verdict(&lost), "consistent_job_status/not found");
    assert_eq!(verdict(&[found(0, "KILLED"), found(10, "RUNNING")]), "pass");
    for status in ["STARTED", "QUEUED", "RUNNING", "ERROR"] {
        let changed = [found(0, "KILLED"), found(11, status)];
        assert_eq!(verdict(&changed), "consistent_job_status/changed");
    }
    let stale = read(20, &json!({"is": "unknown", "reason": "stale"}));
    assert_eq!(verdict(&[found(0, "KILLED"), stale]), "pass");
    // A job that was never acknowledged may be withdrawn.
    assert_eq!(verdict(&[found(0, "STARTED"), not_found(20)]), "pass");
}

#[test]
fn results_and_attempts_reach_the_oracle() {
    let finished = |sent, attempt: u32, result: Value| {
        let outcome =
            json!({"is": "found", "status": "FINISHED", "attempt": attempt, "result": result});
        read(sent, &outcome)
    };
    let first = finished(0, 2, json!({"x": 1, "y": 2}));
    let same = [
        first.clone(),
        finished(20, 2, json!({"y": 2, "x": 1})),
        run("a"),
        run("a"),
    ];
    assert_eq!(verdict(&same), "pass");
    let other = [first.clone(), finished(20, 2, json!(1)), run("a")];
    assert_eq!(verdict(&other), "consistent_job_status/changed");
    let thrice = [first.clone(), run("a"), run("a"), run("a")];
    assert_eq!(verdict(&thrice), "consistent_job_status/attempts");
    assert_eq!(verdict(&[first]), "consistent_job_status/never ran");
}

#[test]
fn layout_keeps_line_numbers() {
    let first = accepted(0, "a");
    let second = not_found(20);
    let text = format!("\u{feff}{HEADER}\r\n\r\n{first}\r\n  \n{second}");
    let violation = check("h", text.as_bytes()).unwrap().violation;
    assert_eq!(violation.unwrap().1, Some(5));
}

#[test]
fn errors_name_their_line() {
    let good = accepted(0, "a");
    let mut misspelt = good.clone();
    misspelt["kye"] = "k".into();
    let backwards = submit(9, 8, &json!({"is": "unknown"}));
    for (text, words) in [
        (" \n".to_owned(), "h is empty"),
        (HEADER.to_owned(), "no request with a known outcome"),
        (
            text(&[unknown(0), run("a")]),
            "no request with a known outcome",
        ),
        (good.to_string(), "h:1: not a history"),
        (
            HEADER.replace('1', "2"),
            "h:1: this doyen-sim reads histories of version 1, not 2",
        ),
        (
            format!("{HEADER}\n{good}\n{{\"type\":"),
            "h:3: EOF while parsing a value at column 8",
        ),
        (text(&[misspelt]), "h:2: unknown field `kye`"),
        (text(&[found(0, "DONE")]), "h:2: unknown variant `DONE`"),
        (text(&[backwards]), "h:2: answered_ms 8 is before sent_ms 9"),
    ] {
        let error = format!("{:#}", check("h", text.as_bytes()).unwrap_err());
        assert!(error.contains(words), "{error}");
    }
    let binary = [HEADER.as_bytes(), b"\n\xff\n"].concat();
    let error = format!("{:#}", check("h", &binary).unwrap_err());
    assert!(error.starts_with("h:2: "));
}
