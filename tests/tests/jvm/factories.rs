//! A named factory admits the jobs that it admits in spark-jobserver.

use super::support::{Context, Spark, has, text};
use doyen_tests::cluster::Cluster;
use doyen_tests::fixtures::{Fixture, stop_clean};
use doyen_tests::wheel;
use serde_json::{Value, json};

const WRONG: &str = "Invalid job type for this context";
const PYTHON: (&str, &str) = ("wheel", "example_jobs.trials.NoOpJob");
/// One job of each kind, with the factory that admits it.
const JOBS: [(&str, (&str, &str)); 6] = [
    ("context.DefaultSpark", ("examples", "examples.NoOpJob")),
    ("context.Session", ("examples", "examples.WordCount")),
    ("context.Streaming", ("examples", "examples.QueueStream")),
    ("context.JavaSpark", ("examples", "examples.JavaWordCount")),
    ("context.JavaSession", ("examples", "examples.JavaSql")),
    ("python.PythonSession", PYTHON),
];

#[needs(Spark, Jdk)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn custom_factory_makes_its_context() {
    let spark = Spark::three();
    let cluster = spark.server().await;
    let factory = ("context-factory", "trials.TaggedFactory");
    let context =
        Context::create(&cluster, "own", &[factory, ("cp", "trials"), ("tag", "t")]).await;
    let result = context
        .result("trials", "trials.TaggedJob", json!({}))
        .await;
    assert_eq!(
        (&result[0], result[1].as_f64()),
        (&json!("own:t:own:false:1000"), Some(12.0))
    );
    for (cp, class) in [("examples", "examples.NoOpJob"), PYTHON] {
        context.refuses(cp, class, 400, WRONG).await;
    }
    let missing = context
        .api
        .create_context("missing", &[factory])
        .await
        .unwrap();
    has(
        &missing.json(),
        "trials.TaggedFactory is not on the context's class path",
    );
    context.stop(cluster).await;
}

/// A server with the jar `site`, whose factories were compiled against spark-jobserver's declarations.
async fn server_with_factories(spark: &Spark) -> Fixture {
    let mut classes = spark.job_api.compile("tests/jobs/factories").unwrap();
    classes.retain(|(path, _)| path.starts_with("site/"));
    let cluster = spark.options(1).start().await;
    let jar = wheel::zip(&classes).unwrap();
    cluster.api(0).upload_jar("site", jar).await.unwrap();
    cluster
}

async fn create_with(cluster: &Cluster, factory: &str) -> Context {
    let session = ("type", "org.apache.spark.sql.SparkSession");
    let settings = [("context-factory", factory), ("cp", "site"), session];
    Context::create(cluster, "own", &settings).await
}

async fn warnings(context: &Context) -> Vec<String> {
    let all = context.config().await["warnings"].take();
    let all: Vec<String> = serde_json::from_value(all).unwrap();
    let of_factory = |warning: &String| warning.starts_with("context-factory");
    all.into_iter().filter(of_factory).collect()
}

async fn check_session_factory(spark: &Spark) -> Fixture {
    let cluster = server_with_factories(spark).await;
    let context = create_with(&cluster, "site.Session").await;
    let expected = json!({
        "loggers": ["site.OwnScala", "site.OwnJava", "site.JavaSession"],
        "hook": ["true", "yes"], "catalog": "in-memory", "context": "SharedSparkContext",
        "cores": "3", "hadoop": "updated", "listeners": "doyen.host.StreamOwners,site.Listener",
        "defaults in Spark": false, "streams stop": true, "own names": ["x"],
    });
    let report = context.result("site", "site.Report", json!({})).await;
    assert_eq!(report, expected);
    let warning = "context-factory site.Session sets stop-context-on-job-error, which has no \
                   effect there: make it a setting of the context";
    assert_eq!(warnings(&context).await, [warning]);
    context.delete().await;
    cluster
}

#[needs(Heavy, Spark)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn spark_jobserver_factories_keep_members() {
    let cluster = check_session_factory(&Spark::three()).await;
    let context = create_with(&cluster, "site.JavaSession").await;
    let conf = context.config().await["sparkConf"].take();
    assert_eq!(conf["spark.site.hook"], "java");
    let outdated = [("context-factory", "site.Outdated"), ("cp", "site")];
    let refused = context.api.create_context("old", &outdated).await.unwrap();
    has(
        &refused.json(),
        "site.Outdated needs spark.jobserver.context.SQLContextFactory, which Doyen's job API",
    );
    context.stop(cluster).await;
}

#[needs(Heavy, Spark4)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn session_factory_on_spark_4() {
    stop_clean(check_session_factory(&Spark::four()).await, &[]).await;
}

const PYTHON_REPORT: &str = r#"
class Job:
    def validate(self, context, runtime, config):
        return config

    def run_job(self, context, runtime, data):
        keys = ["context.name", "is-adhoc", "streaming.batch_interval"]
        settings = [runtime.contextConfig.get(key) for key in keys]
        return [context.conf.get("spark.site.hook"), context._jvm.Greeter.greet(), settings]
