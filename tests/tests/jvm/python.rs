//! The forms that Python jobs come in, and what they cannot do to their context.

use super::support::{Context, SPARK_SOON, Spark, has};
use doyen_tests::cluster::Cluster;
use doyen_tests::http::Call;
use doyen_tests::{leftovers, procfs, wait, wheel};
use serde_json::{Value, json};

/// A module `job` with a class `Job` whose `run_job` has this body.
fn source(body: &str) -> String {
    let body = body.replace('\n', "\n        ");
    format!(
        "class Job:\n    def validate(self, context, runtime, config):\n        return config\n\n    \
         def run_job(self, context, runtime, data):\n        {body}\n"
    )
}

async fn upload(context: &Context, name: &str, media: &str, content: Vec<u8>) {
    let reply = context.api.upload(name, media, content).await.unwrap();
    reply.expect(&[201]).unwrap();
}

async fn upload_job(context: &Context, body: &str) {
    upload(context, "job", "text/x-python", source(body).into()).await;
}

async fn run(context: &Context, body: &str) -> Value {
    upload_job(context, body).await;
    context
        .result("job", "job.Job", json!({"input": {"n": 1}}))
        .await
}

fn zip(name: &str, text: &str) -> Vec<u8> {
    wheel::zip(&[(name.to_owned(), text.into())]).unwrap()
}

#[needs(Spark, Jdk)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_form_on_spark_3() {
    all(Spark::three()).await;
}

#[needs(Spark4, Jdk)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_form_on_spark_4() {
    all(Spark::four()).await;
}

async fn all(spark: Spark) {
    let cluster = spark.server().await;
    // Each task gets a new worker, which must find its packages.
    let context = Context::create(&cluster, "py", &[("spark.python.worker.reuse", "false")]).await;
    files_zips_and_further_wheels_run(&context).await;
    attaching_takes_few_calls(&context).await;
    nothing_stops_the_context(&context).await;
    errors_keep_cause_and_frames(&context).await;
    a_job_ends_by_pythons_own_exit(&context).await;
    old_versions_serve_views_and_leave_no_daemons(&context, &cluster).await;
    a_kill_waits_for_a_job_that_outlasts_its_cancellation(&context).await;
    context.stop(cluster).await;
}

async fn attaching_takes_few_calls(context: &Context) {
    let job = include_bytes!("attach_calls.py");
    upload(context, "job", "text/x-python", job.into()).await;
    let found = context.result("job", "job.Job", json!({})).await;
    assert_eq!(found["imports"], found["imports_of_pyspark"]);
    has(&found["imports"], "scala.Tuple2");
    assert_eq!(found["calls"].as_array().unwrap().len(), 22, "{found:#}");
}

async fn files_zips_and_further_wheels_run(context: &Context) {
    let job = source(
        "import lib\nfrom_worker = context.sparkContext.parallelize([0], 1).map(lambda _: lib.name())\n\
         return [from_worker.first(), data.input.n, data.with_fallback({'input': {'m': 2}}).input.m]",
    );
    upload(
        context,
        "lib",
        "application/python-wheel",
        zip("lib.py", "def name(): return 'lib'"),
    )
    .await;
    upload(
        context,
        "zipped",
        "application/zip",
        zip("jobs/__init__.py", &job),
    )
    .await;
    // As Notepad saves it.
    let saved = format!("\u{feff}{}", job.replace('\n', "\r\n"));
    upload(context, "single", "text/x-python", saved.into()).await;
    for (cp, class) in [
        ("zipped,lib", "jobs.Job"),
        ("single,lib", "any.name.Job"),
        ("single,lib", "Job"),
    ] {
        let result = context.result(cp, class, json!({"input": {"n": 1}})).await;
        assert_eq!(result, json!(["lib", 1, 2]), "{cp} {class}");
    }
    upload(context, "broken", "text/x-python", "class Job(:".into()).await;
    context.refuses("broken", "Job", 400, "SyntaxError").await;
}

async fn nothing_stops_the_context(context: &Context) {
    let neighbour = context
        .start("examples", "examples.LongJob", json!({"seconds": 600}))
        .await;
    let stops = "import pyspark, pyspark.streaming\nspark = context.sparkContext\n\
                 pyspark.SparkContext.stop(spark)\npyspark.sql.SparkSession.stop(context)\n\
                 pyspark.streaming.StreamingContext(spark, 1).stop()\nspark.cancelAllJobs()\n\
                 return spark.parallelize([1, 2], 1).sum()";
    assert_eq!(run(context, stops).await, 3);
    // The fork server is replaced.
    upload_job(
        context,
        "import os, time\nos.kill(os.getppid(), 9)\ntime.sleep(600)",
    )
    .await;
    context.error("job", "job.Job", json!({})).await;
    assert_eq!(run(context, "return 1").await, 1);
    assert_eq!(
        context.api.job(&neighbour).await.unwrap()["status"],
        "RUNNING"
    );
    context.kill(&neighbour).await;
}

