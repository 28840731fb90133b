//! An application's standard output arrives whole and alone, or `doyen run` fails; its warnings.

use super::SparkServers;
use doyen_tests::api::Api;
use doyen_tests::applications::SOON;
use doyen_tests::cluster::Cluster;
use doyen_tests::fixtures::{Fixture, create_spark_context, drivers};
use doyen_tests::jvm::JobApi;
use doyen_tests::needs::Need;
use doyen_tests::program::find_doyen;
use doyen_tests::running::{ChildProcess, Fault, send, tail};
use doyen_tests::{wait, wheel};
use serde_json::json;
use std::path::{Path, PathBuf};
use std::process::Command;
use tempfile::TempDir;

/// As `tests/jobs/Export.java`. With a second argument, it waits halfway until that file exists.
const EXPORT: &str = "import os, sys, time
sys.stdout.buffer.write(bytes(range(256)))
print('logged', file=sys.stderr)
rows = int(sys.argv[1])
for row in range(rows):
    print(f'{row},' + 'x' * 93)
    if row % 10 == 0: print(f'at {row}', file=sys.stderr)
    while row == rows // 2 and not all(map(os.path.exists, sys.argv[2:])): time.sleep(0.1)
os.system('printf end')
open('left.txt', 'w')
";

const THROUGH_THE_JVM: &str = "import tempfile, time
from pyspark.sql import SparkSession
spark = SparkSession.builder.getOrCreate()
sc, jvm = spark.sparkContext, spark._jvm
sc.parallelize([0], 1).foreach(lambda _: print('from a worker'))
print('before')
with tempfile.TemporaryDirectory() as folder:
    with open(folder + '/a', 'w') as file: file.write('streamed')
    stream = spark.readStream.text(folder).writeStream.format('console')
    stream.trigger(availableNow=True).start().awaitTermination()
print('after')
jvm.org.apache.logging.log4j.LogManager.getLogger('script').error('through Log4j')
job = jvm.doyen.host.Jobs.current().get()
job.report().apply('a note')
for _ in range(2): job.warn().apply('a warning')
time.sleep(3600)
";

const CLIENT: &str = "import sys, doyen_client
client = doyen_client.Client()
print(client.job(sys.argv[1]).warnings, file=sys.stderr)
sys.stdout.buffer.writelines(client.job_output(sys.argv[1]))
";

/// A user whose commands have a file for each stream.
pub(crate) struct Shell {
    urls: String,
    folder: TempDir,
}

struct Run(ChildProcess, PathBuf);

impl Shell {
    pub(crate) fn of(cluster: &Cluster, servers: &[usize]) -> Self {
        let url = |index: &usize| cluster.url(*index);
        let shell = Self {
            urls: servers.iter().map(url).collect::<Vec<_>>().join(","),
            folder: tempfile::tempdir().unwrap(),
        };
        shell.write("export.py", EXPORT);
        shell.write("jvm.py", THROUGH_THE_JVM);
        shell.write("client.py", CLIENT);
        shell
    }

    fn write(&self, name: &str, content: impl AsRef<[u8]>) {
        std::fs::write(self.folder.path().join(name), content).unwrap();
    }

    fn start(&self, line: &str) -> Run {
        let client = Path::new(env!("CARGO_MANIFEST_DIR")).join("../server/clients/python");
        let mut command = Command::new("/bin/sh");
        command
            .env_clear()
            .env("DOYEN_URL", &self.urls)
            .env("doyen", find_doyen());
        command
            .env("python", Need::Spark.python())
            .env("PYTHONPATH", client);
        command
            .current_dir(self.folder.path())
            .args(["-c", &format!("exec {line}")]);
        let output = tempfile::tempdir_in(self.folder.path()).unwrap().keep();
        Run(
            ChildProcess::start(command, &output, "run").unwrap(),
            output.join("run.out"),
        )
    }

    /// A script and a class. Returns the script's job.
    pub(crate) async fn exports_are_exact(
        &self,
        job_api: &JobApi,
        options: &str,
        rows: usize,
    ) -> String {
        let classes = job_api.compile("tests/jobs/Export.java").unwrap();
        self.write("export.jar", wheel::zip(&classes).unwrap());
        let mut job = String::new();
        for file in ["--class apps.Export export.jar", "export.py"] {
            let run = self.start(&format!("$doyen run {options} {file} {rows}"));
            let run = run.ends(0, &["logged\n"]).await;
            run.has_export(rows);
            assert_eq!(run.0.stderr().matches("\nat ").count(), rows / 10);
            job = run.job();
        }
        job
    }
}

