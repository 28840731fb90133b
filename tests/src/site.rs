//! A site as in production: servers on hosts of their own, ZooKeeper, HDFS and Spark on others.

mod fault;
mod history;
mod infrastructure;
mod spark;

pub use fault::{Fault, FaultRecord, Victim};
pub use infrastructure::{InfrastructureFault, Store};
pub use spark::SparkCluster;

use crate::cluster::{Cluster, Options};
use crate::hosts::Network;
use crate::ports;
use crate::services::haproxy::HaProxy;
use crate::services::hdfs::{self, Hdfs};
use crate::services::zookeeper::{self, ZooKeeper};
use anyhow::Result;
use infrastructure::Infrastructure;
use std::net::Ipv4Addr;
use std::ops::Range;

/// The hosts of Spark's master and of two workers.
const SPARK_HOSTS: usize = 3;

/// All parts of the site. Each is dropped before the parts that it uses.
#[derive(Debug)]
pub struct Site {
    /// Its disks are mounted in the cluster's folder.
    infrastructure: Option<Infrastructure>,
    /// The servers: server `n` is on host `n`.
    pub cluster: Cluster,
    /// ZooKeeper's servers, unless the store is PostgreSQL.
    pub zookeeper: Option<ZooKeeper>,
    /// Where the servers reach the store: the hosts after theirs.
    store_hosts: Range<usize>,
    /// Where binaries are, on the next host; else files that all servers share.
    pub hdfs: Option<Hdfs>,
    /// Spark for cluster mode: a master and two workers, on the last hosts.
    pub spark: Option<SparkCluster>,
    /// The hosts.
    pub network: Network,
}

impl Site {
    /// Starts ZooKeeper, HDFS if it is wanted, then the servers, each on a host of a new network, and
    /// waits until all are Up. If `options` name a Python, the site has a Spark cluster too.
    ///
    /// # Errors
    /// The machine allows no namespaces, has no Java, or something does not come up.
    pub async fn start(mut options: Options, zookeepers: usize, with_hdfs: bool) -> Result<Self> {
        let servers = options.servers;
        let spark_hosts = options.python.as_ref().map_or(0, |_| SPARK_HOSTS);
        let hosts = u8::try_from(servers + zookeepers + usize::from(with_hdfs) + spark_hosts);
        let network = Network::create(hosts.unwrap_or(u8::MAX))?;
        let (of_servers, others) = network.hosts().split_at(servers);
        let (of_zookeeper, others) = others.split_at(zookeepers);
        let (of_hdfs, of_spark) = others.split_at(usize::from(with_hdfs));
        let wanted = zookeeper::Options {
            servers: zookeepers,
            hosts: of_zookeeper.to_vec(),
            ..Default::default()
        };
        let zookeeper = ZooKeeper::start(wanted, &mut |_| ()).await?;
        let mut hdfs = None;
        if let Some(host) = of_hdfs.first() {
            let host = host.clone();
            let wanted = hdfs::Options {
                host,
                ..Default::default()
            };
            let started = Hdfs::start(wanted, &mut |_| ()).await?;
            options.use_hdfs(&started);
            hdfs = Some(started);
        }
        let mut spark = None;
        if let (Some(python), [master, workers @ ..]) = (&options.python, of_spark) {
            let started = SparkCluster::start(python, master, workers).await?;
            let master = started.address();
            let settings = started.settings();
            options.extra += &format!("{settings}spark.master = \"{master}\"\n");
            spark = Some(started);
        }
        options.hosts = of_servers.to_vec();
        options.use_zookeeper(&zookeeper.connection_string());
        let cluster = Cluster::start(options).await?;
        Ok(Self {
            infrastructure: None,
            cluster,
            zookeeper: Some(zookeeper),
            store_hosts: servers..servers + zookeepers,
            hdfs,
            spark,
            network,
        })
    }

    /// HAProxy on this machine, which reaches all servers, whatever is cut.
    ///
    /// # Errors
    /// It cannot be installed.
    pub async fn proxy(&self) -> Result<HaProxy> {
        let address = (Ipv4Addr::LOCALHOST, ports::free(1)?[0]).into();
        let servers = (0..self.cluster.len()).map(|index| self.cluster.server(index));
        let servers: Vec<_> = servers.map(|server| server.http_address()).collect();
        HaProxy::start(address, &servers, self.cluster.path(), &mut |_| ()).await
    }
}
