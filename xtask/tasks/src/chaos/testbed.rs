//! The site under test with its customer, on hosts, in containers or with Spark in cluster mode.

use super::floods::{DRAIN, Floods, NO_RETRIES};
use super::plan::{Mode, SERVERS, Turn, ZOOKEEPERS};
use crate::{DriverAccess, python, say};
use anyhow::{Result, ensure};
use doyen_tests::api::Api;
use doyen_tests::cluster::Options;
use doyen_tests::http::Client;
use doyen_tests::jvm::JobApi;
use doyen_tests::load::{Account, Auditor, ORDERS_SOURCE, Orders, Stream};
use doyen_tests::services::haproxy::HaProxy;
use doyen_tests::site::{Fault, FaultRecord, Site};
use doyen_tests::wait;
use std::ops::Range;
use std::path::Path;
use std::time::{Duration, Instant};

/// The interval between two requests of each of the three kinds.
const EVERY: Duration = Duration::from_millis(100);
const EVERY_ON_SPARK: Duration = Duration::from_millis(500);
/// The requests that wait during a long outage must fit into the proxy.
const EVERY_WITH_OUTAGES: Duration = Duration::from_millis(250);
/// For at most this long after an outage of the store, requests may get `overloaded`.
const BACKLOG_MAX: Duration = Duration::from_secs(45);
/// The timeout for accepted jobs to end.
const DONE_WITHIN: Duration = Duration::from_secs(60);
/// The lease, the master's timeout for a worker, and the start of two JVMs.
const RESTARTED_WITHIN: Duration = Duration::from_secs(300);
/// Short times, so that splits are decided often.
const SETTINGS: &str = "custom-downing.stable-after = 8s\ndoyen.times.detection = 3s\n\
                        spark.jobserver.max-jobs-per-context = 2000\n";
const CLUSTER_MODE: &str = "spark.submit.deployMode = cluster\n";
/// Restarts follow each other too closely for the count ever to reset.
const RESTART_POLICY: &str = "spark.context-settings.doyen.restart.max-restarts = unlimited\n\
                            spark.context-settings.doyen.restart.max-backoff = 2s\n\
                            spark.context-settings.spark.driver.supervise = true\n";
const SHORT_LEASE: &str = "spark.context-settings.doyen.restart.lease = 20s\n";

/// The fields are dropped in this order.
pub(super) struct Testbed {
    orders: Orders,
    auditor: Auditor,
    stream: Option<Stream>,
    /// The times in which no server ran or the store took no writes, so that requests had to fail.
    outages: Vec<Range<Instant>>,
    /// The times after an outage of the store in which the site was overloaded.
    backlogs: Vec<Range<Instant>>,
    /// The times in which the context had no driver.
    restarts: Vec<Range<Instant>>,
    proxy: HaProxy,
    site: Site,
}

impl Testbed {
    pub(super) async fn start(program: &Path, mode: Mode, access: DriverAccess) -> Result<Self> {
        let mut options = Options::new(program, SERVERS);
        SETTINGS.clone_into(&mut options.extra);
        options.extra.push_str(access.settings());
        let mut jar = None;
        options.in_containers = mode == Mode::Containers;
        if mode != Mode::Hosts {
            options.extra.push_str(RESTART_POLICY);
        }
        if matches!(mode, Mode::Containers | Mode::Cluster) {
            options.extra.push_str(SHORT_LEASE);
        }
        if mode == Mode::Cluster {
            let python = python::spark_python()?;
            let compile = async { JobApi::install(program, &python)?.jar(ORDERS_SOURCE) };
            jar = Some(say::step("compile the Scala jobs", compile).await?);
            options.use_spark(&python)?;
            options.extra.push_str(CLUSTER_MODE);
        }
        let site = async {
            match mode {
                Mode::Infrastructure(store) => {
                    Site::start_with_infrastructure(options, store).await
                }
                _ => Site::start(options, ZOOKEEPERS, true).await,
            }
        };
        let site = say::step("start the site", site).await?;
        let proxy = site.proxy().await?;
        let address = proxy.address();
        let folder = site.cluster.path();
        let every = match mode {
            Mode::Hosts | Mode::Containers => EVERY,
            Mode::Cluster => EVERY_ON_SPARK,
            Mode::Infrastructure(_) => EVERY_WITH_OUTAGES,
        };
        let orders = Orders::start_recorded(address, folder, every, jar);
        let (orders, auditor) = say::step("start a context", orders).await?;
        let server = site.cluster.api(0);
        let stream = match mode {
            Mode::Hosts => None,
            Mode::Containers | Mode::Infrastructure(_) => {
                Some(Stream::start_executable(&server, folder).await?)
            }
            Mode::Cluster => Some(Stream::start(&server, folder).await?),
        };
        if let Some(stream) = &stream {
            stream.next_batch(RESTARTED_WITHIN).await?;
        }
        Ok(Self {
            orders,
            auditor,
            stream,
            outages: Vec::new(),
            backlogs: Vec::new(),
            restarts: Vec::new(),
            proxy,
            site,
        })
    }