async fn errors_keep_cause_and_frames(context: &Context) {
    let write = "from pyspark.sql.functions import udf\nbad = udf(lambda n: int('row %d' % n))\n\
                 rows = context.range(1).withColumn('part', bad('id'))\n\
                 rows.write.partitionBy('part').parquet('partitioned')";
    for (body, start, line) in [
        (
            write,
            "ValueError: invalid literal for int()",
            "rows.write.partitionBy",
        ),
        (
            "raise KeyError('\\udc80' + 'x' * 100000)",
            "'",
            "raise KeyError",
        ),
    ] {
        upload_job(context, body).await;
        let error = context.error("job", "job.Job", json!({})).await;
        assert!(
            error["message"].as_str().unwrap().starts_with(start),
            "{error:#}"
        );
        has(&error["stack"], line);
    }
}

async fn a_job_ends_by_pythons_own_exit(context: &Context) {
    let body = "import atexit, concurrent.futures, gzip, logging.handlers, multiprocessing, os\n\
                import threading, time\n\
                global kept\n\
                def write(name):\n  time.sleep(0.2)\n  \
                open(name, 'w').write('row')\n\
                at = lambda name: os.path.join(data.folder, name)\n\
                multiprocessing.get_context('fork').Process(target=write, args=[at('child')]).start()\n\
                kept = gzip.open(at('packed.gz'), 'wt'), concurrent.futures.ThreadPoolExecutor()\n\
                kept[0].write('row')\n\
                kept[1].submit(write, at('pool'))\n\
                threading.Thread(target=write, args=[at('thread')]).start()\n\
                if data.hangs: threading.Thread(target=threading.Event().wait, name='stuck').start()\n\
                target = logging.FileHandler(at('log'))\n\
                logging.getLogger('own').addHandler(logging.handlers.MemoryHandler(9, target=target))\n\
                logging.getLogger('own').warning('row')\n\
                atexit.register(write, at('hook'))\n\
                atexit.register(write, 'relative')";
    upload_job(context, body).await;
    for hangs in [false, true] {
        let folder = tempfile::tempdir().unwrap();
        let config = json!({"folder": folder.path(), "hangs": hangs});
        let job = context.start("job", "job.Job", config).await;
        let report = context.end(&job).await;
        let log = context.log(&job);
        assert_eq!(report["status"], "FINISHED", "{report:#}");
        for name in ["child", "pool", "thread", "log", "hook"] {
            let text = std::fs::read_to_string(folder.path().join(name)).unwrap_or_default();
            assert_eq!(text.trim(), "row", "{name}: {log}");
        }
        assert!(log.contains("left relative in /"), "{log}");
        assert_eq!(log.contains("are stopped: stuck."), hangs, "{log}");
        let mut gzip = std::process::Command::new("gzip");
        let unpacked = gzip.arg("-dc").arg(folder.path().join("packed.gz"));
        let unpacked = unpacked.output().unwrap();
        assert!(
            unpacked.status.success() && unpacked.stdout == b"row",
            "{unpacked:?}"
        );
    }
}

async fn old_versions_serve_views_and_leave_no_daemons(context: &Context, cluster: &Cluster) {
    let view = "context.udf.register('old', helper)\n\
                context.range(1).selectExpr('old(id) AS v').createOrReplaceTempView('of_old')";
    let first = format!("{}\ndef helper(_):\n    return 'first'\n", source(view));
    upload(context, "job", "text/x-python", first.into()).await;
    context.result("job", "job.Job", json!({})).await;
    for version in 0..6 {
        let body = format!("return context.sparkContext.parallelize([{version}], 1).sum()");
        assert_eq!(run(context, &body).await, version);
    }
    assert_eq!(
        run(context, "return context.table('of_old').first().v").await,
        "first"
    );
    let driver = leftovers::with_verb(cluster.path(), "driver")[0].pid;
    let bounded = wait::until("at most three daemons", SPARK_SOON, async || {
        let processes = doyen::engine::process_table::descendants_of(driver);
        let lines = processes.into_iter().map(procfs::command_line);
        match lines.filter(|line| line.contains("pyspark.daemon")).count() {
            1..=3 => Ok(()),
            count => Err(format!("{count} daemons")),
        }
    });
    bounded.await.unwrap();
}

async fn a_kill_waits_for_a_job_that_outlasts_its_cancellation(context: &Context) {
    let body = "import threading, time\nspark = context.sparkContext\n\
                threading.Thread(target=spark.parallelize([600], 1).map(time.sleep).collect).start()\n\
                while not spark.statusTracker().getActiveJobsIds(): time.sleep(0.02)\n\
                print('in Spark')\ntime.sleep(600)";
    upload_job(context, body).await;
    let job = context.start("job", "job.Job", json!({})).await;
    context.wait_for_log(&job, "in Spark").await;
    let reply = context.api.call(Call::delete(format!("/jobs/{job}"))).await;
    assert_eq!(reply.unwrap().json(), json!({"status": "KILLED"}));
}
