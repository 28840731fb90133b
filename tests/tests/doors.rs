//! One real Spark, through each way in. `cargo xtask check` runs these; the other modules go deeper.

use crate::connect::start_servers;
use doyen_tests::api::Api;
use doyen_tests::cluster::Cluster;
use doyen_tests::fixtures::{Builder, CONTEXT, Fixture, SOON, prepare_spark_context, stop_clean};
use doyen_tests::http::Call;
use doyen_tests::jvm::{self, JobApi, SCALA_EXAMPLES};
use doyen_tests::livy::{Session, expect};
use doyen_tests::needs::Need;
use doyen_tests::program::{find_doyen, root};
use doyen_tests::running::run;
use doyen_tests::wait;
use serde_json::json;
use std::fs;
use std::path::Path;
use std::process::Command;

const SCRIPT: &str = "server/drivers/examples/script/count_words.py";
const COUNTS: &str = "{'be': 2, 'not': 1, 'or': 1, 'to': 2}";

/// Spark 3.5 cannot send rows to this client on Java 21, so it leaves them in a file.
const CONNECT_CLIENT: &str = r#"
import sys
from pyspark.sql import SparkSession
spark = SparkSession.builder.remote(sys.argv[1]).getOrCreate()
spark.range(100).selectExpr("sum(id) as total").write.json(sys.argv[2])
"#;

fn options() -> Builder {
    Fixture::servers(2)
        .python(Need::Spark.python())
        .settings(jvm::SHORT_RUN)
}

/// Runs a command in the context; returns its output.
fn doyen(cluster: &Cluster, verb: &str, arguments: &[&str]) -> String {
    let mut command = cluster.doyen_at(1, verb);
    command.args(["--context", CONTEXT]).current_dir(root());
    run(command.args(arguments)).unwrap().replace('\r', "")
}

#[needs(Spark)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn jobs_applications_and_sql_share() {
    let job_api = JobApi::without_archive(find_doyen(), &Need::Spark.python()).unwrap();
    let cluster = options().start().await;
    let api = cluster.api(0);
    api.upload_jar("scala", job_api.jar(SCALA_EXAMPLES).unwrap())
        .await
        .unwrap();
    prepare_spark_context(&api, CONTEXT, &[], SOON)
        .await
        .unwrap();
    let input = json!({"input": {"strings": ["a b", "b"]}});
    for (binary, class) in [
        ("scala", "examples.WordCount"),
        (
            "examples",
            "example_jobs.word_count.WordCountSparkSessionJob",
        ),
    ] {
        let job = api.start_job(CONTEXT, binary, class, &input).await.unwrap();
        let report = api.wait_job(&job, "FINISHED", SOON).await.unwrap();
        assert_eq!(report["result"], json!({"a": 1, "b": 2}), "{class}");
    }
    let printed = doyen(
        &cluster,
        "run",
        &[SCRIPT, "to", "be", "or", "not", "to", "be"],
    );
    assert!(printed.contains(COUNTS), "{printed}");
    let query = "select word from global_temp.counts where count > 1 order by word";
    assert_eq!(
        doyen(&cluster, "sql", &[query, "--format=csv"]),
        "word\nbe\nto\n"
    );
    stop_clean(cluster, &[CONTEXT]).await;
}

#[needs(Spark)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn livy_statement_and_batch() {
    let folder = tempfile::tempdir().unwrap();
    let builder = options().settings(format!(
        "doyen.livy.local-folders = [{:?}]\n",
        folder.path()
    ));
    let cluster = builder.start().await;
    let api = cluster.api(0);
    let session = Session::create(&api, &json!({"kind": "pyspark"}))
        .await
        .unwrap();
    let output = session.run("pyspark", "sc.range(100).sum()").await.unwrap();
    assert_eq!(output["data"]["text/plain"], "4950", "{output}");
    session.delete().await.unwrap();
    run_batch(&api, &folder.path().join("total.py")).await;
}

async fn run_batch(api: &Api, file: &Path) {
    let script = "import pyspark\nprint('sum', pyspark.SparkContext().range(100).sum())\n";
    fs::write(file, script).unwrap();
    let request = json!({"file": file}).to_string();
    let batch = expect(api, Call::post("/batches", request), 201)
        .await
        .unwrap();
    let path = format!("/batches/{}", batch["id"]);
    let ended = wait::until("the batch ends", SOON, async || {
        let batch = api.get(&path).await.unwrap().json();
        match batch["state"].as_str() {
            Some("starting" | "running") => Err(batch),
            _ => Ok(batch),
        }
    });
    let batch = ended.await.unwrap();
    assert_eq!(batch["state"], "success", "{batch}");
    let log = api
        .get(format!("{path}/log?from=0&size=-1"))
        .await
        .unwrap()
        .text();
    assert!(log.contains("sum 4950"), "{log}");
}

#[needs(Spark, ConnectClient)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_connect_client_writes_a_file() {
    jvm::install_connect(find_doyen(), &Need::Spark.python()).unwrap();
    let (cluster, gateways) = start_servers(options()).await;
    prepare_spark_context(&cluster.api(0), CONTEXT, &[], SOON)
        .await
        .unwrap();
    let written = cluster.path().join("written");
    let mut client = Command::new(Need::ConnectClient.python());
    client.args([
        "-c",
        CONNECT_CLIENT,
        &format!("sc://{}/;context={CONTEXT}", gateways[1]),
    ]);
    run(client.arg(&written)).unwrap();
    let query = format!("select total from json.`{}`", written.display());
    assert_eq!(
        doyen(&cluster, "sql", &[&query, "--format=csv"]),
        "total\n4950\n"
    );
    stop_clean(cluster, &[CONTEXT]).await;
}
