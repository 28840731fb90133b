//! A supervised stream writes each row once, whatever fails.

use super::SparkServers;
use super::command::{User, end};
use doyen_tests::applications::SOON;
use doyen_tests::fixtures::create_spark_context;
use doyen_tests::needs::Need;
use doyen_tests::running::{ChildProcess, Fault, send};
use doyen_tests::wait;
use std::path::Path;
use std::time::Duration;

/// Copies lines, each with the label of its configuration. The line `b` fails once, and after `e` it
/// prints what the sink has, and exits.
const STREAM: &str = "import os, sys
from pyspark.sql import SparkSession, functions as F
root, label = sys.argv[1], open('stream.conf').read()
spark = SparkSession.builder.getOrCreate()
jvm = spark._jvm.java.io.File('/proc/self').getCanonicalFile().getName()
with open(root + '/jvm', 'w') as file: file.write(jvm)
print('begins with', label)
@F.udf
def labelled(line):
    if line == 'b' and not os.path.exists(root + '/failed'):
        open(root + '/failed', 'w').close()
        raise ValueError('a bad moment')
    return line + '-' + label
query = spark.readStream.text(root + '/in').select(labelled('value')).writeStream.format('text') \\
    .trigger(processingTime='1 second').start(root + '/out', checkpointLocation=root + '/checkpoint')
while not os.path.exists(root + '/checkpoint/commits/4'):
    if query.awaitTermination(1): print('the wait returned')
query.stop()
print('rows', *sorted(row.value for row in spark.read.text(root + '/out').collect()), 'only')
";

/// Adds a line, and waits for the commit of its batch.
async fn feed(root: &Path, batch: usize, run: &ChildProcess) {
    let line = ["a", "b", "c", "d", "e"][batch];
    std::fs::write(root.join(line), line).unwrap();
    std::fs::rename(root.join(line), root.join("in").join(line)).unwrap();
    let committed = wait::until(line, SOON, async || {
        tokio::time::sleep(Duration::from_millis(200)).await;
        let commit = root.join(format!("checkpoint/commits/{batch}"));
        commit
            .exists()
            .then_some(())
            .ok_or_else(|| run.stdout() + &run.stderr())
    });
    committed.await.unwrap();
}

async fn each_row_is_written_once(contexts: &[&str]) {
    let mut site = SparkServers::start(&Need::Spark.python(), 3, "spark.log.level = WARN").await;
    let holder = site.cluster.holder().await.unwrap();
    let order = [vec![holder], site.cluster.others(holder)].concat();
    site.api = site.cluster.api(order[1]);
    let user = User::of(&site.cluster, &order);
    let folder = tempfile::tempdir().unwrap();
    let root = folder.path();
    std::fs::create_dir(root.join("in")).unwrap();
    let mut line = vec!["--supervise", "--files", "stream.conf"];
    for name in contexts {
        let policy = [("doyen.restart.policy", "on-failure")];
        create_spark_context(&site.api, name, &policy, SOON)
            .await
            .unwrap();
        line.extend(["--context", name]);
    }
    line.extend(["stream.py", root.to_str().unwrap()]);
    user.write("stream.py", STREAM);
    user.write("stream.conf", "old");

    let mut run = user.start(&line);
    feed(root, 0, &run).await;
    feed(root, 1, &run).await;
    let jvm = std::fs::read_to_string(root.join("jvm")).unwrap();
    send(jvm.parse().unwrap(), Fault::Kill).unwrap();
    feed(root, 2, &run).await;
    site.cluster.kill(holder).await.unwrap();
    feed(root, 3, &run).await;
    run.send(Fault::Terminate).unwrap();
    let (code, output) = end(run).await;
    assert!(
        code == 130 && !output.contains("the wait returned\n"),
        "{output}"
    );
    assert_eq!(output.matches("begins with old").count(), 3, "{output}");
    let jobs = site.api.get("/jobs").await.unwrap().json();
    assert!(jobs[0]["status"] == "KILLED" && jobs[1].is_null(), "{jobs}");
    assert!(jobs[0]["attempt"].as_u64() >= Some(3), "{jobs}");

    user.write("stream.conf", "new");
    let run = user.start(&line);
    feed(root, 4, &run).await;
    let (code, output) = end(run).await;
    let rows = "rows a-old b-old c-old d-old e-new only";
    assert!(code == 0 && output.contains(rows), "{output}");
    site.cluster.start_server(holder).unwrap();
    site.cluster.wait_up(&[0, 1, 2]).await.unwrap();
    site.stop(contexts).await;
}

#[needs(Heavy, Spark)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn exactly_once_in_own_context() {
    each_row_is_written_once(&[]).await;
}

#[needs(Heavy, Spark)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn exactly_once_in_shared_context() {
    each_row_is_written_once(&["shared"]).await;
}
