//! The infrastructure of a benchmark's servers: the store that they share, and their hosts.

use crate::say::{self, Step};
use anyhow::{Context, Result};
use clap::ValueEnum;
use doyen_tests::cluster::{Cluster, Options};
use doyen_tests::hosts::Network;
use doyen_tests::services::postgres::Postgres;
use doyen_tests::services::zookeeper::{self, ZooKeeper};
use doyen_tests::site::Site;
use std::any::Any;

/// ZooKeeper has three servers, as in production. With a single job server, it has one.
const ZOOKEEPERS: usize = 3;
/// PostgreSQL's default `max_connections`.
const DEFAULT_CONNECTIONS: u32 = 100;

/// Which store.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum StoreKind {
    /// The `doyen store` process.
    Embedded,
    /// On this machine: an ensemble of three, or one server for a single job server.
    Zookeeper,
    /// One server, on this machine.
    Postgres,
}

/// A choice as it is written on the command line.
pub(crate) fn name(choice: &impl ValueEnum) -> String {
    let value = choice.to_possible_value();
    value.map_or_else(String::new, |value| value.get_name().to_owned())
}

/// Where servers run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Placement {
    /// All on loopback, with this store.
    Loopback(StoreKind),
    /// Each on its own host, and ZooKeeper on a separate one.
    Hosts,
}

/// The services that the servers need. They stop when this is dropped.
#[derive(Debug, Default)]
pub(super) struct Services {
    _store: Option<Box<dyn Any + Send>>,
    network: Option<Network>,
}

impl Services {
    /// The network between the servers' hosts.
    ///
    /// # Errors
    /// The servers are on loopback.
    pub(super) fn network(&mut self) -> Result<&mut Network> {
        let network = self.network.as_mut();
        network.context("these servers have no hosts of their own")
    }
}

impl Placement {
    /// Starts the services, and then the servers.
    ///
    /// # Errors
    /// Something does not come up.
    pub(super) async fn start(self, options: Options) -> Result<(Cluster, Services)> {
        self.start_for(options, 0).await
    }

    /// The same, with room in PostgreSQL for the connections of this many drivers.
    pub(super) async fn start_for(
        self,
        mut options: Options,
        drivers: u32,
    ) -> Result<(Cluster, Services)> {
        let title = format!("start {} servers", options.servers);
        let mut store: Option<Box<dyn Any + Send>> = None;
        match self {
            Self::Hosts => {
                let site = Site::start(options, ZOOKEEPERS, false);
                let site = say::step(format!("{title} on hosts of their own"), site).await?;
                let services = Services {
                    _store: Some(Box::new(site.zookeeper)),
                    network: Some(site.network),
                };
                return Ok((site.cluster, services));
            }
            Self::Loopback(StoreKind::Zookeeper) => {
                let servers = if options.servers == 1 { 1 } else { ZOOKEEPERS };
                let step = Step::begin(format!("start ZooKeeper ({servers})"));
                let wanted = zookeeper::Options {
                    servers,
                    is_measured: true,
                    ..Default::default()
                };
                let started = ZooKeeper::start(wanted, &mut |text| step.progress(text)).await?;
                options.use_zookeeper(&started.connection_string());
                step.done("");
                store = Some(Box::new(started));
            }
            Self::Loopback(StoreKind::Postgres) => {
                let mut server = say::step("start PostgreSQL", Postgres::start()).await?;
                if drivers > 0 {
                    server
                        .set_max_connections(DEFAULT_CONNECTIONS + drivers)
                        .await?;
                }
                options.use_postgres(&server.url(server.port));
                store = Some(Box::new(server));
            }
            Self::Loopback(StoreKind::Embedded) => {}
        }
        let cluster = say::step(title, Cluster::start(options)).await?;
        let services = Services {
            _store: store,
            network: None,
        };
        Ok((cluster, services))
    }
}
