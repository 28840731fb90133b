//! Both stores through a server, from the handshake of the cluster port on. The silent client and the
//! others act as the drivers of different contexts.

use super::gate::{Cut, Gate, Part};
use super::harness::{Role, Site, check};
use super::operations::{LARGE_BYTES, ObjectOperation, Objects, RecordOperation, Records};
use super::protocol::Protocol;
use crate::driver_access::THROUGH_SERVERS;
use crate::driver_access::credential::record;
use doyen::store::embedded::EmbeddedStore;
use doyen_core::config::Times;
use doyen_core::identity::{Address, JobId};
use doyen_core::jobs::relay::{AttemptId, Route};
use doyen_core::records::cluster::ClusterRecord;
use doyen_core::records::context::{NameRecord, OwnerRecord};
use doyen_core::records::job::JobRecord;
use doyen_core::records::layout::{Layout, cluster_key};
use doyen_core::records::orphans::settings_object;
use doyen_relay::driver::{RelayedBinaries, RelayedStore};
use doyen_runtime::transport::attempts::{AttemptCredential, StoreDialler, attempt_secret};
use doyen_runtime::transport::{Encryption, Stream};
use doyen_tests::cluster::Cluster;
use doyen_tests::fixtures::{SOON, cluster_with, stop_clean};
use serde_json::{Value, json};
use std::cell::Cell;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpStream;

/// A server accepts 32 connections of one driver, and each client keeps one for records. If 32 clients
/// acted as one driver at once, as behind a slow disk, none could open another for its object.
const OTHER_DRIVERS: usize = 8;

/// A context with a running job.
struct Driver {
    server: SocketAddr,
    cluster: ClusterRecord,
    attempt: AttemptId,
    binary: String,
}

struct Drivers {
    silent: Driver,
    others: Vec<Driver>,
    /// How many other clients were opened.
    opened: Cell<usize>,
}

struct ForRecords<'a>(&'a Drivers);

struct ForObjects<'a>(&'a Drivers);

/// A server must be dialled by its own address, so the gate takes the place of TLS.
struct Detour(SocketAddr);

#[async_trait::async_trait]
impl Encryption for Detour {
    fn is_required(&self) -> bool {
        true
    }

    async fn connect(&self, _: &str, _: Box<dyn Stream>) -> io::Result<Box<dyn Stream>> {
        Ok(Box::new(TcpStream::connect(self.0).await?))
    }

    async fn accept(&self, _: Box<dyn Stream>) -> io::Result<Box<dyn Stream>> {
        unreachable!("a driver only dials")
    }
}

impl Driver {
    async fn start(servers: &Cluster, name: &str, binary_bytes: usize) -> Self {
        let api = servers.api(0);
        let script = format!("#!/bin/sh\nexec sleep 600\n{}", "#".repeat(binary_bytes));
        api.upload_executable(name, script).await.unwrap();
        api.create_process_context(name).await.unwrap();
        let job = api.start_job(name, name, "x", &Value::Null).await.unwrap();
        api.wait_job(&job, "RUNNING", SOON).await.unwrap();
        let store = EmbeddedStore::open(&servers.data_dir(), "false".into()).unwrap();
        let cluster: ClusterRecord = record(&store, cluster_key()).await.unwrap().value;
        let layout = Layout::new(&cluster.id);
        let name: NameRecord = record(&store, layout.context_name(name))
            .await
            .unwrap()
            .value;
        let owner: OwnerRecord = record(&store, layout.owner(&name.context))
            .await
            .unwrap()
            .value;
        let job = layout.job(&name.context, &JobId::new(job));
        let job: JobRecord = record(&store, job).await.unwrap().value;
        Self {
            server: servers.server(0).address().parse().unwrap(),
            cluster,
            attempt: AttemptId::new(name.context, owner.intent, owner.owner.unwrap().driver),
            binary: job.class_path[0].hash.clone().unwrap(),
        }
    }
}

