//! What a host needs for which jobs.

use super::support::{Context, Spark, has, text};
use doyen_tests::cli::{self, Run};
use doyen_tests::fixtures::Fixture;
use doyen_tests::jvm;
use serde_json::json;

/// A program that Cargo has built comes without the job API's libraries.
#[needs(Spark, Jdk, Heavy)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn server_fetches_the_libraries() {
    let spark = Spark::three();
    let [mirror, home] = [(); 2].map(|()| tempfile::tempdir().unwrap());
    for path in [
        "com/typesafe/config/1.4.1/config-1.4.1.jar",
        "org/scalactic/scalactic_2.12/3.1.4/scalactic_2.12-3.1.4.jar",
    ] {
        let served = mirror.path().join(path);
        std::fs::create_dir_all(served.parent().unwrap()).unwrap();
        std::fs::copy(jvm::folder().join(served.file_name().unwrap()), served).unwrap();
    }
    let central = format!("file://{}", text(mirror.path()));
    let builder = Fixture::servers(1)
        .env("SPARK_HOME", &spark.job_api.spark_home)
        .env("XDG_DATA_HOME", home.path())
        .env("DOYEN_MAVEN_CENTRAL", central)
        .settings("spark.context-settings.context-init-timeout = 300s");
    let cluster = spark.start(builder).await;
    let context = Context::create(&cluster, "first", &[]).await;
    let sum = context.result("examples", "examples.SumOfSquares", json!({"n": 3}));
    assert_eq!(sum.await.as_f64(), Some(14.0));
    assert!(cluster.data_dir().join("jvm/config-1.4.1.jar").exists());
    context.stop(cluster).await;
}

/// The folder that `doyen.jvm-dir` names is the operator's to fill.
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