"#;

#[needs(Heavy, Spark)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn custom_python_factory() {
    let cluster = server_with_factories(&Spark::three()).await;
    let api = cluster.api(0);
    let uploaded = api.upload("job", "text/x-python", PYTHON_REPORT).await;
    uploaded.unwrap().expect(&[201]).unwrap();
    for (factory, hook, warned) in [
        ("site.PythonSession", "python", &[][..]),
        (
            "site.OwnPython",
            "tasks",
            &["python.executable", "buildJob"],
        ),
    ] {
        let context = create_with(&cluster, factory).await;
        let report = context.result("job", "job.Job", json!({})).await;
        assert_eq!(report, json!([hook, "hello", ["own", false, 1000]]));
        context.refuses("site", "site.Report", 400, WRONG).await;
        let found = warnings(&context).await;
        assert_eq!(found.len(), warned.len(), "{found:?}");
        for words in warned {
            has(&Value::from(found.clone()), words);
        }
        context.delete().await;
    }
    let custom = [
        ("context-factory", "site.OwnPython"),
        ("cp", "site"),
        ("type", "site.Custom"),
    ];
    let refused = api.create_context("custom", &custom).await.unwrap();
    has(
        &refused.json(),
        "contextType site.Custom, which is not supported",
    );
    stop_clean(cluster, &[]).await;
}

#[needs(Heavy, Spark, Jdk)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn factories_admit_only_their_kind() {
    let spark = Spark::three();
    let cluster = spark.server().await;
    let config = json!({"input": {"strings": ["a"]}, "sql": "SELECT 1"});
    for (factory, (cp, class)) in JOBS {
        let name = format!("spark.jobserver.{factory}ContextFactory");
        let settings = [
            ("context-factory", &*name),
            ("spark.session.hive.enabled", "false"),
        ];
        let context = Context::create(&cluster, "one", &settings).await;
        for (_, (cp, class)) in JOBS.into_iter().filter(|(other, _)| *other != factory) {
            context.refuses(cp, class, 400, WRONG).await;
        }
        for _ in 0..2 {
            if class.ends_with("Stream") {
                let job = context.start(cp, class, json!({})).await;
                context.wait_for_log(&job, "a batch of 10").await;
                context.kill(&job).await;
            } else {
                context.result(cp, class, config.clone()).await;
            }
        }
        context.delete().await;
    }
    stop_clean(cluster, &[]).await;
}

#[needs(Heavy, Spark, Jdk)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn hive_tables_outlive_the_context() {
    let spark = Spark::three();
    let cluster = spark.server().await;
    let factory = [(
        "context-factory",
        "spark.jobserver.context.JavaSessionContextFactory",
    )];
    for (sql, rows) in [
        (
            "CREATE TABLE kept USING parquet AS SELECT 7 AS n",
            json!([]),
        ),
        ("SELECT n FROM kept", json!([r#"{"n":7}"#])),
    ] {
        let context = Context::create(&cluster, "tables", &factory).await;
        assert_eq!(
            context
                .result("examples", "examples.JavaSql", json!({"sql": sql}))
                .await,
            rows
        );
        context.delete().await;
    }
    stop_clean(cluster, &[]).await;
}

/// A jar of the wrong Scala is named.
#[needs(Spark, Spark4, Jdk)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn two_sparks_on_one_server() {
    let three = Spark::three();
    let four = Spark::four();
    let cluster = three.server().await;
    let old = Context::create(&cluster, "three", &[]).await;
    // Its Python has PySpark 3.5, so Python jobs must take that of Spark's home.
    let new = Context::create(
        &cluster,
        "four",
        &[("spark.home", text(&four.job_api.spark_home))],
    )
    .await;
    let jar = four.job_api.jar(doyen_tests::jvm::SCALA_EXAMPLES).unwrap();
    new.api.upload_jar("for-four", jar).await.unwrap();
    let input = json!({"input": {"strings": ["a"]}});
    for (context, version, fits, other, words) in [
        (
            &old,
            "3.5.",
            "examples",
            "for-four",
            "was compiled for Scala 2.13",
        ),
        (
            &new,
            "4.1.",
            "for-four",
            "examples",
            "was compiled for Scala 2.12",
        ),
    ] {
        has(&context.config().await["sparkVersion"], version);
        let counts = context
            .result(fits, "examples.WordCount", input.clone())
            .await;
        context.refuses(other, "examples.NoOpJob", 400, words).await;
        let top = context.result("wheel", "example_jobs.top_words.TopWordsJob", json!({}));
        assert_eq!(top.await, counts);
    }
    // A Java job does not depend on Scala's version.
    let counts = new
        .result("examples", "examples.JavaWordCount", input)
        .await;
    assert_eq!(counts, json!({"a": 1}));
    old.delete().await;
    new.stop(cluster).await;
}
