//! Servers that cannot start say why, with the remedy, and exit 2 (usage) or 1; peers that are none
//! of ours are refused.

use doyen_tests::cli::{Background, Outcome, Run};
use doyen_tests::fixtures::{CONTEXT, Fixture, SOON, cluster, prepare_process_context, stop_clean};
use doyen_tests::{cli, leftovers, wait};
use rustix::thread::{CapabilitySet, remove_capability_from_bounding_set};
use serde_json::{Value, json};
use std::fs;
use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

/// Starts a server with this configuration file, and waits for its end.
async fn start(folder: &Path, config: &str) -> Outcome {
    let file = folder.join("server.conf");
    fs::write(&file, config).unwrap();
    let server = Background::new(cli::doyen("server --config").arg(&file));
    let end = server.end_within(SOON).await;
    leftovers::sweep(folder, SOON);
    end
}

/// A configuration with these lines and a data directory in the folder.
fn config(folder: &Path, lines: &str) -> String {
    format!("doyen.data-dir = \"{}/data\"\n{lines}\n", folder.display())
}

#[tokio::test]
async fn bad_configuration_exits_2() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path();
    for (lines, parts) in [
        (
            "spark.jobserver.port = many",
            &["server.conf", "spark.jobserver.port", "many"][..],
        ),
        (
            "spark.jobserver.ha.masters = [\"nonsense\"]",
            &["ha.masters", "nonsense"],
        ),
        (
            "spark.jobserver.ha.masters = [\"127.0.0.1:2552\", \"127.0.0.1:2552\"]",
            &["ha.masters", "127.0.0.1:2552"],
        ),
        (
            "spark.jobserver.ha.masters = [\"10.0.0.11:2552\", \"10.0.0.12:2552\"]\n\
             akka.remote.netty.tcp { hostname = \"10.0.0.11\", port = 2552 }",
            &["ha.masters", "doyen.store"],
        ),
        ("custom-downing.stable-after = 3s", &["stable-after"]),
        ("spark.jobserver { port = 8090", &["server.conf"]),
        (
            "spark { } }\nakka { }",
            &["server.conf:2:11", "closes nothing"],
        ),
        (
            "shiro.authentication = on",
            &["server.conf:2:24", "shiro.authentication"],
        ),
    ] {
        let end = start(path, &config(path, lines)).await;
        end.assert(2, parts);
    }
}

#[tokio::test]
async fn config_check_agrees() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("a.conf");
    fs::write(&file, config(folder.path(), "spark.jobserver.port = many")).unwrap();
    let check = || cli::doyen("config check --config").arg(&file).run();
    check().assert(2, &["spark.jobserver.port"]);
    fs::write(
        &file,
        config(
            folder.path(),
            "spark.jobserver.port = 8123\nsome.unknown = 1",
        ),
    )
    .unwrap();
    check().assert(0, &["8123", "some.unknown"]);
}

#[tokio::test]
async fn used_port_is_named() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path();
    let taken = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = taken.local_addr().unwrap().port().to_string();
    let free = doyen_tests::ports::free(1).unwrap()[0];
    for (key, lines) in [
        (
            "spark.jobserver.port",
            format!("spark.jobserver.port = {port}\nakka.remote.netty.tcp.port = {free}"),
        ),
        (
            "akka.remote.netty.tcp.port",
            format!("spark.jobserver.port = {free}\nakka.remote.netty.tcp.port = {port}"),
        ),
    ] {
        let end = start(path, &config(path, &lines)).await;
        end.assert(1, &[&port, key]);
    }
}

#[tokio::test]
async fn unusable_data_directory_is_named() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path();
    let ports = doyen_tests::ports::free(2).unwrap();
    let lines = format!(
        "spark.jobserver.port = {}\nakka.remote.netty.tcp.port = {}",
        ports[0], ports[1]
    );
    // A file in place of the directory stops root too, unlike permissions.
    fs::write(path.join("data"), "in the way").unwrap();
    let end = start(path, &config(path, &lines)).await;
    end.assert(1, &[&format!("{}/data", path.display())]);
    fs::remove_file(path.join("data")).unwrap();
    fs::create_dir(path.join("data")).unwrap();
    fs::set_permissions(path.join("data"), fs::Permissions::from_mode(0o500)).unwrap();
    // Permissions then apply to the programs that this thread starts, also as root.
    let _ = remove_capability_from_bounding_set(CapabilitySet::DAC_OVERRIDE);
    let end = start(path, &config(path, &lines)).await;
    end.assert(1, &[&format!("{}/data", path.display())]);
}

