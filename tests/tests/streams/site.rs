//! A real server with real drivers and keepers, whose users' processes are `mock.py`.

use crate::cluster_mode::stub::Stub;
use crate::connect::mock::{Service, with_submit};
use crate::connect::start_servers;
use crate::driver_access::THROUGH_SERVERS;
use doyen_tests::api::Api;
use doyen_tests::fixtures::{Fixture, SOON, create_spark_context, stop_clean};
use doyen_tests::http::Call;
use doyen_tests::program::find_doyen;
use doyen_tests::running::{ChildProcess, Fault, run, send};
use doyen_tests::{leftovers, ports, wheel};
use serde_json::{Value, json};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::{Arc, Mutex, mpsc};
use std::time::Duration;
use std::{fs, thread};
use tempfile::TempDir;

pub(super) const SPARK: &str = "spark";
pub(super) const PROGRAMS: &str = "programs";

/// How bytes get from a driver to its server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Route {
    Direct,
    /// Drivers reach the stores through the server, and the shared context is in cluster mode.
    Relayed,
}

pub(super) struct MockedSpark {
    pub(super) cluster: Fixture,
    pub(super) api: Api,
    pub(super) http: reqwest::Client,
    pub(super) gateway: SocketAddr,
    pub(super) folder: TempDir,
    /// An empty archive.
    pub(super) jar: Vec<u8>,
    _master: Stub,
}

/// Pauses the drivers and keepers at random, until it is dropped.
pub(super) struct Pauses(Option<(mpsc::Sender<()>, thread::JoinHandle<()>)>);

impl MockedSpark {
    pub(super) async fn start(route: Route) -> Self {
        let folder = tempfile::tempdir().unwrap();
        // `python3` may be a slow wrapper.
        let python = run(Command::new("python3").args(["-c", "import sys; print(sys.executable)"]));
        let mock = format!(
            "#!{} -S\n{}",
            python.unwrap().trim(),
            include_str!("mock.py")
        );
        let mut builder = with_submit(folder.path(), 1, &mock);
        fs::create_dir(folder.path().join("python")).unwrap();
        let program = folder.path().join("bin/spark-submit");
        builder = builder.settings(format!(
            "doyen.spark-ui.port = {}\nspark.jobserver.max-jobs-per-context = 32\n\
             doyen.cluster-mode.work-dir = {:?}\n",
            ports::free(1).unwrap()[0],
            folder.path()
        ));
        if route == Route::Relayed {
            builder = builder.settings(THROUGH_SERVERS);
        }
        let (cluster, gateways) = start_servers(builder).await;
        let api = cluster.api(0);
        let master = start_master(program.clone()).await;
        let (_, echo_port) = Service::start().await;
        let python = program.display().to_string();
        let port = master.address.port().to_string();
        let url = format!("spark://{}", master.address);
        let mut settings = vec![("python.executable", &*python), ("echo", &echo_port)];
        if route == Route::Relayed {
            settings.extend([
                ("spark.master", &*url),
                ("spark.master.ui.port", &port),
                ("spark.submit.deployMode", "cluster"),
            ]);
        }
        create_spark_context(&api, SPARK, &settings, SOON)
            .await
            .unwrap();
        api.create_process_context(PROGRAMS).await.unwrap();
        let jar = wheel::zip(&[("empty".to_owned(), Vec::new())]).unwrap();
        api.upload_jar("jar", jar.clone()).await.unwrap();
        api.upload_executable("executable", mock).await.unwrap();
        let script = api.upload("script", "text/x-python", "pass").await;
        script.unwrap().expect(&[201]).unwrap();
        Self {
            cluster,
            api,
            http: reqwest::Client::builder().no_proxy().build().unwrap(),
            gateway: gateways[0],
            folder,
            jar,
            _master: master,
        }
    }

    pub(super) fn pause_readers(&self, seed: u64) -> Pauses {
        let folders = [self.cluster.path(), self.folder.path()];
        let found =
            folders.map(|it| ["driver", "keeper"].map(|verb| leftovers::with_verb(it, verb)));
        let readers: Vec<u32> = found.iter().flatten().flatten().map(|it| it.pid).collect();
        assert!(readers.len() >= 4, "{found:?}");
        let (stop, stopped) = mpsc::channel();
        let mut rng = fastrand::Rng::with_seed(seed);
        let pauses = thread::spawn(move || {
            let interval = Duration::from_millis(100);
            while stopped.recv_timeout(interval) == Err(mpsc::RecvTimeoutError::Timeout) {
                let reader = readers[rng.usize(..readers.len())];
                send(reader, Fault::Stop).unwrap();
                thread::sleep(Duration::from_millis(rng.u64(1..50)));
                send(reader, Fault::Continue).unwrap();
            }
        });
        Pauses(Some((stop, pauses)))
    }

    pub(super) async fn stop(self) {
        let ended = doyen_tests::wait::until("the runs' contexts end", SOON, async || {
            let live = self.api.get("/contexts").await?.json();
            anyhow::ensure!(live.as_array().map(Vec::len) == Some(2), "{live}");
            Ok(())
        });
        ended.await.unwrap();
        stop_clean(self.cluster, &[SPARK, PROGRAMS]).await;
    }
}

impl Drop for Pauses {
    fn drop(&mut self) {
        if let Some((stop, pauses)) = self.0.take() {
            drop(stop);
            let outcome = pauses.join();
            assert!(outcome.is_ok() || thread::panicking(), "a reader has died");
        }
    }
}

/// A standalone master with room for one driver.
async fn start_master(program: PathBuf) -> Stub {
    let driver = Arc::new(Mutex::new(None));
    Stub::start(move |call: Call| {
        let answer = answer_as_master(&call, &program, &mut driver.lock().unwrap());
        async move { (200, answer.to_string().into_bytes()) }
    })
    .await
}

fn answer_as_master(
    call: &Call,
    program: &Path,
    driver: &mut Option<(Value, ChildProcess)>,
) -> Value {
    if call.path.ends_with("/create") {
        let request: Value = serde_json::from_slice(&call.body).unwrap();
        let folder = program.parent().unwrap();
        let mut jvm = Command::new(program);
        jvm.arg("worker").arg(find_doyen());
        jvm.arg(request["appArgs"][0].as_str().unwrap());
        jvm.arg(folder.join("fetched"));
        for (name, value) in request["environmentVariables"].as_object().unwrap() {
            jvm.env(name, value.as_str().unwrap());
        }
        let jvm = ChildProcess::start(jvm, folder, "worker").unwrap();
        *driver = Some((request["mainClass"].clone(), jvm));
    }
    let drivers = driver.iter_mut().map(|(class, jvm)| {
        let state = jvm.ended().unwrap().map_or("RUNNING", |_| "FINISHED");
        json!({"id": "driver-0", "mainclass": class, "state": state})
    });
    let drivers: Vec<Value> = drivers.collect();
    json!({"status": "ALIVE", "activedrivers": drivers, "success": true, "action": "KillSubmissionResponse"})
}
