//! Binaries in HDFS: the messages to the NameNode and to the DataNode.

use super::gate::{Cut, Gate};
use super::harness::{Role, Site, check};
use super::operations::{Client, LARGE, ObjectOperation, Objects};
use super::protocol::Protocol;
use anyhow::bail;
use doyen_runtime::store::BinaryError;
use doyen_stores::binaries::hdfs::{HdfsBinaries, HdfsOptions};
use doyen_tests::fixtures::SOON;
use doyen_tests::http::{self, Call};
use doyen_tests::services::hdfs::{Hdfs, Node, Options};
use doyen_tests::wait;
use std::time::Duration;

/// Longer than another client may wait. The NameNode takes this only from its file.
const LEASE: &str =
    "<property><name>dfs.namenode.lease-hard-limit-sec</name><value>40</value></property>";
/// HDFS's own timeouts are minutes.
const TIMEOUTS: [&str; 6] = [
    "dfs.client.socket-timeout=25000",
    "dfs.datanode.socket.write.timeout=25000",
    "ipc.client.idlethreshold=0",
    "ipc.client.kill.max=1000",
    "ipc.client.connection.maxidletime=12000",
    "ipc.client.connection.idle-scan-interval.ms=1000",
];

impl Site for Hdfs {
    type Client = Objects;

    fn open(&self, gate: &mut Gate, _: Role, subject: &str) -> Objects {
        let datanode = self.address(Node::Data(0)).unwrap();
        let protocol = Protocol::NameNode {
            datanode: datanode.port(),
            gate: gate.tcp(datanode, Protocol::DataNode).port(),
        };
        let namenode = gate.tcp(self.address(Node::Name(0)).unwrap(), protocol);
        let mut options = HdfsOptions::new(&format!("hdfs://{namenode}/site"));
        options.config_dir = Some(self.config_dir());
        Objects::new(HdfsBinaries::open(options).unwrap(), subject, 64 << 10)
    }

    fn closes_within(&self, _: &Cut) -> Option<Duration> {
        Some(Duration::from_secs(25))
    }
}

#[needs(Heavy, Java)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
pub(super) async fn every_operation() {
    let mut hdfs = Hdfs::start(Options::default(), &mut |_| ()).await.unwrap();
    let file = hdfs.config_dir().join("hdfs-site.xml");
    let site = std::fs::read_to_string(&file).unwrap();
    let end = "</configuration>";
    std::fs::write(file, site.replace(end, &format!("{LEASE}{end}"))).unwrap();
    for node in [Node::Name(0), Node::Data(0)] {
        hdfs.kill(node).unwrap();
        hdfs.restart_with(node, &TIMEOUTS).unwrap();
    }
    hdfs.wait_ready().await.unwrap();
    check("HDFS", &hdfs).await;

    let web = http::Client::new(([127, 0, 0, 1], hdfs.web_port(0)).into());
    let expired = wait::until("no lease is left", SOON, async || {
        let figures = Call::get("/jmx?qry=Hadoop:service=NameNode,name=FSNamesystem");
        match web.call(figures).await?.json()["beans"][0]["NumFilesUnderConstruction"].as_u64() {
            Some(0) => Ok(()),
            leases => bail!("{leases:?}"),
        }
    });
    expired.await.unwrap();
}

#[needs(Heavy, Java)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stalled_sweep_keeps_object_readable() {
    let hdfs = Hdfs::start(Options::default(), &mut |_| ()).await.unwrap();
    let mut gate = Gate::new();
    let client = hdfs.open(&mut gate, Role::Other, LARGE);
    client.run(ObjectOperation::Put).await.unwrap();
    // As a sweep leaves an object that was renewed between its check and its rename.
    let object = format!("/site/doyen/objects/{LARGE}");
    let taken = format!("/site/doyen/tmp/1.is.{LARGE}");
    hdfs.files(&["-mv", &object, &taken]).await.unwrap();
    client.run(ObjectOperation::Get).await.unwrap();
    client.run(ObjectOperation::Delete).await.unwrap();
    assert!(matches!(
        client.store.get(LARGE).await,
        Err(BinaryError::NotFound(_))
    ));
    assert_eq!(client.store.page(None).await.unwrap().objects, []);
}
