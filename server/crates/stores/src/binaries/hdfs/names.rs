//! Requests to the NameNodes, each with a timeout.
//!
//! The crate waits forever for a NameNode that hangs, and stays with it after the other one of its
//! pair has become active. So after a timeout each NameNode is probed by its own client, and a new
//! client starts with the one that responds.

use super::dial::{self, Addresses, ProbeRuntime};
use super::failure::{Failure, Kind};
use super::site::Site;
use super::{HdfsConfigError, HdfsOptions};
use doyen_support::net::dial::{Resolver, SITE_NAMES};
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use hdfs_native::client::FileStatus;
use hdfs_native::file::FileReader;
use hdfs_native::{Client, ClientBuilder, WriteOptions};
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, PoisonError, RwLock};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};
use tokio::runtime::Handle;
use tokio::time::{sleep, timeout};

/// The pause before a request is retried.
const RETRY_PAUSE: Duration = Duration::from_millis(200);
/// How long a reading of the NameNode's clock is used.
const CLOCK_HOLDS: Duration = Duration::from_secs(600);
/// Java's `-1`, which leaves a time unchanged.
const UNCHANGED: u64 = u64::MAX;
/// Folders and files are for this user alone.
const FOLDER_MODE: u32 = 0o700;
/// The site's settings that the library does not get.
const WITHHELD: [&str; 5] = [
    // Each write states these itself, and the library fails on a value that it cannot read.
    "dfs.blocksize",
    "dfs.replication",
    "dfs.umaskmode",
    "fs.permissions.umask-mode",
    // It dials an address, so `_HOST` would need a reverse lookup. It takes the principal that the
    // NameNode names instead, if that matches `dfs.namenode.kerberos.principal.pattern`.
    "dfs.namenode.kerberos.principal",
];
/// Unless the site says otherwise, a client with Kerberos also works with an HDFS without it.
const FALLS_BACK: (&str, &str) = ("ipc.client.fallback-to-simple-auth-allowed", "true");

/// The NameNodes of one HDFS.
pub(super) struct NameNodes {
    pub(super) site: Site,
    pub(super) resolver: &'static Resolver,
    /// False before the first call and after a failed one: the names may lead elsewhere.
    is_located: AtomicBool,
    options: HdfsOptions,
    client: RwLock<Current>,
    /// Held while the NameNodes are probed. The value is when the last probe ended.
    connecting: tokio::sync::Mutex<Option<Instant>>,
    /// When the NameNode's clock was read, and what it said, in milliseconds since 1970.
    clock: Mutex<Option<(Instant, u64)>>,
}

/// The client in use; the number grows with each new one.
#[derive(Clone)]
struct Current {
    number: u64,
    client: Client,
    addresses: Addresses,
    /// The NameNode of a pair that it asks first.
    first: Option<String>,
}

impl NameNodes {
    /// Sends no request yet.
    pub(super) fn new(options: HdfsOptions) -> Result<Self, HdfsConfigError> {
        let site = Site::find(&options)?;
        let addresses = Addresses::new();
        let client = build(
            &options,
            &site,
            &addresses,
            &site.url,
            site_order(&site, None),
            None,
        )?;
        Ok(Self {
            site,
            options,
            resolver: &SITE_NAMES,
            is_located: AtomicBool::new(false),
            client: RwLock::new(Current {
                number: 0,
                client,
                addresses,
                first: None,
            }),
            connecting: tokio::sync::Mutex::default(),
            clock: Mutex::default(),
        })
    }

    /// The timeout of one request.
    pub(super) const fn call(&self) -> Duration {
        self.options.call_timeout
    }

    /// The timeout of a step that moves data. It allows a request's timeout for each DataNode.
    pub(super) const fn data_step(&self) -> Duration {
        self.options.call_timeout.saturating_mul(3)
    }

    fn current(&self) -> Current {
        let current = self.client.read().unwrap_or_else(PoisonError::into_inner);
        current.clone()
    }

