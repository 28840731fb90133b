//! A job's kill and log follow its work on any thread, and no other job's.

use super::support::{Context, SPARK_SOON, Spark};
use super::wheels;
use doyen_tests::http::Call;
use doyen_tests::wait;
use serde_json::json;
use std::path::PathBuf;

const ACTS: &str = "com.logs.jobs.Acts";

#[needs(Spark, Jdk, Heavy)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn kills_and_logs_follow_threads() {
    all(&Spark::three()).await;
}

#[needs(Spark4, Jdk)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn threads_on_spark_4() {
    all(&Spark::four()).await;
}

async fn all(spark: &Spark) {
    let jar = spark.job_api.jar("tests/jobs/threads").unwrap();
    // Spark does not read Hadoop's file, so it is no configuration of the site's logging.
    let hadoop = tempfile::tempdir().unwrap();

    std::fs::write(hadoop.path().join("log4j.properties"), "").unwrap();
    let builder = spark.options(1).env("HADOOP_CONF_DIR", hadoop.path());
    let cluster = spark.start(builder).await;
    cluster.api(0).upload_jar("threads", jar).await.unwrap();
    let context = Context::create(&cluster, "threads", &[("spark.master", "local[4]")]).await;
    for (class, on) in [
        (ACTS, "shared"),
        ("com.logs.jobs.JavaActs", "shared"),
        (ACTS, "par"),
    ] {
        a_kill_waits_for_work_that_may_be_a_neighbours(&context, class, on).await;
    }
    let log = context.api.get("/contexts/threads/log").await.unwrap();
    let log = log.expect(&[200]).unwrap();
    assert!(!log.text().contains("INFO DAGScheduler"), "{}", log.text());
    a_fatal_error_in_a_parallel_collection_fails_the_job(&context).await;
    for on in ["global", "own", "untagged"] {
        a_kill_ends_known_work_beside_a_neighbour(&context, on).await;
    }
    a_kill_ends_work_that_no_other_job_can_own(&context).await;
    a_killed_jobs_thread_starts_nothing_in_spark(&context).await;
    output_of_pools_is_in_the_log_or_pointed_to(&context).await;
    changes_to_the_logging_end_with_their_job(&context).await;
    python_jobs_keep_their_tag_and_leave_no_log_level(&context).await;
    wheels::work_as_installed(&context).await;
    wheels::replaced_ones_go_after_the_spark_jobs_that_know_them(&context).await;
    wheels::bad_ones_are_refused(&context).await;
    context.stop(cluster).await;
}

/// A job that waits at a gate (see `Gate` in its source).
struct GatedJob {
    id: String,
    folder: tempfile::TempDir,
}

impl GatedJob {
    async fn start(context: &Context, cp: &str, class: &str, on: &str) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let config = json!({"gate": folder.path().join("gate"), "on": on, "change": on});
        let id = context.start(cp, class, config).await;
        let job = Self { id, folder };
        job.reaches("started").await;
        job
    }

    fn file(&self, state: &str) -> PathBuf {
        self.folder.path().join(format!("gate.{state}"))
    }

    async fn reaches(&self, state: &str) {
        let exists = async || self.file(state).exists().then_some(()).ok_or(String::new());
        wait::until(state, SPARK_SOON, exists).await.unwrap();
    }

    fn open(&self) {
        std::fs::write(self.file("open"), "").unwrap();
    }

    async fn finish(&self, context: &Context) {
        self.open();
        let report = context.end(&self.id).await;
        assert_eq!(report["status"], "FINISHED", "{report:#}");
    }
}

async fn a_kill_waits_for_work_that_may_be_a_neighbours(context: &Context, class: &str, on: &str) {
    let killed = GatedJob::start(context, "threads", class, on).await;
    let neighbour = GatedJob::start(context, "threads", class, on).await;
    let kill = context
        .api
        .call(Call::delete(format!("/jobs/{}", killed.id)));
    let (answer, ()) = tokio::join!(kill, async {
        let waits = format!("may belong to this job or to {}", neighbour.id);
        context.wait_for_log(&killed.id, &waits).await;
        let report = context.api.job(&killed.id).await.unwrap();
        assert_eq!(report["status"], "RUNNING");
        neighbour.finish(context).await;
    });
    answer.unwrap();
    assert_eq!(context.end(&killed.id).await["status"], "KILLED");
    killed.reaches("interrupted").await;
}

async fn a_fatal_error_in_a_parallel_collection_fails_the_job(context: &Context) {
    let config = json!({"gate": "", "on": "broken-par"});
    let report = context
        .end(&context.start("threads", ACTS, config).await)
        .await;
    assert_eq!(report["status"], "ERROR", "{report:#}");
    assert!(
        report["result"].to_string().contains("in par"),
        "{report:#}"
    );
}

