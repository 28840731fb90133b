//! A worker runs nothing that was altered between it and the staging port (rule M5).

use super::stub::Stub;
use super::support::{OnStandalone, PYTHON_COUNT, SOON, has, reports};
use doyen_tests::fixtures::example_wheel;
use doyen_tests::http::{Call, Client};
use doyen_tests::jvm::JobApi;
use doyen_tests::needs::Need;
use doyen_tests::program::find_doyen;
use doyen_tests::{ports, wait};
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};

/// Proxies through which a worker reaches the staging port.
struct Detour {
    /// In front of the master's REST port: it makes submissions name the other one.
    rest: Stub,
    staging: Stub,
    /// A byte is appended to files whose names start so. Programs and jars still run then.
    altered: Arc<Mutex<&'static [&'static str]>>,
}

async fn forward(server: SocketAddr, call: Call) -> (u16, Vec<u8>) {
    let reply = Client::new(server).call(call).await.unwrap();
    (reply.status, reply.body.into())
}

impl Detour {
    async fn start(site: &OnStandalone, port: u16) -> Self {
        let server = SocketAddr::from(([127, 0, 0, 1], port));
        let altered: Arc<Mutex<&'static [&'static str]>> = Arc::default();
        let names = Arc::clone(&altered);
        let staging = Stub::start(move |call| {
            let name = call.path.rsplit('/').next().unwrap();
            let alters = names.lock().unwrap().iter().any(|n| name.starts_with(n));
            async move {
                let (status, mut body) = forward(server, call).await;
                body.extend(alters.then_some(0));
                (status, body)
            }
        });
        let staging = staging.await;
        let master = site.spark.master.rest_address();
        let proxy = staging.address;
        let rest = Stub::start(move |mut call: Call| {
            let body = String::from_utf8_lossy(&call.body);
            call.body = body.replace(&server.to_string(), &proxy.to_string()).into();
            forward(master, call)
        });
        Self {
            rest: rest.await,
            staging,
            altered,
        }
    }

    /// Creates a context while these files are altered; returns the state that it reaches.
    async fn create(
        &self,
        site: &OnStandalone,
        name: &str,
        altered: &'static [&'static str],
    ) -> String {
        *self.altered.lock().unwrap() = altered;
        let api = site.api();
        let port = self.rest.address.port().to_string();
        let settings = [("spark.master.rest.port", port.as_str())];
        api.create_context(name, &settings).await.unwrap();
        let reached = api.wait_context(name, &["RUNNING", "ERROR"], SOON);
        reached.await.unwrap();
        api.context_state(name).await.unwrap()
    }
}

/// With the job API, whose libraries a worker fetches.
async fn site(extra: &str) -> (OnStandalone, Detour) {
    let python = Need::Spark.python();
    JobApi::install(find_doyen(), &python).unwrap();
    let port = ports::free(1).unwrap()[0];
    let extra = format!("doyen.cluster-mode.staging-port = {port}\n{extra}\n");
    let site = OnStandalone::start(&python, 1, &extra).await;
    let detour = Detour::start(&site, port).await;
    (site, detour)
}

#[needs(Heavy, Spark)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn altered_file_fails_the_launch() {
    let (site, detour) = site("").await;
    for (name, altered, words) in [
        ("program", &["doyen?"], "the program has another SHA-256"),
        ("library", &["scalactic"], ".jar has another SHA-256"),
        ("package", &["package"], "configuration is damaged"),
    ] {
        assert_eq!(detour.create(&site, name, altered).await, "ERROR", "{name}");
        has(&reports(&site.api(), name, "state", "ERROR").await, words);
    }
    site.no_driver_is_left().await;
    site.stop().await;
}

#[needs(Heavy, Spark)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn shared_directory_bypasses_the_port() {
    let folder = tempfile::tempdir().unwrap();
    let extra = format!("doyen.cluster-mode.jar-dir = {:?}", folder.path());
    let (site, detour) = site(&extra).await;
    assert_eq!(detour.create(&site, "shared", &[]).await, "RUNNING");
    let calls = detour.staging.calls().concat();
    assert!(calls.contains("/doyen?") && !calls.contains("/doyen-"));
    let tidied = wait::until("only the host jar stays", SOON, async || {
        let files = folder.path().read_dir().unwrap().count();
        (files == 1).then_some(()).ok_or(files.to_string())
    });
    tidied.await.unwrap();
    let wheel = example_wheel().unwrap();
    site.api().upload_wheel("wheel", wheel).await.unwrap();
    site.counts_words("shared", "wheel", PYTHON_COUNT).await;
    site.delete("shared").await;
    site.no_driver_is_left().await;
    site.stop().await;
}
