//! Results that are larger than the memory of those who handle them, and failures on their way.

use super::SqlServers;
use doyen_tests::cli::Background;
use doyen_tests::fixtures::{Fixture, stop_clean};
use doyen_tests::hosts::Host;
use doyen_tests::needs::Need;
use doyen_tests::procfs;
use doyen_tests::services::spark::Standalone;
use std::io::{BufRead, BufReader};
use std::process::Stdio;
use std::time::Duration;

const IDLE_TIMEOUT: Duration = Duration::from_secs(12);
/// More than the buffers of a connection hold. A second evaluation would give other rows.
const WIDE: &str = "select id, repeat(uuid(), 28) as text from range(0, 40000, 1, 3)";

#[needs(Heavy, Spark, Clients)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn ten_million_rows_small_heap() {
    let times = format!(
        "akka.http.server {{ request-timeout = 10s, idle-timeout = {}s }}",
        IDLE_TIMEOUT.as_secs()
    );
    let settings = [("spark.driver.maxResultSize", "16m")];
    let site = SqlServers::start(Need::Spark.python(), 1, &times, &settings).await;
    // One partition of 640 MB, since Spark takes 8 bytes for each value.
    let sql = "select id, 1Y, 2Y, 3Y, 4Y, 5Y, 6Y from range(0, 10000000, 1, 1)";
    let id = site.run(sql).await;
    let server = site.cluster.server(0).pid().unwrap();
    let before = procfs::resident_bytes(server).unwrap();

    let address = format!("{}/jobs/{id}/rows?format=csv", site.cluster.url(0));
    let mut stalled = reqwest::get(address).await.unwrap();
    let python = Need::Clients.python();
    site.user.install_client(&python).await;
    let mut script = site.user.script(&python, "doyen_client_rows.py");
    script.arg(&id);
    let read = Background::new(script).end();
    let (read, ()) = tokio::join!(read, tokio::time::sleep(IDLE_TIMEOUT * 2));
    assert_eq!(read.ok(), "reading\n10000000 rows in order");
    let growth = procfs::peak_bytes(server).unwrap().saturating_sub(before);
    assert!(growth < 32 << 20, "the server grew by {growth} bytes");
    while let Ok(chunk) = stalled.chunk().await {
        assert!(chunk.is_some(), "the server must give up a stalled reader");
    }
    site.stop().await;
}

#[needs(Heavy, Spark, Clients)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rows_outlive_server_and_backup() {
    let spark_python = Need::Spark.python();
    let folder = tempfile::tempdir().unwrap();
    let spark = Standalone::start(&spark_python, &Host::local(), folder.path()).await;
    let spark = spark.unwrap();
    let cluster_mode = format!(
        "spark {{ master = {:?}, submit.deployMode = cluster }}\n{}\
         doyen.cluster-mode.work-dir = {:?}\n\
         spark.context-settings {{ num-cpu-cores = 1, forked-jvm-init-timeout = 300s }}",
        spark.address(),
        spark.master.ports.settings(),
        folder.path()
    );
    let mut site = SqlServers::start(spark_python, 2, &cluster_mode, &[]).await;
    let id = site.run(WIDE).await;
    let path = format!("/jobs/{id}/rows?format=csv");
    let whole = site.api.get(&path).await.unwrap().text();
    assert_eq!(whole.lines().count(), 40_001);

    // Both clients read from server 1, and wait for their own readers while it is killed.
    let mut command = site.user.doyen("sql --format csv --job", &[&id]);
    let mut command = command.stdout(Stdio::piped()).spawn().unwrap();
    let mut lines = BufReader::new(command.stdout.take().unwrap()).lines();
    assert_eq!(lines.next().unwrap().unwrap(), "id,text");
    let python = Need::Clients.python();
    site.user.install_client(&python).await;
    let mut script = site.user.script(&python, "doyen_client_rows.py");
    script.args([&id, "gate"]);
    let script = Background::new(script);
    script.until_it_says("reading").await;
    site.cluster.kill(1).await.unwrap();
    site.user.write("gate", "");
    assert!(lines.map(Result::unwrap).eq(whole.lines().skip(1)));
    assert!(command.wait().unwrap().success());
    assert_eq!(script.end().await.ok(), "reading\n40000 rows in order");

    let mut copy = Fixture::servers(1).prepare();
    for (verb, cluster) in [("backup", &site.cluster), ("restore", &copy)] {
        let config = cluster.server(0).config.to_str().unwrap();
        let line = format!("{verb} site.backup --config");
        site.user.run_with(&line, &[config]).await.ok();
    }
    copy.start_server(0).unwrap();
    copy.wait_up(&[0]).await.unwrap();
    let restored = copy.api(0).get(&path).await.unwrap().text();
    assert!(restored == whole, "the restored rows differ");
    stop_clean(copy, &[]).await;
    site.stop().await;
}
