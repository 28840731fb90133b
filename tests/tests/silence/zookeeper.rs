//! ZooKeeper.

use super::gate::{Cut, Gate};
use super::harness::{Role, Site, check};
use super::operations::Records;
use super::protocol::Protocol;
use doyen::store::zookeeper::{ZooKeeperOptions, ZooKeeperStore};
use doyen_tests::services::zookeeper::{Options, ZooKeeper};
use std::sync::Arc;
use std::time::Duration;

impl Site for ZooKeeper {
    type Client = Records;

    fn open(&self, gate: &mut Gate, _: Role, subject: &str) -> Records {
        let address = gate.tcp(self.servers()[0].address(), Protocol::Frames);
        let mut options = ZooKeeperOptions::new(&address.to_string(), "site");
        options.store_call = Self::SLACK;
        let store = ZooKeeperStore::open(options).unwrap();
        Records {
            folders: Some(Arc::new(store.clone())),
            ..Records::new(store, subject)
        }
    }

    /// A session lasts 10 s. So does a connection without one, and those are checked every 10 s.
    fn closes_within(&self, _: &Cut) -> Option<Duration> {
        Some(Duration::from_secs(20))
    }
}

#[needs(Heavy, Java)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
pub(super) async fn every_operation() {
    let options = Options {
        servers: 1,
        heap_mib: Some(256),
        ..Options::default()
    };
    let servers = ZooKeeper::start(options, &mut |_| ()).await.unwrap();
    check("ZooKeeper", &servers).await;
}
