//! The servers of one phase, their two users, and what the load did to them.

use super::Options;
use crate::bench::keep_logs;
use crate::bench::secure::create_token;
use crate::bench::shared::StoreKind;
use crate::say;
use anyhow::{Result, ensure};
use clap::ValueEnum;
use doyen_tests::api::Api;
use doyen_tests::cluster::{self, Cluster, ThrottledCluster};
use doyen_tests::events::now_ms;
use doyen_tests::fixtures::{drivers, executable};
use doyen_tests::http::{Call, Client};
use doyen_tests::load::flood::{Answer, Exchange};
use doyen_tests::procfs;
use doyen_tests::services::throttle::Protocol;
use serde::Serialize;
use std::path::Path;
use std::time::Duration;
use tempfile::TempDir;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, ValueEnum)]
#[serde(rename_all = "lowercase")]
pub(super) enum Workload {
    /// Synchronous jobs that do nothing, in a context of the `process` engine.
    Jobs,
    /// The creation of a context that exists, which the singleton holder refuses.
    Contexts,
}

/// A logged-in user, who has a context and a binary of the same name.
#[derive(Clone)]
pub(super) struct User {
    name: &'static str,
    servers: Vec<Client>,
    pub(super) timeout: Duration,
}

impl User {
    fn new(name: &'static str, login: &str, cluster: &Cluster, options: &Options) -> Self {
        let client = |index| Client::new(cluster.server(index).http_address()).authorized(login);
        Self {
            name,
            servers: (0..cluster.len()).map(client).collect(),
            timeout: Duration::from_secs(options.client_timeout),
        }
    }

    async fn prepare(&self) -> Result<()> {
        let api = Api::new(self.servers[0].clone());
        api.upload_executable(self.name, executable("quick_job")?)
            .await?;
        api.create_process_context(self.name).await?;
        api.run_job(self.name, self.name, "main", &().into())
            .await
            .map(drop)
    }

    /// Consecutive numbers go to the servers in turn.
    pub(super) fn request(
        &self,
        workload: Workload,
        number: usize,
    ) -> impl Future<Output = Answer> + use<> {
        let Self { name, timeout, .. } = *self;
        let (call, expected) = match workload {
            Workload::Jobs => {
                let path =
                    format!("/jobs?cp={name}&mainClass=main&context={name}&sync=true&timeout=35");
                (Call::post(path, ""), 200)
            }
            Workload::Contexts => {
                let path = format!("/contexts/{name}?doyen.engine=process");
                (Call::post(path, ""), 400)
            }
        };
        let server = self.servers[number % self.servers.len()].clone();
        async move { Answer::of(&server.call_within(call, timeout).await, expected) }
    }
}

/// The sums over all phases.
#[derive(Default)]
pub(super) struct Totals {
    pub(super) exchanges: Vec<Exchange>,
    pub(super) singleton_moves: usize,
    pub(super) context_restarts: usize,
    pub(super) downed: usize,
    pub(super) has_failed: bool,
}

/// Keeps the servers' logs when it is dropped, unless it has finished without a failure.
pub(super) struct FloodedCluster<'a> {
    pub(super) options: &'a Options,
    pub(super) servers: ThrottledCluster,
    pub(super) flooder: User,
    pub(super) neighbour: User,
    pub(super) exchanges: Vec<Exchange>,
    pub(super) has_collapsed: bool,
    has_passed: bool,
    drivers: Vec<u32>,
    since_ms: f64,
    _tokens: TempDir,
}

impl<'a> FloodedCluster<'a> {
    pub(super) async fn start(options: &'a Options, program: &Path) -> Result<Self> {
        let folder = tempfile::tempdir()?;
        let tokens = folder.path().join("tokens");
        let flooder = create_token(program, &tokens, "flooder")?;
        let neighbour = create_token(program, &tokens, "neighbour")?;
        let mut servers = cluster::Options::new(program, options.servers.into());
        // With few slots, those would refuse jobs before the store is full.
        servers.extra =
            format!("doyen.token-file = {tokens:?}\nspark.jobserver.max-jobs-per-context = 2000\n");
        servers.authorization = Some(neighbour.clone());
        let store = match options.store {
            StoreKind::Embedded => Protocol::Embedded,
            StoreKind::Zookeeper => Protocol::ZooKeeper,
            StoreKind::Postgres => Protocol::Postgres,
        };
        let servers = ThrottledCluster::start(servers, store, options.store_rate());
        let servers = say::step("start the store and the servers", servers).await?;
        let mut site = Self {
            options,
            flooder: User::new("flooder", &flooder, &servers.cluster, options),
            neighbour: User::new("neighbour", &neighbour, &servers.cluster, options),
            servers,
            exchanges: Vec::new(),
            has_collapsed: false,
            has_passed: false,
            drivers: Vec::new(),
            since_ms: now_ms(),
            _tokens: folder,
        };
        site.flooder.prepare().await?;
        site.neighbour.prepare().await?;
        site.drivers = drivers(&site.servers.cluster);
        Ok(site)
    }

    /// Asks the logs and the kernel, since the servers may be in no state to answer.
    pub(super) fn finish(mut self, totals: &mut Totals) -> Result<()> {
        ensure!(
            !self.servers.is_bypassed(),
            "the embedded store has ended, and the next one was not throttled"
        );
        let cluster = &mut self.servers.cluster;
        let all: Vec<usize> = (0..cluster.len()).collect();
        let events = all
            .iter()
            .flat_map(|index| cluster.events(*index, self.since_ms));
        let moves = events.filter(|event| event.name == "office-taken").count();
        let restarts = self
            .drivers
            .iter()
            .filter(|pid| !procfs::is_alive(**pid))
            .count();
        let downed = cluster.ended(&all).len();
        self.has_passed = !self.has_collapsed && moves + restarts + downed == 0;
        if !self.has_passed {
            say::note(format!(
                "this phase failed, with {moves} singleton moves, {restarts} drivers and {downed} servers ended"
            ));
        }
        totals.singleton_moves += moves;
        totals.context_restarts += restarts;
        totals.downed += downed;
        totals.has_failed |= !self.has_passed;
        totals.exchanges.append(&mut self.exchanges);
        Ok(())
    }
}

impl Drop for FloodedCluster<'_> {
    fn drop(&mut self) {
        if !self.has_passed || self.options.keep_logs {
            keep_logs(&self.servers.cluster, "overload");
        }
    }
}
