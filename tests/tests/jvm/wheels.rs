//! Wheels work as after `pip install`, in a job's process and in its tasks.

use super::support::{Context, SPARK_SOON, Spark};
use doyen_tests::hosts::Host;
use doyen_tests::program::{root, target};
use doyen_tests::running::run;
use doyen_tests::services::spark::Standalone;
use doyen_tests::{wait, wheel};
use serde_json::json;
use std::path::{Path, PathBuf};
use std::process::Command;

const INSTALLED: &str = r#"
import importlib.metadata, os, subprocess, sys

def look(_=None):
    import by_pth, in_data
    with open(os.path.join(os.path.dirname(__file__), "table.txt")) as file:
        beside = file.read()
    child = subprocess.check_output([sys.executable, "-c", "import in_data; print(in_data.NAME)"])
    return [beside, in_data.NAME, by_pth.NAME, importlib.metadata.version("lib"), child.decode()]

class Job:
    def validate(self, context, runtime, config):
        return config

    def run_job(self, context, runtime, data):
        from pyspark.sql.functions import udf
        in_task = context.sparkContext.parallelize([0], 1).map(look).first()
        in_function = context.range(1).select(udf(look, "array<string>")("id")).first()[0]
        return {"seen": [look(), in_task, in_function], "file": __file__}
"#;

const WITH_NUMPY: &str = r#"
def solve(scale):
    import numpy
    return [numpy.linalg.solve(numpy.eye(2) * scale, [2.0, 4.0]).tolist(), numpy.__file__]

class Job:
    def validate(self, context, runtime, config):
        return config

    def run_job(self, context, runtime, data):
        import numpy
        from pyspark.sql.functions import lit
        return {
            "driver": solve(1),
            "task": context.sparkContext.parallelize([2], 1).map(solve).first(),
            "literal": context.range(1).select(lit(numpy.int64(7))).first()[0],
        }
"#;

/// Returns its package's path. With a `gate`, its task makes that file and waits until it is gone.
const GATED: &str = r#"
import os, time

def wait(gate):
    if gate:
        open(gate, "w").close()
    while os.path.exists(gate):
        time.sleep(0.05)

class Job:
    def validate(self, context, runtime, config):
        return config

    def run_job(self, context, runtime, config):
        context.sparkContext.parallelize([config["gate"]], 1).foreach(wait)
        return __file__.split(".unpacked")[0]
"#;

async fn upload(context: &Context, name: &str, files: &[(&str, &str)]) {
    let entry = |&(path, text): &(&str, &str)| (path.to_owned(), text.into());
    let archive = wheel::zip(&files.iter().map(entry).collect::<Vec<_>>()).unwrap();
    context.api.upload_wheel(name, archive).await.unwrap();
}

pub(super) async fn work_as_installed(context: &Context) {
    let mut modules = Vec::new();
    for table in ["first", "second"] {
        let files = [
            ("lib/__init__.py", INSTALLED),
            ("lib/table.txt", table),
            ("lib-1.5.data/platlib/in_data.py", "NAME = 'data'"),
            ("lib-1.5.dist-info/METADATA", "Name: lib\nVersion: 1.5\n"),
            ("lib.pth", "more\n"),
            ("more/by_pth.py", "NAME = 'pth'"),
        ];
        upload(context, "lib", &files).await;
        let seen = json!([table, "data", "pth", "1.5", "data\n"]);
        let result = context.result("lib", "lib.Job", json!({})).await;
        assert_eq!(result["seen"], json!([seen, seen, seen]));
        modules.push(PathBuf::from(result["file"].as_str().unwrap()));
    }
    let freed = wait::until("the old version is deleted", SPARK_SOON, async || {
        let exist: Vec<_> = modules.iter().map(|file| file.exists()).collect();
        let is_freed = exist == [false, true];
        is_freed.then_some(()).ok_or(format!("{exist:?}"))
    });
    freed.await.unwrap();
}

