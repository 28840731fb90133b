//! How a driver on a worker reaches binaries in S3: with its own role or files, and by a proxy.

use super::stub::Stub;
use super::support::{OnStandalone, PYTHON_COUNT, has, options, reports};
use doyen_tests::fixtures::example_wheel;
use doyen_tests::hosts::Host;
use doyen_tests::leftovers;
use doyen_tests::needs::Need;
use doyen_tests::services::minio::{BUCKET, KEY_ID, Minio, SECRET};
use doyen_tests::services::proxy::{Proxy, Way};
use doyen_tests::services::spark::Standalone;
use serde_json::json;
use std::fs;
use std::path::Path;

type Variables = Vec<(String, String)>;

async fn site(
    python: &Path,
    extra: &str,
    of_server: Variables,
    of_worker: &Variables,
) -> OnStandalone {
    let folder = tempfile::tempdir().unwrap();
    let host = Host::local();
    let spark = Standalone::start_with(python, &host, folder.path(), of_worker).await;
    let spark = spark.unwrap();
    let builder = options(
        python,
        1,
        spark.address(),
        spark.master.ports,
        folder.path(),
    )
    .settings(extra)
    .envs(of_server);
    let site = OnStandalone {
        cluster: builder.start().await,
        spark,
        folder,
        server: 0,
    };
    let wheel = example_wheel().unwrap();
    site.api().upload_wheel("wheel", wheel).await.unwrap();
    site
}

/// The stub is also the metadata service, so a driver without a role asks nobody else.
#[needs(Heavy, Spark, Minio)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn driver_uses_its_workers_role() {
    let python = Need::Spark.python();
    let minio = Minio::start().await.unwrap();
    let folder = tempfile::tempdir().unwrap();
    let agent = Stub::start(|_| async {
        let keys = json!({"AccessKeyId": KEY_ID, "SecretAccessKey": SECRET, "Token": "",
            "Expiration": "2200-01-01T00:00:00Z"});
        (200, keys.to_string().into_bytes())
    });
    let agent = agent.await;
    let role = |name: &str| -> Variables {
        let file = folder.path().join(name);
        fs::write(&file, format!("token-of-{name}")).unwrap();
        let url = format!("http://{}/{name}", agent.address);
        let file = file.display();
        let variables = [
            ("AWS_CONTAINER_CREDENTIALS_FULL_URI", url),
            ("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE", file.to_string()),
            // Those of the machine that runs this test would come first.
            ("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI", String::new()),
            ("AWS_WEB_IDENTITY_TOKEN_FILE", String::new()),
        ];
        variables.map(|(name, value)| (name.into(), value)).into()
    };
    let extra = format!(
        "doyen.s3 {{ url = \"s3://{BUCKET}\", endpoint = \"http://{}\", credentials = role\n\
         metadata-endpoint = \"http://{}\" }}\n",
        minio.address, agent.address
    );
    let site = site(&python, &extra, role("server"), &role("worker")).await;
    site.create("role", &[]).await;
    site.counts_words("role", "wheel", PYTHON_COUNT).await;
    let mut calls = agent.calls();
    calls.sort();
    calls.dedup();
    assert_eq!(
        calls,
        ["/server token-of-server", "/worker token-of-worker"]
    );
    site.delete("role").await;
    site.stop().await;
}

#[needs(Heavy, Spark, Minio)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn workers_keys_and_servers_proxy() {
    let python = Need::Spark.python();
    let minio = Minio::start().await.unwrap();
    let folder = tempfile::tempdir().unwrap();
    // MinIO accepts requests that are meant for a proxy.
    let closed = Proxy::start(minio.address).await.unwrap();
    closed.set(Way::Cut);
    let own = folder.path().join("keys");
    let extra = format!(
        "doyen.s3 {{ url = \"s3://{BUCKET}\", endpoint = \"http://{}\", credentials-file = {:?} }}\n\
         doyen.cluster-mode.worker-files.doyen.s3.credentials-file = {own:?}\n",
        closed.address(),
        minio.credentials_file(),
    );
    let proxy = format!("http://anna:hunter2@{}", minio.address);
    let variables = vec![
        ("HTTP_PROXY".into(), proxy),
        ("NO_PROXY".into(), String::new()),
    ];
    let site = site(&python, &extra, variables, &Vec::new()).await;
    let api = site.api();
    api.create_context("missing", &[]).await.unwrap();
    let failed = reports(&api, "missing", "state", "ERROR").await;
    has(&failed, "the worker's doyen.s3.credentials-file");

    let keys = fs::read_to_string(minio.credentials_file()).unwrap();
    fs::write(&own, keys.replace(SECRET, "expired")).unwrap();
    site.create("keys", &[]).await;
    let input = json!({"input": {"strings": ["a"]}});
    let failed = api.run_job("keys", "wheel", PYTHON_COUNT, &input).await;
    let failed = failed.unwrap_err().to_string();
    assert!(failed.contains("SignatureDoesNotMatch"), "{failed}");
    fs::write(&own, keys).unwrap();
    site.counts_words("keys", "wheel", PYTHON_COUNT).await;

    let processes = site.processes();
    for pid in [processes.jvm, processes.sidecar, processes.driver] {
        let environment = fs::read(format!("/proc/{pid}/environ")).unwrap();
        assert!(!String::from_utf8_lossy(&environment).contains("hunter2"));
    }
    for process in leftovers::of_folder(site.folder.path()) {
        assert!(!process.command.contains("hunter2"), "{process}");
    }
    site.delete("keys").await;
    site.stop().await;
}