async fn a_kill_ends_known_work_beside_a_neighbour(context: &Context, on: &str) {
    let killed = GatedJob::start(context, "threads", ACTS, on).await;
    let neighbour = GatedJob::start(context, "threads", ACTS, on).await;
    assert_eq!(context.kill(&killed.id).await, "rung: cancelled", "{on}");
    killed.reaches("interrupted").await;
    neighbour.finish(context).await;
}

/// The pool's threads are those of a job that has ended, and the neighbour lacks the jar.
async fn a_kill_ends_work_that_no_other_job_can_own(context: &Context) {
    let config = json!({"seconds": 600});
    let neighbour = context.start("examples", "examples.LongJob", config).await;
    let killed = GatedJob::start(context, "threads", ACTS, "shared").await;
    context.kill(&killed.id).await;
    killed.reaches("interrupted").await;
    context.kill(&neighbour).await;
}

async fn a_killed_jobs_thread_starts_nothing_in_spark(context: &Context) {
    let job = GatedJob::start(context, "threads", "com.logs.jobs.ActsLate", "").await;
    context.kill(&job.id).await;
    job.open();
    job.reaches("cancelled").await;
}

async fn output_of_pools_is_in_the_log_or_pointed_to(context: &Context) {
    let print = async |on: &str| {
        let config = json!({"on": on});
        let job = context
            .start("threads", "com.logs.jobs.Prints", config)
            .await;
        assert_eq!(context.end(&job).await["status"], "FINISHED");
        let lines = ["printed", "logged"].map(|verb| format!("{verb} by {job}"));
        (context.log(&job), lines)
    };
    for on in ["global", "global", "own"] {
        let (log, lines) = print(on).await;
        assert!(lines.iter().all(|line| log.contains(line)), "{on}: {log}");
    }
    let (log, lines) = print("shared").await;
    assert!(log.contains("is in the context's log"), "{log}");
    let stored = wait::until("the context's log has them", SPARK_SOON, async || {
        let log = context.api.get("/contexts/threads/log").await.unwrap();
        let log = log.text();
        let has_all = lines.iter().all(|line| log.contains(line));
        has_all.then_some(()).ok_or(log)
    });
    stored.await.unwrap();
    for _ in 0..2 {
        let wrong = context.result("threads", "com.logs.jobs.Inherits", json!({"on": "global"}));
        assert_eq!(wrong.await, json!([]));
    }
}

/// `kept` is the level of a logger that a running neighbour may have set.
async fn logs_as_usual(context: &Context, after: &str, kept: &str) {
    let job = context
        .start("threads", "com.logs.jobs.Logs", json!({}))
        .await;
    let levels = context.end(&job).await["result"].clone();
    assert_eq!(levels, json!(["WARN", kept]), "after {after}");
    let log = context.log(&job);
    let lines = ["step", "plain name", "warning", "print", "detail"];
    let counts = lines.map(|line| log.matches(&format!("{line}\n")).count());
    assert_eq!(counts, [1, 1, 1, 1, 0], "after {after}: {log}");
}

async fn changes_to_the_logging_end_with_their_job(context: &Context) {
    let class = "com.logs.jobs.ChangesLogging";
    logs_as_usual(context, "no change", "WARN").await;
    let neighbour = GatedJob::start(context, "threads", class, "while it runs").await;
    for change in [
        "root level",
        "package level",
        "logger level",
        "appenders",
        "stream",
        "close",
    ] {
        let config = json!({"change": change});
        context.result("threads", class, config).await;
        logs_as_usual(context, change, "TRACE").await;
    }
    neighbour.finish(context).await;
    logs_as_usual(context, "the neighbour", "WARN").await;
    let config = json!({"change": "configuration"});
    context.result("threads", class, config).await;
    logs_as_usual(context, "a new configuration", "WARN").await;
}

const UNTAGGED: &str = r#"
import os, pathlib, time

def wait(gate):
    pathlib.Path(gate + ".worker").write_text(str(os.getpid()))
    pathlib.Path(gate + ".started").touch()
    time.sleep(600)

class Job:
    def validate(self, context, runtime, config):
        return config["gate"]

    def run_job(self, context, runtime, gate):
        spark = context.sparkContext
        spark.setLogLevel("OFF")
        spark.clearJobTags()
        spark.parallelize([gate], 1).foreach(wait)
"#;

async fn python_jobs_keep_their_tag_and_leave_no_log_level(context: &Context) {
    let uploaded = context.api.upload("untagged", "text/x-python", UNTAGGED);
    uploaded.await.unwrap().expect(&[201]).unwrap();
    let job = GatedJob::start(context, "untagged", "untagged.Job", "").await;
    let worker = std::fs::read_to_string(job.file("worker")).unwrap();
    let worker = PathBuf::from("/proc").join(worker).join("exe");
    assert!(worker.exists());
    context.kill(&job.id).await;
    let is_gone = async || (!worker.exists()).then_some(()).ok_or(String::new());
    let ended = wait::until("the task ends", SPARK_SOON, is_gone);
    ended.await.unwrap();
    logs_as_usual(context, "a Python job", "WARN").await;
}