/// A Spark job fetches all packages that there were at its start, also on a later executor.
pub(super) async fn replaced_ones_go_after_the_spark_jobs_that_know_them(context: &Context) {
    let mut build = 0;
    let mut run_next_build = async || {
        build += 1;
        let source = format!("{GATED}# {build}");
        upload(context, "builds", &[("builds.py", &source)]).await;
        let path = context.result("builds", "builds.Job", json!({"gate": ""}));
        PathBuf::from(path.await.as_str().unwrap())
    };
    let first = run_next_build().await;
    let folder = tempfile::tempdir().unwrap();
    let gate = folder.path().join("gate");
    upload(context, "gated", &[("gated.py", GATED)]).await;
    let waiting = context.start("gated", "gated.Job", json!({"gate": gate}));
    let waiting = waiting.await;
    let runs = async || gate.exists().then_some(()).ok_or_else(String::new);
    wait::until("the task runs", SPARK_SOON, runs)
        .await
        .unwrap();
    for _ in 0..4 {
        run_next_build().await;
    }
    assert!(first.exists());
    std::fs::remove_file(gate).unwrap();
    assert_eq!(context.end(&waiting).await["status"], "FINISHED");
    let gone = wait::until("the first build is deleted", SPARK_SOON, async || {
        run_next_build().await;
        (!first.exists()).then_some(()).ok_or_else(String::new)
    });
    gone.await.unwrap();
}

pub(super) async fn bad_ones_are_refused(context: &Context) {
    for (file, words) in [
        ("../beside.py", "../beside.py lies outside the package"),
        (
            "bad/fast.cp311-win_amd64.pyd",
            "bad is built for another Python or platform",
        ),
    ] {
        let files = [("bad/__init__.py", "import bad.fast"), (file, "")];
        upload(context, "bad", &files).await;
        context.refuses("bad", "bad.Job", 400, words).await;
    }
}

#[needs(Heavy, Spark, Jdk)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn numpy_on_a_standalone_worker() {
    on_a_standalone_worker(&Spark::three()).await;
}

#[needs(Spark4, Jdk)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn numpy_on_spark_4() {
    on_a_standalone_worker(&Spark::four()).await;
}

async fn on_a_standalone_worker(spark: &Spark) {
    let import = run(Command::new(&spark.python).args(["-c", "import numpy"]));
    assert!(import.is_err(), "the tests' Python must not have NumPy");
    let numpy = numpy_wheel(&spark.python);
    let folder = tempfile::tempdir().unwrap();
    let standalone = Standalone::start(&spark.python, &Host::local(), folder.path()).await;
    let standalone = standalone.unwrap();
    let cluster = spark.server().await;
    let settings = [
        ("spark.master", standalone.address()),
        ("spark.driver.host", "127.0.0.1"),
        ("spark.executor.memory", "600m"),
    ];
    let context = Context::create(&cluster, "native", &settings).await;
    context.api.upload_wheel("numpy", numpy).await.unwrap();
    upload(&context, "job", &[("job.py", WITH_NUMPY)]).await;
    let result = context.result("job,numpy", "job.Job", json!({})).await;
    assert_eq!(result["driver"][0], json!([2.0, 4.0]));
    assert_eq!(result["task"][0], json!([1.0, 2.0]));
    assert_eq!(result["literal"], 7);
    // The worker is on this host, and could also read the driver's copy.
    let imported = Path::new(result["task"][1].as_str().unwrap());
    assert!(imported.starts_with(folder.path()), "{result:#}");
    work_as_installed(&context).await;
    context.stop(cluster).await;
}

/// The wheel of `numpy.txt` for this Python. pip checks a copy from an earlier run, and keeps it.
fn numpy_wheel(python: &Path) -> Vec<u8> {
    let script = "import sys; print(sys.implementation.cache_tag)";
    let tag = run(Command::new(python).args(["-c", script])).unwrap();
    let folder = target().join("services/wheels").join(tag.trim());
    std::fs::create_dir_all(&folder).unwrap();
    let lock = std::fs::File::create(folder.with_extension("lock")).unwrap();
    lock.lock().unwrap();
    let mut pip = Command::new(python);
    pip.args("-m pip download --no-input --no-deps --only-binary :all: --dest".split(' '));
    pip.arg(&folder).arg("--requirement");
    let said = run(pip.arg(root().join("tests/tests/jvm/numpy.txt"))).unwrap();
    let files = std::fs::read_dir(&folder).unwrap().map(Result::unwrap);
    let mut named = files.filter(|file| said.contains(&*file.file_name().to_string_lossy()));
    std::fs::read(named.next().unwrap().path()).unwrap()
}
