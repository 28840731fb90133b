//! A cluster whose store is behind a [`Throttle`].

use super::{Cluster, Options, SOON};
use crate::running::ChildProcess;
use crate::services::postgres::Postgres;
use crate::services::throttle::{Protocol, Throttle};
use crate::services::zookeeper::{self, ZooKeeper};
use crate::{procfs, wait};
use anyhow::Result;
use std::net::Ipv4Addr;
use std::process::Command;

/// Servers with a real store that is small. Dropping it ends all of them.
#[derive(Debug)]
#[non_exhaustive]
pub struct ThrottledCluster {
    /// The servers.
    pub cluster: Cluster,
    /// The proxy, which servers and drivers share.
    pub throttle: Throttle,
    embedded: Option<ChildProcess>,
    _zookeeper: Option<ZooKeeper>,
    _postgres: Option<Postgres>,
}

impl ThrottledCluster {
    /// Starts a store that serves so many requests a second, and waits until all servers are Up.
    ///
    /// # Errors
    /// Something does not come up.
    pub async fn start(mut options: Options, store: Protocol, per_second: u32) -> Result<Self> {
        let mut throttle = Throttle::new(per_second);
        let mut zookeeper = None;
        let mut postgres = None;
        match store {
            Protocol::ZooKeeper => {
                let started = ZooKeeper::start(zookeeper::Options::default(), &mut |_| ()).await?;
                let address = zookeeper.insert(started).servers()[0].address();
                options.use_zookeeper(&throttle.listen(store, address).await?.to_string());
            }
            Protocol::Postgres => {
                let server = postgres.insert(Postgres::start().await?);
                let address = (Ipv4Addr::LOCALHOST, server.port).into();
                let url = server.url(throttle.listen(store, address).await?.port());
                options.use_postgres(&format!("{url}?sslmode=disable"));
            }
            Protocol::Embedded => {}
        }
        let mut cluster = Cluster::prepare(options)?;
        let embedded = match store {
            Protocol::Embedded => Some(start_embedded(&cluster, &mut throttle).await?),
            Protocol::ZooKeeper | Protocol::Postgres => None,
        };
        cluster.start_all().await?;
        Ok(Self {
            cluster,
            throttle,
            embedded,
            _zookeeper: zookeeper,
            _postgres: postgres,
        })
    }

    /// Whether the embedded store has ended. Its successor is not behind the proxy.
    #[must_use]
    pub fn is_bypassed(&self) -> bool {
        let store = self.embedded.as_ref();
        store.is_some_and(|store| !procfs::is_alive(store.pid()))
    }
}

async fn start_embedded(cluster: &Cluster, throttle: &mut Throttle) -> Result<ChildProcess> {
    let mut command = Command::new(&cluster.options.program);
    command
        .args(["store", "--data-dir"])
        .arg(cluster.data_dir());
    let store = ChildProcess::start(command, cluster.path(), "store")?;
    let socket = cluster.data_dir().join("store/socket");
    let exists = async || socket.exists().then_some(()).ok_or_else(|| store.stderr());
    wait::until("the store's socket", SOON, exists).await?;
    throttle.replace_socket(&socket)?;
    Ok(store)
}