    /// Retries a request until it gets a response, for two timeouts, or three in safe mode. A
    /// request may be applied and then repeated, so callers must tolerate that.
    pub(super) async fn ask<T, F>(&self, call: impl Fn(Client) -> F) -> Result<T, Failure>
    where
        F: Future<Output = hdfs_native::Result<T>>,
    {
        let begun = Instant::now();
        loop {
            let located = self.locate().await;
            let current = self.current();
            let failure = match located {
                Err(failure) => failure,
                Ok(()) => match timeout(self.call(), call(current.client)).await {
                    Ok(Ok(answer)) => return Ok(answer),
                    Ok(Err(error)) => Failure::from(error),
                    Err(_) => self.reconnect(current.number).await,
                },
            };
            if matches!(
                failure.kind,
                Kind::Unavailable | Kind::HungUp | Kind::Standby
            ) {
                self.is_located.store(false, Ordering::Relaxed);
            }
            let patience = match failure.kind {
                Kind::SafeMode => self.call().saturating_mul(3),
                _ => self.call().saturating_mul(2),
            };
            if !failure.may_pass() || begun.elapsed() >= patience {
                return Err(failure);
            }
            sleep(RETRY_PAUSE).await;
        }
    }

    /// Gives the client the addresses at which the NameNodes accept connections now.
    async fn locate(&self) -> Result<(), Failure> {
        if self.is_located.load(Ordering::Relaxed) {
            return Ok(());
        }
        let found = dial::locate(&self.site, self.resolver, self.call()).await;
        let mut current = self.client.write().unwrap_or_else(PoisonError::into_inner);
        // After an outage the client is replaced too, since its connection may stay silent.
        let found = found.inspect_err(|_| current.addresses.clear())?;
        let before = current.addresses.clone();
        current.addresses.extend(found);
        if current.addresses != before {
            self.rebuild(&mut current);
        }
        self.is_located.store(true, Ordering::Relaxed);
        Ok(())
    }

    /// Replaces the client after a timeout, since a partitioned connection stays silent for minutes
    /// after the network has healed. The new client tries the active NameNode of a pair first.
    /// While none responds the old client stays, because the crate would not close its connection.
    async fn reconnect(&self, silent: u64) -> Failure {
        if self.current().number != silent {
            return Failure::silent(self.call());
        }
        let called = Instant::now();
        self.is_located.store(false, Ordering::Relaxed);
        if let Err(failure) = self.locate().await {
            return failure;
        }
        let mut last = self.connecting.lock().await;
        if last.is_none_or(|at| at < called) {
            if let Some(id) = self.name_node_with("/").await {
                if self.site.service.is_some() {
                    tracing::warn!("a NameNode does not answer; failing over to `{id}`");
                }
                self.begin_with(Some(id));
            }
            *last = Some(Instant::now());
        }
        Failure::silent(self.call())
    }

    /// A client that asks this NameNode of a pair first.
    fn begin_with(&self, first: Option<&str>) {
        let mut current = self.client.write().unwrap_or_else(PoisonError::into_inner);
        current.first = first.map(str::to_owned);
        self.rebuild(&mut current);
    }

    fn rebuild(&self, current: &mut Current) {
        let site = &self.site;
        let order = site_order(site, current.first.as_deref());
        // The same was built before.
        if let Ok(client) = build(
            &self.options,
            site,
            &current.addresses,
            &site.url,
            order,
            None,
        ) {
            current.client = client;
            current.number = current.number.wrapping_add(1);
        }
    }

    /// Whether the other NameNode of a pair has a file that this one lacks. A NameNode that was
    /// paused considers itself active until its next write, and serves stale reads. It is tried
    /// last from now on.
    pub(super) async fn another_has(&self, path: &str) -> bool {
        if self.site.service.is_none() {
            return false;
        }
        let found = self.name_node_with(path).await;
        if let Some(id) = found {
            tracing::warn!("`{id}` has {path}, which another NameNode lacks; failing over to it");
            self.begin_with(found);
        }
        found.is_some()
    }

