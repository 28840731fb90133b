//! Jobs that share a Spark context, on a real JVM: what they may not do to each other.

use super::harness::{Trial, failure, finished, lengths_below, running, until};
use super::spark::{entry, ready, ready_with, run, submit, wheel};
use doyen_core::input::EffectReport;
use serde_json::json;

/// The jobs whose batches this job's function received.
fn batches(trial: &Trial, job: &str) -> Vec<String> {
    let log = trial.folder.jobs().join(format!("{job}.log"));
    let log = std::fs::read_to_string(log).unwrap_or_default();
    let lines = log
        .lines()
        .filter_map(|line| line.strip_prefix("batch of "));
    lines.map(str::to_owned).collect()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Spark"]
async fn streams_call_their_own_functions() {
    let trial = ready().await;
    for job in ["a", "b"] {
        submit(&trial, job, "sharing.BatchesJob", &json!({})).await;
        assert_eq!(trial.next().await, running(job));
        until("its first batch came", || !batches(&trial, job).is_empty()).await;
    }
    let before = batches(&trial, "a").len();
    until("both got more", || {
        let a = batches(&trial, "a");
        let b = batches(&trial, "b");
        b.len() > 4 && (a.len() > before + 2 || b.iter().any(|owner| owner == "a"))
    })
    .await;
    for job in ["a", "b"] {
        let strange = |owner: &String| owner != job;
        let got = batches(&trial, job);
        assert!(!got.iter().any(strange), "{job} got the batches of {got:?}");
    }
    trial.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Spark"]
async fn ended_job_leaves_no_state() {
    let trial = ready().await;
    let report = run(&trial, "untidy", "sharing.UntidyJob", json!({})).await;
    assert_eq!(report, finished("untidy", "10"));
    let report = run(&trial, "litter", "sharing.LitterJob", json!({})).await;
    assert_eq!(report, finished("litter", "[0, 0]"));
    trial.stop().await;
}

/// Spark's workers cache what they have read, so each task gets a new worker.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Spark"]
async fn view_outlives_its_job() {
    let trial = ready_with(false).await;
    let large_files = || {
        let sizes = lengths_below(&trial.folder.temporary());
        sizes.into_iter().filter(|size| *size > 1_000_000).count()
    };
    let jars = large_files();
    let report = run(&trial, "view", "sharing.ViewJob", json!({})).await;
    assert_eq!(report, finished("view", "null"));
    let report = run(&trial, "reader", "sharing.ReadingJob", json!({})).await;
    assert_eq!(report, finished("reader", "1"));
    assert!(large_files() > jars);
    let report = run(&trial, "last", "sharing.DroppingJob", json!({})).await;
    assert_eq!(report, finished("last", "null"));
    until("Spark and Doyen drop what nothing refers to", || {
        large_files() == jars
    })
    .await;
    trial.stop().await;
}

/// A context lives for months.
/// They can be used again afterwards.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Spark"]
async fn old_package_versions_are_evicted() {
    let trial = ready().await;
    let whole = std::fs::metadata(wheel()).unwrap().len();
    let copies = || {
        let folders = [trial.folder.packages(), trial.folder.temporary()];
        let lengths = folders.iter().flat_map(|folder| lengths_below(folder));
        lengths.filter(|length| *length == whole).count()
    };
    for (job, version) in [("1", "a"), ("2", "b"), ("3", "c"), ("4", "a")] {
        let path = vec![entry(&wheel(), version)];
        let class = "example_jobs.sharing.ImportingJob";
        trial.submit_with(job, path, class, "{}").await;
        assert_eq!(trial.next().await, running(job));
        assert_eq!(trial.next().await, finished(job, "1"));
        until("only the last one is there, and Spark's copy", || {
            copies() == 2
        })
        .await;
    }
    trial.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Spark"]
async fn killed_application_ends_the_engine() {
    let trial = ready().await;
    submit(&trial, "a", "sharing.EndedApplicationJob", &json!({})).await;
    assert_eq!(trial.next().await, running("a"));
    let of_job = failure(trial.next().await);
    let EffectReport::EngineEnded { orderly, error } = trial.next().await else {
        panic!("the engine did not end");
    };
    let message = error.unwrap().message;
    assert!(
        !orderly && message.contains("Spark ended the application"),
        "{message}"
    );
    assert!(of_job.message.contains(&message), "{}", of_job.message);
    trial.expect_nothing_left().await;
}