impl Drivers {
    fn open(&self, gate: &mut Gate, role: Role) -> (&Driver, RelayedStore) {
        let driver = match role {
            Role::Silent => &self.silent,
            Role::Other => &self.others[self.opened.replace(self.opened.get() + 1) % OTHER_DRIVERS],
        };
        let Driver {
            cluster, attempt, ..
        } = driver;
        let secret = attempt_secret(&cluster.secret, attempt);
        let credential = AttemptCredential::new(cluster.id.clone(), attempt.clone(), secret);
        let detour = Detour(gate.tcp(driver.server, Protocol::ClusterPort));
        let dialler = StoreDialler::new("site".to_owned(), credential, Some(Arc::new(detour)));
        let servers = [Address::new("127.0.0.1", driver.server.port())];
        let route = |now| Route::new(attempt.driver, &Times::default(), &servers, &[], now);
        (driver, RelayedStore::open(dialler, route))
    }
}

/// Only a connection for records may be idle: after its purpose, or after a request.
fn closes_within(cut: &Cut) -> Option<Duration> {
    let body = &cut.message[4..];
    let is_idle = cut.part == Part::Whole && (body == b"\0\"records\"" || body.starts_with(b"\0["));
    // The silent clients are one driver, so a transfer may first wait for the timeout of eight others.
    (!is_idle).then_some(Duration::from_secs(2 * 10))
}

impl Site for ForRecords<'_> {
    type Client = Records;

    fn open(&self, gate: &mut Gate, role: Role, subject: &str) -> Records {
        let (driver, store) = self.0.open(gate, role);
        let context = driver.attempt.context.as_str();
        Records {
            key: Layout::new(&driver.cluster.id).report(context, "connect"),
            value: json!({"attempt": driver.attempt.intent}).to_string(),
            ..Records::new(store, subject)
        }
    }

    /// A driver may not read folders.
    fn skips(&self, operation: RecordOperation) -> bool {
        matches!(
            operation,
            RecordOperation::ReadLarge | RecordOperation::Subfolders
        )
    }

    fn closes_within(&self, cut: &Cut) -> Option<Duration> {
        closes_within(cut)
    }
}

impl Site for ForObjects<'_> {
    type Client = Objects;

    fn open(&self, gate: &mut Gate, role: Role, _: &str) -> Objects {
        let (driver, store) = self.0.open(gate, role);
        let name = settings_object(&driver.attempt.context);
        Objects {
            binary: Some(driver.binary.clone()),
            ..Objects::new(RelayedBinaries::new(store), &name, 64 << 10)
        }
    }

    /// A driver may not list or sweep. Every operation connects, and all uploads are alike.
    fn skips(&self, operation: ObjectOperation) -> bool {
        use ObjectOperation::{Connect, DeleteOlder, List, Page, Put, PutAgain};
        matches!(
            operation,
            Connect | DeleteOlder | List | Page | Put | PutAgain
        )
    }

    fn closes_within(&self, cut: &Cut) -> Option<Duration> {
        closes_within(cut)
    }
}

async fn with_drivers(binary_bytes: usize, test: impl AsyncFnOnce(&Drivers)) {
    let settings = format!("{THROUGH_SERVERS}doyen.cluster-name = site\n");
    let cluster = cluster_with(1, &settings).await;
    let mut drivers = Drivers {
        silent: Driver::start(&cluster, "silent", binary_bytes).await,
        others: Vec::new(),
        opened: Cell::new(0),
    };
    let others: Vec<String> = (0..OTHER_DRIVERS).map(|n| format!("other-{n}")).collect();
    let mut contexts = vec!["silent"];
    for name in &others {
        drivers.others.push(Driver::start(&cluster, name, 0).await);
        contexts.push(name);
    }
    test(&drivers).await;
    stop_clean(cluster, &contexts).await;
}

pub(super) async fn check_records() {
    with_drivers(0, async |drivers| {
        check("the relay's records", &ForRecords(drivers)).await;
    })
    .await;
}

#[needs(Heavy)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_operation_on_objects() {
    with_drivers(LARGE_BYTES, async |drivers| {
        check("the relay's objects", &ForObjects(drivers)).await;
    })
    .await;
}