#[tokio::test]
async fn world_writable_cache_is_refused() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path();
    let cache = folder.path().join("cache");
    fs::create_dir(&cache).unwrap();
    fs::set_permissions(&cache, fs::Permissions::from_mode(0o777)).unwrap();
    let ports = doyen_tests::ports::free(2).unwrap();
    let lines = format!(
        "spark.jobserver {{ port = {}, daorootdir = \"{}\" }}\nakka.remote.netty.tcp.port = {}",
        ports[0],
        cache.display(),
        ports[1]
    );
    let end = start(path, &config(path, &lines)).await;
    end.assert(2, &["spark.jobserver.daorootdir", "everybody"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn garbage_on_the_cluster_port() {
    let mut cluster = cluster(2).await;
    prepare_process_context(&cluster.api(0)).await.unwrap();
    let port = cluster.server(0).member;
    let noise: Vec<u8> = (0..200_000_u32)
        .map(|n| (n.wrapping_mul(2_654_435_761) >> 24) as u8)
        .collect();
    for garbage in [
        b"GET / HTTP/1.1\r\nhost: x\r\n\r\n".as_slice(),
        &[0; 64],
        &[0xff; 64],
        b"\xff\xff\xff\x7f", // a frame of 2 GiB
        b"",
        &noise,
    ] {
        let mut stream = TcpStream::connect(("127.0.0.1", port)).unwrap();
        stream.set_read_timeout(Some(SOON)).unwrap();
        // It may hang up while we still write.
        let _ = stream.write_all(garbage);
        let _ = stream.shutdown(std::net::Shutdown::Write);
        let mut answer = Vec::new();
        let _ = stream.take(100_000).read_to_end(&mut answer);
        assert!(answer.len() < 100_000, "garbage is not answered at length");
    }
    assert_eq!(cluster.ended(&[0, 1]), []);
    cluster.wait_up(&[0, 1]).await.unwrap();
    let result = cluster
        .api(1)
        .run_job(CONTEXT, "quick", "quick", &Value::Null)
        .await
        .unwrap();
    assert_eq!(result, json!({"ok": true}));
    stop_clean(cluster, &[CONTEXT]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn peer_of_another_store_refused() {
    let ours = cluster(1).await;
    // A server of another data directory that has ours in its seed list.
    let settings = format!(
        "spark.jobserver.ha.masters += \"{}\"\n",
        ours.server(0).address()
    );
    let mut other = Fixture::servers(1).settings(settings).prepare();
    other.start_server(0).unwrap();
    let logged = wait::until("the refusal is logged", SOON, async || {
        let log = other
            .server_mut(0)
            .process()
            .map_err(|error| format!("{error:#}"))?
            .stderr();
        let ours_log = ours.logs(200);
        let has_refusal = |text: &str| text.contains("has the store");
        if has_refusal(&log) || has_refusal(&ours_log) {
            Ok(())
        } else {
            Err("not logged".to_owned())
        }
    })
    .await;
    logged.unwrap();
    let state = ours.state(0).await.unwrap();
    assert_eq!(state.members.len(), 1, "{state:?}");
    ours.api(0).create_process_context(CONTEXT).await.unwrap();
    drop(other);
    stop_clean(ours, &[CONTEXT]).await;
}

/// A full disk: what it would log is lost, and nothing else.
#[tokio::test]
async fn unwritable_log_is_harmless() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path();
    let file = path.join("server.conf");
    // The first line causes a warning, and the second stops the start.
    let lines = "foo.bar = 1\nspark.jobserver.bind-address = 203.0.113.1";
    fs::write(&file, config(path, lines)).unwrap();
    let full = fs::File::options().write(true).open("/dev/full").unwrap();
    let mut command = cli::doyen("server --config");
    command.arg(&file).stderr(full);
    let ended = tokio::task::spawn_blocking(move || command.status());
    let status = tokio::time::timeout(SOON, ended).await.unwrap().unwrap();
    assert_eq!(status.unwrap().code(), Some(1));
    leftovers::sweep(path, SOON);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn served_as_soon_as_healthy() {
    let mut cluster = Fixture::servers(1).prepare();
    cluster.start_server(0).unwrap();
    let api = cluster.api(0);
    wait::until("/healthz answers", SOON, async || {
        api.get("/healthz")
            .await
            .map_err(|error| format!("{error:#}"))
    })
    .await
    .unwrap();
    api.create_process_context(CONTEXT).await.unwrap();
    stop_clean(cluster, &[CONTEXT]).await;
}