impl Run {
    async fn ends(mut self, code: i32, errors: &[&str]) -> Self {
        let status = self.0.wait(SOON).await.unwrap();
        let said = self.0.stderr();
        assert_eq!(status.code(), Some(code), "{}", tail(&said, 40));
        for text in errors {
            assert!(said.contains(text), "no `{text}` in {}", tail(&said, 40));
        }
        self
    }

    async fn says(&self, text: &str) {
        let said = wait::until(text, SOON, async || {
            let said = self.0.stderr();
            let is_over = said.contains(text) || said.contains(" failed: ");
            is_over.then(|| said.clone()).ok_or_else(|| tail(&said, 40))
        });
        let said = said.await.unwrap();
        assert!(said.contains(text), "{}", tail(&said, 40));
    }

    fn job(&self) -> String {
        self.0.stderr().split_once("submitted job ").unwrap().1[..36].to_owned()
    }

    #[track_caller]
    fn has_export(&self, rows: usize) {
        let rows: String = (0..rows)
            .map(|row| format!("{row},{}\n", "x".repeat(93)))
            .collect();
        let expected: Vec<u8> = (0..=255).chain(rows.bytes()).chain(*b"end").collect();
        let found = std::fs::read(&self.1).unwrap();
        let same = found
            .iter()
            .zip(&expected)
            .take_while(|(a, b)| a == b)
            .count();
        let rest = String::from_utf8_lossy(&found[same..]);
        assert!(found == expected, "after {same} bytes: {rest:.300}");
    }
}

/// A small export by every way of reading it, in the running context `shared`.
pub(super) async fn streams_stay_apart(site: &SparkServers) {
    let shell = Shell::of(&site.cluster, &[0]);
    let job = shell
        .exports_are_exact(&site.job_api, "--context shared", 100)
        .await;
    for line in ["$doyen logs --stdout", "$python -B client.py"] {
        shell
            .start(&format!("{line} {job}"))
            .ends(0, &[])
            .await
            .has_export(100);
    }
    for line in [
        &format!("$doyen logs {job}"),
        "$doyen run --context shared export.py 100 2>&1",
    ] {
        let merged = std::fs::read(shell.start(line).ends(0, &[]).await.1).unwrap();
        let merged = String::from_utf8_lossy(&merged);
        assert!(
            merged.contains("at 90\n") && merged.contains("\n99,x"),
            "{merged}"
        );
    }
    let full = shell.start("$doyen run --context shared export.py 1 > /dev/full");
    full.ends(1, &["is incomplete: cannot write the output"])
        .await;
    assert_eq!(status(&site.api, &job, "stream=both").await, 400);
    a_failure_shows_its_trace_once(&shell).await;
}

async fn a_failure_shows_its_trace_once(shell: &Shell) {
    shell.write("fails.py", "raise ValueError('no orders')");
    let traces = |run: &Run| run.0.stderr().matches("Traceback").count();
    let run = shell.start("$doyen run --context shared fails.py");
    let run = run.ends(1, &[" failed: "]).await;
    assert_eq!(traces(&run), 1, "{}", run.0.stderr());
    for verb in ["wait", "wait --follow", "rerun --follow"] {
        let run = shell.start(&format!("$doyen {verb} {}", run.job()));
        let run = run.ends(3, &[" failed: ", "ValueError: no orders"]).await;
        assert_eq!(traces(&run), 1, "{verb}: {}", run.0.stderr());
    }
}

async fn status(api: &Api, job: &str, query: &str) -> u16 {
    api.get(format!("/jobs/{job}/log?{query}"))
        .await
        .unwrap()
        .status
}

