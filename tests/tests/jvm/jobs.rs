//! Every kind of JVM job in one context: results, errors, bad input, kills.

use super::support::{Context, Spark, TRIALS, has};
use doyen_tests::http::Call;
use doyen_tests::wheel;
use serde_json::json;

#[needs(Spark, Jdk)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_kind_in_one_context() {
    all(&Spark::three()).await;
}

#[needs(Spark4, Jdk)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn same_sources_on_spark_4() {
    all(&Spark::four()).await;
}

async fn all(spark: &Spark) {
    let cluster = spark.server().await;
    let settings = [("greeting", "hello"), ("streaming.batch_interval", "200")];
    let context = Context::create(&cluster, "all", &settings).await;
    examples_run(&context).await;
    results_are_mapped(&context).await;
    errors_name_their_cause(&context).await;
    bad_jobs_are_refused(spark, &context).await;
    named_objects_are_shared(&context).await;
    added_files_harm_no_later_job(&context).await;
    kills_cancel_then_interrupt(&context).await;
    killed_streams_stop(&context).await;
    context.stop(cluster).await;
}

async fn examples_run(context: &Context) {
    let input = json!({"input": {"strings": ["a b", "b"]}});
    for class in ["examples.WordCount", "examples.JavaWordCount"] {
        let counts = context.result("examples", class, input.clone()).await;
        assert_eq!(counts, json!({"a": 1, "b": 2}), "{class}");
    }
    let top = context.result(
        "wheel",
        "example_jobs.top_words.TopWordsJob",
        json!({"top": 1}),
    );
    assert_eq!(top.await, json!({"b": 2}));
    let sum = context.result("examples", "examples.SumOfSquares", json!({"n": 5}));
    assert_eq!(sum.await.as_f64(), Some(55.0));
    // The view and its function are a Python job's.
    context
        .result("wheel", "example_jobs.sharing.ViewJob", json!({}))
        .await;
    let sql = json!({"sql": "SELECT count(*) AS n FROM named WHERE name LIKE '%2'"});
    let rows = context.result("examples", "examples.JavaSql", sql).await;
    assert_eq!(rows, json!([r#"{"n":1}"#]));

    let job = context.start("trials", "trials.Talks", json!({})).await;
    assert_eq!(context.end(&job).await["result"], json!([job, "hello"]));
    for line in ["by println: é\n", "by System.err\n", "by a logger\n"] {
        assert!(context.log(&job).contains(line), "{}", context.log(&job));
    }
}

async fn results_are_mapped(context: &Context) {
    let of = |kind: &str| json!({"kind": kind});
    let table = context
        .result("trials", "trials.Results", of("table"))
        .await;
    let numbers = table["numbers"].as_array().unwrap();
    let values: Vec<_> = numbers[..4].iter().filter_map(|n| n.as_f64()).collect();
    assert_eq!(values, [1.0, 2.0, 1.5, 1e10]);
    assert_eq!(numbers[4..], [json!(null), json!("3"), json!("4")]);
    assert_eq!(
        table["products"],
        json!([[1, "é"], [1, "a"], [5], [], null, "()"])
    );
    assert_eq!(table["java"], json!({"1": [true]}));
    assert_eq!(table["texts"], json!(["Set(1)", "[1,a]", "c", ["1"]]));
    let streamed = context
        .result("trials", "trials.Results", of("bytes"))
        .await;
    assert_eq!(streamed, json!({"streamed": [1, 2]}));
    for (kind, words) in [
        ("endless bytes", "has more than 67108864 bytes"),
        ("endless", "holds a lazy sequence"),
        ("cycle", "contains itself"),
    ] {
        let error = context.error("trials", "trials.Results", of(kind)).await;
        assert_eq!(error["errorClass"], "doyen.ResultRefused");
        has(&error["message"], words);
    }
}

async fn errors_name_their_cause(context: &Context) {
    for (kind, class, start) in [
        ("plain", "java.lang.IllegalArgumentException", "Foobar"),
        ("fatal", "java.lang.OutOfMemoryError", "thrown by hand"),
        (
            "task",
            "org.apache.spark.SparkException",
            "java.lang.ArithmeticException: / by zero",
        ),
    ] {
        let error = context
            .error("trials", "trials.Fails", json!({"kind": kind}))
            .await;
        assert_eq!(error["errorClass"], class);
        assert!(
            error["message"].as_str().unwrap().starts_with(start),
            "{error:#}"
        );
        has(&error["stack"], "at trials.Fails$.runJob(Trials.scala:");
    }
    // `verify` of a Java job can only throw, which is an error and no refusal.
    let (status, answer) = context
        .outcome("examples", "examples.JavaWordCount", json!({}))
        .await;
    assert_eq!((status, &answer["status"]), (200, &json!("ERROR")));
    has(
        &answer["result"]["message"],
        "No configuration setting found for key 'input'",
    );
}

async fn bad_jobs_are_refused(spark: &Spark, context: &Context) {
    let whole = spark.job_api.jar(TRIALS).unwrap();
    let mut future = b"\xca\xfe\xba\xbe\0\0\0".to_vec();
    future.extend([44 + 99, 0, 0]);
    let future = wheel::zip(&[("future/Job.class".to_owned(), future)]).unwrap();
    for (name, jar) in [
        ("cut", whole[..whole.len() / 2].to_vec()),
        ("future", future),
    ] {
        context.api.upload_jar(name, jar).await.unwrap();
    }
    for (cp, class, status, words) in [
        (
            "examples",
            "examples.WordCount",
            400,
            "One(SingleProblem(config input.strings not found))",
        ),
        (
            "examples",
            "examples.SumOfSquares",
            400,
            "One(SparkJobInvalid(No n config param))",
        ),
        (
            "trials",
            "trials.Absent",
            404,
            "classPath trials.Absent not found",
        ),
        (
            "trials",
            "trials.NoJob",
            400,
            "Invalid job type for this context",
        ),
        (
            "trials",
            "trials.TaggedJob",
            400,
            "Invalid job type for this context",
        ),
        ("trials", "trials.Trial", 400, "public, concrete class"),
        (
            "trials",
            "trials.BadConstructor",
            400,
            "constructed in vain",
        ),
        (
            "trials",
            "trials.BadInitialiser",
            400,
            "initialised in vain",
        ),
        (
            "trials",
            "trials.BadInitialiser",
            400,
            "initialised in vain",
        ),
        ("cut", "trials.Talks", 400, "cut is not a complete jar"),
        ("future", "future.Job", 400, "was compiled for Java 99"),
    ] {
        context.refuses(cp, class, status, words).await;
    }
}

const NAMES: &str = r#"
from sparkjobserver.api import SparkJob

class Names(SparkJob):
    def validate(self, context, runtime, config):
        return config

    def run_job(self, context, runtime, data):
        named = runtime.namedObjects
        named.get_or_else_create("from-python", lambda: context.range(3))
        again = named.get_or_else_create("from-python", lambda: context.range(9))
        named.destroy("word-counts")
        return [again.count(), named.get("absent"), named.get_names()]
"#;

async fn named_objects_are_shared(context: &Context) {
    let names = async |kind| {
        context
            .result("trials", "trials.Names", json!({"kind": kind}))
            .await
    };
    assert_eq!(names("create").await, json!([true, "numbers"]));
    let uploaded = context.api.upload("names.py", "text/x-python", NAMES).await;
    uploaded.unwrap().expect(&[201]).unwrap();
    let seen = context.result("names.py", "names.Names", json!({})).await;
    assert_eq!(
        seen,
        json!([3, null, ["from-python", "numbers", "squares-5", "text"]])
    );
    assert_eq!(names("read").await, json!(["shared", 3]));
    assert_eq!(names("destroy").await, json!([true, []]));
}

async fn added_files_harm_no_later_job(context: &Context) {
    let class = "trials.AddsFile";
    let content = |text: &str| json!({"content": text});
    assert_eq!(context.result("trials", class, content("one")).await, "one");
    let error = context.error("trials", class, content("two")).await;
    has(
        &error["message"],
        "lookup.txt with other content was already added",
    );
    assert_eq!(context.result("trials", class, content("one")).await, "one");
}

async fn kills_cancel_then_interrupt(context: &Context) {
    let folder = tempfile::tempdir().unwrap();
    let until = folder.path().join("until");
    let in_spark = context
        .start("examples", "examples.LongJob", json!({"seconds": 600}))
        .await;
    let asleep = context
        .start("trials", "trials.Waits", json!({"until": until}))
        .await;
    context.wait_for_log(&asleep, "waiting").await;
    assert_eq!(context.kill(&asleep).await, "rung: interrupted");

    let config = json!({"until": until, "stubborn": true});
    let stubborn = context.start("trials", "trials.Waits", config).await;
    context.wait_for_log(&stubborn, "waiting").await;
    let reply = context
        .api
        .call(Call::delete(format!("/jobs/{stubborn}")))
        .await;
    has(
        &reply.unwrap().expect(&[500]).unwrap().json(),
        "is still running",
    );
    context.wait_for_log(&stubborn, "ignored").await;
    assert_eq!(
        context.api.job(&stubborn).await.unwrap()["status"],
        "RUNNING"
    );
    std::fs::write(&until, "").unwrap();
    assert_eq!(context.end(&stubborn).await["status"], "KILLED");

    assert_eq!(
        context.api.job(&in_spark).await.unwrap()["status"],
        "RUNNING"
    );
    context.kill(&in_spark).await;
}

async fn killed_streams_stop(context: &Context) {
    // The second one needs a new StreamingContext.
    for _ in 0..2 {
        let job = context
            .start("examples", "examples.QueueStream", json!({}))
            .await;
        context.wait_for_log(&job, "a batch of 10").await;
        context.kill(&job).await;
    }
    let job = context
        .start("trials", "trials.Streams", json!({"start": true}))
        .await;
    context.wait_for_log(&job, "streaming").await;
    context.kill(&job).await;
    let gone = doyen_tests::wait::until("no stream", super::support::SPARK_SOON, async || {
        let active = context.result("trials", "trials.Streams", json!({})).await;
        (active == 0)
            .then_some(())
            .ok_or_else(|| active.to_string())
    });
    gone.await.unwrap();
}
