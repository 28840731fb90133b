//! `doyen-sim history` on the responses that the clients of a real server got.

use doyen_tests::built::built;
use doyen_tests::fixtures::{SOON, cluster_with, stop_clean};
use doyen_tests::load::{ORDERS, Orders};
use doyen_tests::wait;
use serde_json::{Value, json};
use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

const EVERY: Duration = Duration::from_millis(50);

/// Waits until 20 orders that were sent from now on have become jobs.
async fn more_jobs(orders: &Orders) {
    let since = Instant::now();
    let accepted = async || {
        let samples = orders.samples();
        let jobs = samples
            .iter()
            .filter(|sample| sample.sent > since && sample.job.is_some());
        let count = jobs.count();
        (count >= 20).then_some(()).ok_or(format!("{count}"))
    };
    wait::until("20 more jobs", SOON, accepted).await.unwrap();
}

/// The exit code and the JSON line for a history of these lines.
fn judge(simulator: &Path, lines: &[Value]) -> (Option<i32>, Value) {
    let file = tempfile::NamedTempFile::new().unwrap();
    let lines: Vec<String> = lines.iter().map(Value::to_string).collect();
    fs::write(&file, lines.join("\n")).unwrap();
    let output = Command::new(simulator)
        .arg("history")
        .arg(file.path())
        .output()
        .unwrap();
    let said = String::from_utf8_lossy(&output.stderr);
    let summary = serde_json::from_slice(&output.stdout).unwrap_or_else(|_| panic!("{said}"));
    (output.status.code(), summary)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn real_passes_and_falsified_fails() {
    let simulator = built("doyen-sim");
    let mut cluster = cluster_with(1, "spark.jobserver.max-jobs-per-context = 500").await;
    let address = cluster.server(0).http_address();
    let started = Orders::start_recorded(address, cluster.path(), EVERY, None);
    let (orders, auditor) = started.await.unwrap();
    more_jobs(&orders).await;
    cluster.kill(0).await.unwrap();
    cluster.start_server(0).unwrap();
    cluster.wait_up(&[0]).await.unwrap();
    more_jobs(&orders).await;
    let account = orders.finish(&cluster.api(0), SOON).await.unwrap();
    let history = auditor.finish(&cluster.api(0)).await.unwrap();
    stop_clean(cluster, &[ORDERS]).await;
    assert_eq!((account.lost, account.doubled), (vec![], vec![]));

    let lines: Vec<Value> = history
        .lines()
        .map(|line| serde_json::from_str(line).unwrap())
        .collect();
    let (code, summary) = judge(&simulator, &lines);
    assert_eq!(code, Some(0), "{summary}");
    assert!(summary["jobs"].as_u64().unwrap() >= 40, "{summary}");

    let is_accepted = |line: &Value| line["outcome"]["is"] == "accepted";
    let is_repeat = |index: &usize| {
        let mut earlier = lines[..*index].iter().filter(|line| is_accepted(line));
        is_accepted(&lines[*index]) && earlier.any(|line| line["key"] == lines[*index]["key"])
    };
    let repeat = (0..lines.len()).find(is_repeat).unwrap();
    let is_finished = |line: &Value| line["outcome"]["status"] == "FINISHED";
    let mut reads = (0..lines.len()).filter(|index| is_finished(&lines[*index]));
    // The last read of a job that was acknowledged long before.
    let read = reads.rfind(|index| lines[*index]["job"] == lines[repeat]["outcome"]["job"]);
    for (index, outcome, rule) in [
        (
            repeat,
            json!({"is": "accepted", "job": "other"}),
            "idempotency/other answer",
        ),
        (
            read.unwrap(),
            json!({"is": "not-found"}),
            "consistent_job_status/not found",
        ),
    ] {
        let mut falsified = lines.clone();
        falsified[index]["outcome"] = outcome;
        let (code, summary) = judge(&simulator, &falsified);
        assert_eq!((code, &summary["fingerprint"]), (Some(1), &json!(rule)));
    }
}