async fn a_script_has_the_output_of_its_jvm(api: &Api, shell: &Shell) {
    let mut run = shell.start("$doyen run --context shared jvm.py");
    run.says("doyen: a warning\ndoyen: a warning\n").await;
    run.0.send(Fault::Terminate).unwrap();
    let run = run
        .ends(
            130,
            &[
                "from a worker",
                "ERROR script: through Log4j",
                "doyen: a note\n",
            ],
        )
        .await;
    let line = "-".repeat(43);
    let edge = "+--------+";
    let batch =
        format!("{line}\nBatch: 0\n{line}\n{edge}\n|   value|\n{edge}\n|streamed|\n{edge}\n");
    assert_eq!(run.0.stdout(), format!("before\n{batch}\nafter\n"));
    let job = run.job();
    let report = api.job(&job).await.unwrap();
    assert_eq!(report["application"]["warnings"], json!(["a warning"]));
    assert_eq!(report["application"]["stdoutBytes"], run.0.stdout().len());
    shell
        .start(&format!("$doyen jobs {job} >&2"))
        .ends(0, &["a warning"])
        .await;
    shell
        .start(&format!("$python -B client.py {job}"))
        .ends(0, &["['a warning']"])
        .await;
    let page = api.get(format!("/console/jobs/{job}")).await.unwrap();
    assert!(page.text().contains("<p>a warning</p>"));
}

async fn in_both_kinds_of_context(python: &Path) {
    let site = SparkServers::start(python, 1, "").await;
    let api = &site.api;
    let shell = Shell::of(&site.cluster, &[0]);
    create_spark_context(api, "shared", &[], SOON)
        .await
        .unwrap();
    streams_stay_apart(&site).await;
    a_script_has_the_output_of_its_jvm(api, &shell).await;
    // More than the driver's buffer and the log hold together: only a follower gets all.
    let job = shell
        .exports_are_exact(&site.job_api, "--context shared", 300_000)
        .await;
    for line in ["$doyen logs --stdout", "$python -B client.py"] {
        let late = shell.start(&format!("{line} {job}"));
        late.ends(1, &["is incomplete", "doyen.max-log-size"]).await;
    }
    assert_eq!(status(api, &job, "stream=stdout").await, 404);
    let job = shell.exports_are_exact(&site.job_api, "", 120_000).await;
    let warnings = api.job(&job).await.unwrap()["application"]["warnings"].to_string();
    assert!(warnings.contains("left left.txt in"), "{warnings}");
    site.stop(&["shared"]).await;
}

#[needs(Heavy, Spark)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn exact_in_both_context_kinds() {
    in_both_kinds_of_context(&Need::Spark.python()).await;
}

#[needs(Spark, Spark4)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn exact_on_spark_4() {
    in_both_kinds_of_context(&Need::Spark4.python()).await;
}

/// Standard output outlives a server, and a lost driver is reported.
#[needs(Heavy, Spark)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lost_server_and_lost_driver() {
    let mut site = SparkServers::start(&Need::Spark.python(), 3, "").await;
    let holder = site.cluster.holder().await.unwrap();
    let others = site.cluster.others(holder);
    let shell = Shell::of(&site.cluster, &[holder, others[0]]);
    let run = shell.start("$doyen run export.py 100 $PWD/gate");
    run.says("at 50\n").await;
    send(drivers(&site.cluster)[0], Fault::Kill).unwrap();
    run.ends(3, &["is incomplete: the driver ended"]).await;

    let run = shell.start("$doyen run export.py 120000 $PWD/gate");
    run.says("at 60000\n").await;
    site.cluster.kill(holder).await.unwrap();
    shell.write("gate", "");
    run.ends(0, &["at 119990\n"]).await.has_export(120_000);
    stop(site.cluster).await;
}

#[needs(Heavy, Spark)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn printing_fails_without_stored_logs() {
    JobApi::install(find_doyen(), &Need::Spark.python()).unwrap();
    let cluster = Fixture::servers(1)
        .python(Need::Spark.python())
        .settings("doyen.max-log-size = 0")
        .start()
        .await;
    let shell = Shell::of(&cluster, &[0]);
    shell
        .start("$doyen run export.py 1")
        .ends(1, &["doyen.max-log-size is 0"])
        .await;
    shell.write("quiet.py", "import sys\nprint('logged', file=sys.stderr)");
    shell.start("$doyen run quiet.py").ends(0, &[]).await;
    stop(cluster).await;
}

async fn stop(mut cluster: Fixture) {
    let gone = wait::until("the drivers end", SOON, async || {
        let left = drivers(&cluster);
        left.is_empty().then_some(()).ok_or(format!("{left:?}"))
    });
    gone.await.unwrap();
    assert!(cluster.stop_all().await.unwrap().is_empty());
}