    /// The first NameNode that responds as active and has this path. Each is queried separately.
    async fn name_node_with(&self, path: &str) -> Option<&str> {
        let runtime = &ProbeRuntime::start();
        let addresses = &self.current().addresses;
        let mut probes = FuturesUnordered::new();
        for (id, address) in dial::name_nodes(&self.site) {
            probes.push(async move {
                let url = format!("hdfs://{address}");
                let client = build(
                    &self.options,
                    &self.site,
                    addresses,
                    &url,
                    None,
                    runtime.handle(),
                )
                .ok()?;
                let answer = timeout(self.call(), client.get_file_info(path)).await;
                matches!(answer, Ok(Ok(_))).then_some(id)
            });
        }
        while let Some(answer) = probes.next().await {
            if answer.is_some() {
                return answer;
            }
        }
        None
    }

    pub(super) async fn status(&self, path: &str) -> Result<FileStatus, Failure> {
        self.ask(|client| async move { client.get_file_info(path).await })
            .await
    }

    pub(super) async fn read(&self, path: &str) -> Result<FileReader, Failure> {
        self.ask(|client| async move { client.read(path).await })
            .await
    }

    /// Removes a file. A missing file is no error.
    pub(super) async fn delete(&self, path: &str) -> Result<(), Failure> {
        self.ask(|client| async move { client.delete(path, false).await })
            .await
            .map(|_| ())
    }

    /// Renames a file unless the target exists. Creates a missing folder, and recognises an earlier
    /// rename whose response was lost.
    pub(super) async fn rename(&self, from: &str, to: &str) -> Result<(), Failure> {
        let rename = || self.ask(|client| async move { client.rename(from, to, false).await });
        let missing = match rename().await {
            Err(failure) if failure.kind == Kind::Missing => failure,
            renamed => return renamed,
        };
        if self.status(from).await.is_ok() {
            let folder = to.rsplit_once('/').map_or("/", |(folder, _)| folder);
            self.make_folder(folder).await?;
            return rename().await;
        }
        // No other client knows `from`, so it has become `to`, which may have been moved again
        // since.
        self.status(to).await.map(|_| ()).map_err(|_| missing)
    }

    /// Creates the folder for temporary files. A user who may do that may store objects, once HDFS
    /// has left safe mode.
    pub(super) async fn prepare(&self) -> Result<(), Failure> {
        self.make_folder(&self.temporaries()).await
    }

    /// Creates an empty file and deletes it. Nothing else shows an encryption zone to a user.
    pub(super) async fn create_empty_file(&self) -> Result<(), Failure> {
        self.ask(|client| async move {
            let path = self.temporary();
            client
                .create(&path, WriteOptions::default())
                .await?
                .close()
                .await?;
            client.delete(&path, false).await.map(drop)
        })
        .await
    }

    async fn make_folder(&self, path: &str) -> Result<(), Failure> {
        self.ask(|client| async move { client.mkdirs(path, FOLDER_MODE, true).await })
            .await
    }

    /// Resets a file's age.
    pub(super) async fn renew(&self, path: &str) -> Result<(), Failure> {
        let now = self.now().await?;
        self.ask(|client| async move { client.set_times(path, now, UNCHANGED).await })
            .await
    }

    /// The time since a file was written or renewed.
    pub(super) async fn age(&self, file: &FileStatus) -> Result<Duration, Failure> {
        let now = self.now().await?;
        let age = now.saturating_sub(file.modification_time);
        Ok(Duration::from_millis(age))
    }

