//! A supervised Spark context outlives its JVM, and so do its Scala and Python jobs.

use super::support::{Context, SPARK_SOON, Spark};
use doyen_tests::leftovers;
use doyen_tests::running::{Fault, send};
use serde_json::json;

/// Its first attempt is busy in Spark when the JVM dies.
const PYTHON: &str = "\
class Job:
    def validate(self, context, runtime, config):
        return config

    def run_job(self, context, runtime, data):
        while runtime.attempt == 1:
            context.sparkContext._jvm.java.lang.Thread.sleep(100)
        return runtime.attempt
";

#[needs(Heavy, Spark, Jdk)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn jobs_restart_in_new_jvm() {
    let spark = Spark::three();
    let cluster = spark.server().await;
    let supervise = [("launcher.spark.driver.supervise", "true")];
    let context = Context::create(&cluster, "supervised", &supervise).await;
    let api = &context.api;
    let uploaded = api.upload("job", "text/x-python", PYTHON).await.unwrap();
    uploaded.expect(&[201]).unwrap();
    let scala = context.start("trials", "trials.Restarts", json!({})).await;
    let python = context.start("job", "job.Job", json!({})).await;
    let processes = leftovers::of_folder(cluster.path());
    let is_jvm = |process: &&leftovers::Leftover| process.command.contains("doyen.host.Main");
    send(processes.iter().find(is_jvm).unwrap().pid, Fault::Kill).unwrap();
    let expected = json!({"attempt": "2", "supervise": false});
    for (job, result) in [(scala, expected), (python, json!(2))] {
        let report = api.wait_job(&job, "FINISHED", SPARK_SOON).await.unwrap();
        assert_eq!(report["result"], result);
        assert_eq!(report["attempt"], 2);
    }
    context.stop(cluster).await;
}
