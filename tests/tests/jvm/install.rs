//! What a host needs for which jobs.

use super::support::{Context, Spark, has, text};
use doyen_tests::cli::{self, Run};
use serde_json::json;

#[needs(Spark, Jdk, Heavy)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_jvm_jobs_need_installation() {
    let spark = Spark::three();
    let cluster = spark.server().await;
    let empty = tempfile::tempdir().unwrap();
    let context = Context::create(&cluster, "bare", &[("doyen.jvm-dir", text(empty.path()))]).await;
    assert_eq!(
        context
            .result("wheel", "example_jobs.trials.NoOpJob", json!({}))
            .await,
        1
    );
    context
        .refuses(
            "examples",
            "examples.NoOpJob",
            400,
            "run `doyen jvm install`",
        )
        .await;
    context.stop(cluster).await;
}

#[needs(Spark, Jdk)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn jvm_jobs_need_no_python() {
    let spark = Spark::three();
    let builder = spark
        .options(1)
        .spark(&spark.python)
        .python("/no/such/python")
        .settings(
            "spark.jobserver.context-creation-timeout = 300s\n\
                      akka.http.server { request-timeout = 310s, idle-timeout = 320s }\n",
        );
    let cluster = spark.start(builder).await;
    let api = cluster.api(0);
    let submit = async |cp, class| {
        let query = [
            ("cp", cp),
            ("mainClass", class),
            ("sync", "true"),
            ("timeout", "300"),
        ];
        api.submit(&query, &json!({"n": 3})).await.unwrap().json()
    };
    let answer = submit("examples", "examples.SumOfSquares").await;
    assert_eq!(answer["result"].as_f64(), Some(14.0), "{answer}");
    let answer = submit("wheel", "example_jobs.trials.NoOpJob").await;
    has(
        &answer["result"]["message"],
        "Python jobs cannot run: cannot start /no/such/python",
    );
}

#[needs(Spark)]
#[test]
fn wrong_mirror_content_is_refused() {
    let spark = Spark::three();
    let folder = tempfile::tempdir().unwrap();
    let served = folder.path().join("com/typesafe/config/1.4.1");
    std::fs::create_dir_all(&served).unwrap();
    std::fs::write(served.join("config-1.4.1.jar"), "<html>log in first</html>").unwrap();
    let target = folder.path().join("jvm");
    let output = cli::doyen("jvm install --dir")
        .arg(&target)
        .args(["--spark-home", text(&spark.job_api.spark_home)])
        .env(
            "DOYEN_MAVEN_CENTRAL",
            format!("file://{}", text(folder.path())),
        )
        .run();
    output.fails(1, "its SHA-256 is");
    output.fails(1, "DOYEN_MAVEN_CENTRAL");
    assert!(!target.join("config-1.4.1.jar").exists());
}