    /// The time on the NameNode's clock. No request returns it, so this creates a folder and reads
    /// its timestamp.
    async fn now(&self) -> Result<u64, Failure> {
        let known = *self.clock.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some((at, said)) = known.filter(|(at, _)| at.elapsed() < CLOCK_HOLDS) {
            let since = u64::try_from(at.elapsed().as_millis()).unwrap_or(u64::MAX);
            return Ok(said.saturating_add(since));
        }
        let path = self.temporary();
        self.make_folder(&path).await?;
        let said = self.status(&path).await?.modification_time;
        self.delete(&path).await?;
        let ours = SystemTime::now().duration_since(UNIX_EPOCH);
        let ours = ours.map_or(0, |now| u64::try_from(now.as_millis()).unwrap_or(0));
        tracing::debug!(ahead_ms = ours.abs_diff(said), "the clock of HDFS was read");
        let mut clock = self.clock.lock().unwrap_or_else(PoisonError::into_inner);
        *clock = Some((Instant::now(), said));
        Ok(said)
    }

    /// A path that nobody has used.
    pub(super) fn temporary(&self) -> String {
        format!("{}/{}", self.temporaries(), uuid::Uuid::new_v4())
    }

    /// The folder of files that are being written.
    pub(super) fn temporaries(&self) -> String {
        format!("{}/doyen/tmp", self.site.folder)
    }
}

/// The ids of a name service's NameNodes, this one first.
fn site_order(site: &Site, first: Option<&str>) -> Option<String> {
    let (_, all) = site.service.as_ref()?;
    let mut ids: Vec<&str> = all.iter().map(|(id, _)| id.as_str()).collect();
    ids.sort_by_key(|id| Some(*id) != first);
    Some(ids.join(","))
}

/// A client of this URL; with an order it tries the NameNodes of a service in turn.
fn build(
    options: &HdfsOptions,
    site: &Site,
    addresses: &Addresses,
    url: &str,
    order: Option<String>,
    runtime: Option<Handle>,
) -> Result<Client, HdfsConfigError> {
    let millis = options.call_timeout.as_millis().to_string();
    // The default timeouts are minutes. A write that lost a DataNode should continue with the
    // others; by default it needs a replacement, and fails without one.
    let attempts = if order.is_some() { "3" } else { "0" };
    let mut properties: BTreeMap<String, String> = [
        ("dfs.client.failover.max.attempts", attempts),
        ("dfs.client.failover.sleep.base.millis", "100"),
        ("dfs.client.failover.sleep.max.millis", "1000"),
        ("dfs.client.socket-timeout", &millis),
        (
            "dfs.client.block.write.replace-datanode-on-failure.policy",
            "NEVER",
        ),
    ]
    .map(|(key, value)| (key.to_owned(), value.to_owned()))
    .into();
    if let (Some(order), Some((name, all))) = (order, &site.service) {
        properties.insert(format!("dfs.ha.namenodes.{name}"), order);
        for (id, address) in all {
            let key = format!("dfs.namenode.rpc-address.{name}.{id}");
            properties.insert(key, dial::target(site, addresses, address));
        }
    }
    // Later entries win. The library must find no files of its own: it would misread them.
    let of_site = site.properties.values.clone().into_iter();
    let of_site = of_site.filter(|(key, _)| !WITHHELD.contains(&key.as_str()));
    let defaults = [(FALLS_BACK.0.to_owned(), FALLS_BACK.1.to_owned())];
    let properties = defaults.into_iter().chain(of_site).chain(properties);
    let target = dial::target(site, addresses, url.trim_start_matches("hdfs://"));
    let builder = ClientBuilder::new()
        .with_url(format!("hdfs://{target}"))
        .with_config(properties);
    let mut builder = builder.with_config_dir("/dev/null");
    if let Some(runtime) = runtime {
        builder = builder.with_io_runtime(runtime);
    }
    if let Some(user) = &options.user {
        builder = builder.with_user(user);
    }
    if let Some(principal) = &options.kerberos_principal {
        builder = builder.with_kerberos_principal(principal);
    }
    if let Some(keytab) = &options.kerberos_keytab {
        builder = builder.with_kerberos_keytab(keytab.display().to_string());
    }
    builder.build().map_err(|error| HdfsConfigError::Client {
        url: url.to_owned(),
        reason: error.to_string(),
    })
}
