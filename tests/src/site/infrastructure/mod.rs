//! A site whose store, name servers and disks can fail.
//!
//! After the servers' hosts come one with the store's [`Front`] and the second name server, and one
//! with the first name server. The store itself runs on this machine's loopback.

mod disk;
mod fault;
mod front;

pub use fault::InfrastructureFault;

use super::Site;
use crate::cluster::{Cluster, Options};
use crate::hosts::{Host, Network};
use crate::services::names;
use crate::services::postgres::Postgres;
use crate::services::zookeeper::{self, ZooKeeper};
use anyhow::{Context, Result};
use disk::Disk;
use front::Front;
use std::fs;
use std::net::Ipv4Addr;
use tempfile::NamedTempFile;
use tokio::net::UdpSocket;
use tokio::task::JoinSet;

const STORE_NAME: &str = "store.doyen.test";
/// Not a superuser, which may do more than a real site's role.
const ROLE: &str = "site";

/// The metadata store of such a site.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Store {
    /// So many servers. Binaries are files that all hosts share.
    ZooKeeper(usize),
    /// A primary with a synchronous standby, also for binaries.
    Postgres,
}

#[derive(Debug)]
pub(super) struct Infrastructure {
    front: Front,
    /// Each server's data folder and cache.
    disks: Vec<Disk>,
    database: Option<Database>,
    /// Broken promises that the account of jobs does not show.
    violations: Vec<String>,
    _name_servers: JoinSet<()>,
}

#[derive(Debug)]
struct Database {
    primary: Postgres,
    standby: Postgres,
    password: u32,
    password_file: NamedTempFile,
}

impl Database {
    async fn start() -> Result<Self> {
        let primary = Postgres::start().await?;
        let mut database = Self {
            standby: primary.synchronous_standby(primary.port).await?,
            primary,
            password: 0,
            password_file: NamedTempFile::new()?,
        };
        database.change_password()?;
        database.write_password_file()?;
        Ok(database)
    }

    fn change_password(&mut self) -> Result<()> {
        self.password += 1;
        self.primary.set_password(ROLE, &self.password.to_string())
    }

    fn write_password_file(&self) -> Result<()> {
        fs::write(&self.password_file, self.password.to_string())?;
        Ok(())
    }
}

impl Site {
    /// Starts a site that can also suffer each [`InfrastructureFault`]. It has no HDFS and no Spark.
    ///
    /// # Errors
    /// The machine allows no namespaces or mounts, or something does not come up.
    pub async fn start_with_infrastructure(mut options: Options, store: Store) -> Result<Self> {
        let servers = options.servers;
        let network = Network::create(u8::try_from(servers + 2).unwrap_or(u8::MAX))?;
        options.hosts = network.hosts()[..servers].to_vec();
        let gateway = network.host(servers);
        let name_hosts = [network.host(servers + 1), gateway];
        let name_servers = serve_names(name_hosts, gateway.address())?;
        for host in 0..servers {
            network.use_name_servers(host, &name_hosts.map(Host::address))?;
        }
        let mut front = Front::default();
        let mut forward = |to| anyhow::Ok(format!("{STORE_NAME}:{}", front.forward(gateway, to)?));
        let (zookeeper, database) = match store {
            Store::ZooKeeper(servers) => {
                let wanted = zookeeper::Options {
                    servers,
                    ..Default::default()
                };
                let zookeeper = ZooKeeper::start(wanted, &mut |_| ()).await?;
                let fronts = zookeeper
                    .servers()
                    .iter()
                    .map(|server| forward(server.address()));
                options.use_zookeeper(&fronts.collect::<Result<Vec<_>>>()?.join(","));
                (Some(zookeeper), None)
            }
            Store::Postgres => {
                let database = Database::start().await?;
                let address = forward((Ipv4Addr::LOCALHOST, database.primary.port).into())?;
                options.use_postgres(&format!("postgres://{ROLE}@{address}/postgres"));
                options.extra += &format!(
                    "doyen {{ binary-store = postgres, postgres.password-file = \"{}\" }}\n",
                    database.password_file.path().display()
                );
                (None, Some(database))
            }
        };
        options.extra += "spark.jobserver.daorootdir = ${doyen.data-dir}/cache\n";
        let mut cluster = Cluster::prepare(options)?;
        let disks =
            (0..servers).map(|host| Disk::mount(cluster.path().join(format!("host-{host}"))));
        let infrastructure = Infrastructure {
            front,
            disks: disks.collect::<Result<_>>()?,
            database,
            violations: Vec::new(),
            _name_servers: name_servers,
        };
        cluster.start_all().await?;
        Ok(Self {
            infrastructure: Some(infrastructure),
            cluster,
            zookeeper,
            store_hosts: servers..servers + 1,
            hdfs: None,
            spark: None,
            network,
        })
    }

    fn infrastructure(&mut self) -> Result<&mut Infrastructure> {
        let infrastructure = self.infrastructure.as_mut();
        infrastructure.context("this site was not started for that fault")
    }

    fn database(&mut self) -> Result<&mut Database> {
        let database = self.infrastructure()?.database.as_mut();
        database.context("this site has no PostgreSQL")
    }
}

/// Runs a name server on each host. They know only the store's name.
fn serve_names(hosts: [&Host; 2], store: Ipv4Addr) -> Result<JoinSet<()>> {
    let mut tasks = JoinSet::new();
    for host in hosts {
        let socket = host.within(|| std::net::UdpSocket::bind((host.address(), 53)))?;
        socket.set_nonblocking(true)?;
        let socket = UdpSocket::from_std(socket)?;
        tasks.spawn(async move {
            let mut query = [0; 512];
            while let Ok((length, client)) = socket.recv_from(&mut query).await {
                if let Some(response) = names::response_for(&query[..length], STORE_NAME, store) {
                    // A client asks again.
                    let _ = socket.send_to(&response, client).await;
                }
            }
        });
    }
    Ok(tasks)
}