    /// Injects one fault. Waits until the servers are back, the stream goes on, and the turn's
    /// quiet time is over.
    pub(super) async fn inject(&mut self, turn: Turn) -> Result<FaultRecord> {
        let restarts = self.restarts();
        let mut past = self.site.suffer(turn.fault, turn.lasts).await?;
        if turn.fault == Fault::KillAll {
            let proxy = Api::new(Client::new(self.proxy.address()));
            let ready = async || proxy.ready().await;
            wait::until("the proxy knows a server", DONE_WITHIN, ready).await?;
            self.outages.push(past.from..Instant::now());
        }
        if matches!(turn.fault, Fault::Infrastructure(fault) if fault.stops_writes()) {
            self.outages.push(past.from..past.up + DRAIN);
            self.wait_for_backlog(&mut past).await?;
        }
        if let Some(stream) = &self.stream {
            stream.next_batch(RESTARTED_WITHIN).await?;
            // A server may have been downed during that wait.
            self.site.cluster.come_back().await?;
        }
        if self.restarts() > restarts {
            past.what.push_str("; the context restarted");
            past.up = Instant::now();
            self.restarts.push(past.from..past.up);
            ensure!(
                !matches!(turn.fault, Fault::Infrastructure(fault) if !fault.may_restart()),
                "the context restarted, although its host was healthy"
            );
        }
        tokio::time::sleep(turn.rest).await;
        Ok(past)
    }

    /// The requests that waited during an outage arrive like a flood. Waits until the proxy repeats
    /// requests again, which the next fault needs.
    async fn wait_for_backlog(&mut self, past: &mut FaultRecord) -> Result<()> {
        let limit = past.up + BACKLOG_MAX;
        loop {
            let samples = self.orders.samples();
            let failed = samples.iter().filter(|sample| sample.failure.is_some());
            let last = failed.map(|sample| sample.done).max().unwrap_or(past.up);
            let end = last.clamp(past.up + DRAIN, limit);
            let Some(left) = (end + NO_RETRIES).checked_duration_since(Instant::now()) else {
                self.backlogs.push(past.up..end);
                return Ok(());
            };
            past.ended.extend(self.site.cluster.look_after(left).await?);
        }
    }

    pub(super) async fn flood(
        &mut self,
        floods: &mut Floods,
        per_second: u32,
    ) -> Result<FaultRecord> {
        floods
            .run(&mut self.site.cluster, &self.auditor, per_second)
            .await
    }

    /// How often the stream has moved to another driver.
    pub(super) fn restarts(&self) -> usize {
        let drivers = self.stream.iter().flat_map(Stream::drivers);
        drivers.count().saturating_sub(1)
    }

    /// Accounts for all jobs. The text is the history of the clients.
    pub(super) async fn finish(self) -> Result<(Site, Account, String)> {
        let server = self.site.cluster.api(0);
        let mut account = self.orders.finish(&server, DONE_WITHIN).await?;
        let history = self.auditor.finish(&server).await?;
        for time in &self.outages {
            account.excuse_outage(time);
        }
        for time in &self.backlogs {
            account.excuse_flood(time);
        }
        for time in &self.restarts {
            account.excuse_restart(time);
        }
        let overlaps = self.stream.iter().flat_map(Stream::overlaps);
        account.doubled.extend(overlaps);
        Ok((self.site, account, history))
    }
}
