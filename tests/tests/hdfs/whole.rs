//! Whole servers whose binaries lie in HDFS.

use super::support;
use doyen_tests::api::Api;
use doyen_tests::fixtures::{
    Builder, CONTEXT, Fixture, SOON, executable, prepare_process_context, stop_clean,
};
use doyen_tests::services::hdfs::{Hdfs, Node};
use doyen_tests::wait;
use serde_json::json;
use std::time::{Duration, Instant};

/// While there is no NameNode a server holds an upload for about 20 s: one that is refused before this
/// was not held.
const HELD: Duration = Duration::from_secs(15);

#[needs(Java)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn servers_share_binaries_and_wait() {
    let mut hdfs = support::servers(1, false).await;
    let builder = Fixture::servers(2).hdfs(&hdfs);
    let (builder, _files) = name_it_by_a_variable(&hdfs, builder);
    let mut cluster = builder.start().await;
    prepare_process_context(&cluster.api(0)).await.unwrap();
    // Too large for a record: it lies with the binaries, too.
    let large = json!({"text": "x".repeat(200_000)});
    let first = cluster.api(0);
    let second = cluster.api(1);
    let job = second.start_job(CONTEXT, "quick", "quick", &large).await;
    let job = job.unwrap();
    let report = first.wait_job(&job, "FINISHED", SOON).await.unwrap();
    assert_eq!(report["result"], json!({"ok": true}));
    let config = first.get(format!("/jobs/{job}/config")).await;
    assert_eq!(config.unwrap().json()["text"], large["text"]);
    assert!(!cluster.data_dir().join("binaries").exists());
    let deleted = doyen_tests::http::Call::delete("/binaries/brute");
    cluster
        .api(0)
        .call(deleted)
        .await
        .unwrap()
        .expect(&[200])
        .unwrap();
    let gone = cluster.api(1).get("/binaries/brute").await.unwrap();
    gone.expect(&[404]).unwrap();

    // Without HDFS a server that starts says what is missing; one that runs holds uploads.
    hdfs.kill(Node::Name(0)).unwrap();
    cluster.kill(1).await.unwrap();
    cluster.start_server(1).unwrap();
    let waiting = cluster.api(0);
    let starting = cluster.api(1);
    let upload = upload_late(&waiting);
    let meanwhile = async {
        wait::until("the server to say what is missing", SOON, async || {
            let error = starting.ready().await.err();
            let said = error.map(|error| error.to_string()).unwrap_or_default();
            let is_named = said.contains("binaries are out of reach") && said.contains(&hdfs.url());
            if is_named { Ok(()) } else { Err(said) }
        })
        .await
        .unwrap();
        waiting.ready().await.unwrap();
        hdfs.restart(Node::Name(0)).unwrap();
    };
    tokio::join!(upload, meanwhile);
    hdfs.wait_ready().await.unwrap();
    cluster.wait_up(&[0, 1]).await.unwrap();
    wait::until("the server to be ready", SOON, async || {
        starting.ready().await
    })
    .await
    .unwrap();
    let result = starting.run_job(CONTEXT, "late", "late", &json!({})).await;
    assert_eq!(result.unwrap(), json!({"ok": true}));
    stop_clean(cluster, &[CONTEXT]).await;
}

/// Gives the servers their own copy of Hadoop's files, in which a variable of the environment names
/// HDFS. Drivers then find it only if their server passes that variable on.
fn name_it_by_a_variable(hdfs: &Hdfs, builder: Builder) -> (Builder, tempfile::TempDir) {
    let included = hdfs.config_dir().join("site.xml");
    let text = std::fs::read_to_string(&included).unwrap();
    let own = tempfile::tempdir().unwrap();
    std::fs::write(
        own.path().join("site.xml"),
        text.replace(&hdfs.url(), "${env.SITE_FS}"),
    )
    .unwrap();
    for name in ["core-site.xml", "hdfs-site.xml"] {
        std::fs::copy(hdfs.config_dir().join(name), own.path().join(name)).unwrap();
    }
    let builder = builder
        .env("SITE_FS", hdfs.url())
        .env("HADOOP_CONF_DIR", own.path());
    (builder, own)
}

/// Uploads `late`, and retries once if HDFS was unavailable for longer than the server holds an
/// upload.
async fn upload_late(api: &Api) {
    let uploaded = wait::until("the upload to be taken", SOON, async || {
        let begun = Instant::now();
        let program = executable("quick_job").unwrap();
        let uploaded = api.upload_executable("late", program).await;
        let uploaded = uploaded.map_err(|error| format!("{error:#}"));
        let was_held = begun.elapsed() > HELD;
        assert!(uploaded.is_ok() || was_held, "not held: {uploaded:?}");
        uploaded
    });
    uploaded.await.unwrap();
}

#[needs(Heavy, Java)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn encryption_zone_is_not_ready() {
    let mut hdfs = support::servers(1, false).await;
    hdfs.create_zone("/jobserver").await.unwrap();
    let mut cluster = Fixture::servers(1).hdfs(&hdfs).prepare();
    cluster.start_server(0).unwrap();
    let named = wait::until("/readyz names the zone", SOON, async || {
        let error = cluster.api(0).ready().await.err();
        let reason = error.map(|error| error.to_string()).unwrap_or_default();
        reason
            .contains("encryption zone")
            .then_some(())
            .ok_or(reason)
    });
    named.await.unwrap();
    assert_eq!(cluster.stop_all().await.unwrap(), []);
}
