//! `doyen server`: assembles one job server.

use super::connection_limit::ConnectionLimit;
use super::incarnation::parts;
use super::request_thread::RequestThread;
use super::stores::Stores;
use super::watermark::WatermarkFile;
use crate::admin::stores::backend;
use async_trait::async_trait;
use doyen_api as api;
use doyen_api::http::access::Access;
use doyen_api::rest::metrics::Meters;
use doyen_api::{Gateway, GatewayRequest, Http, HttpSettings, ServeLimits};
use doyen_config::drivers::without_stores;
use doyen_config::features::driver_access::DriverAccess;
use doyen_config::features::isolation::{self, Isolation};
use doyen_config::{BinaryKind, Configuration, is_loopback, parse_untrusted};
use doyen_core::identity::Role;
use doyen_core::input::EffectReport;
use doyen_core::output::{Answer, Effect, StopReason};
use doyen_core::process::ClusterView;
use doyen_core::records::context::ContextRecord;
use doyen_core::records::spare::Pool;
use doyen_engine::cluster::{ClusterLauncher, ClusterMode, ClusterSetup};
use doyen_engine::container::lock_as_main_process;
use doyen_engine::launcher::{ServerLauncher, Surroundings};
use doyen_engine::shutdown::stop_drivers;
use doyen_engine::target::TargetPolicy;
use doyen_jobs::warehouse::Warehouses;
use doyen_metadata::folders::FolderList;
use doyen_runtime::host::{self, Decider, HostHandle, HostParts};
use doyen_runtime::launcher::Launcher;
use doyen_runtime::store::{BinaryDao, BinaryError, MetaDataDao};
use doyen_runtime::transport::attempts::{AttemptPort, Part};
use doyen_service as service;
use doyen_service::contexts::silence;
use doyen_service::tasks::Supervisor;
use doyen_service::tasks::recorder::{CloseOnDrop, Recorder};
use doyen_stores::binaries::cache::{BinaryCache, CACHE_BYTES_MAX};
use doyen_support::exit;
use doyen_support::exit::Failure;
use doyen_support::net::port;
use doyen_support::net::tls::https::Https;
use doyen_support::reloadable::Reloadable;
use rustix::process::{Resource, getrlimit};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::fmt::Display;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpListener;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::{mpsc, oneshot, watch};
use tokio::task::{JoinError, JoinHandle};

/// How long open requests may take to end once the process has stopped.
const DRAIN: Duration = Duration::from_secs(3);
/// Above the limits of open requests and of followers together, so that probes always find room.
const CONNECTIONS_MAX: usize = 2_200;

/// What the features of a running server are started with.
pub(super) struct Site<'a> {
    pub(super) config: &'a Configuration,
    pub(super) metadata: &'a Arc<dyn MetaDataDao>,
    pub(super) binaries: &'a Arc<dyn BinaryDao>,
    pub(super) folders: Arc<dyn FolderList>,
    pub(super) handle: &'a HostHandle,
    pub(super) tasks: Supervisor,
    pub(super) target_policy: Reloadable<TargetPolicy>,
    requests: RequestThread,
    connections: ConnectionLimit,
}

impl Site<'_> {
    /// Starts the tasks that pass on what core knows: to new drivers, and to the store.
    fn follow_core(&self, surroundings: watch::Sender<Surroundings>, silent: silence::Lists) {
        let task = follow(self.handle.clone(), surroundings);
        self.tasks.spawn("the servers of new drivers", task);
        let task = silence::keep_storing(Arc::clone(self.metadata), self.handle.clone(), silent);
        self.tasks.spawn("silent drivers", task);
    }

    /// Starts the tasks that requests depend on, and builds the doors.
    fn router(
        &self,
        http: Http,
        access: Access,
        meters: Meters,
        ports: super::connect::Ports,
        hangups: Signal,
        runs: service::runs::Runs,
    ) -> Result<axum::Router, Failure> {
        let config = self.config;
        let core_runtime = Some(tokio::runtime::Handle::current());
        let _entered = self.requests.runtime.enter();
        let job_defaults = config.job_defaults();
        let logins = access.logins();
        let mut spark_ui = config.api.spark_ui.clone();
        spark_ui.port = ports.spark_ui.as_ref().map(|port| port.address.port());
        let of_api = api::Extras {
            access,
            connect: ports.connect,
            spark_ui_port: ports.spark_ui,
            spark_ui,
            console_url: config.api.console_url.clone(),
            connection_warning: self.connections.start(self),
            console: super::tasks::console(self),
            core_runtime,
            credentials: super::tasks::credentials(self, logins.clone())?,
            reload: Reloadable::default(),
            job_defaults: job_defaults.map_err(Failure::usage)?,
            is_https: config.security.tls.https.is_some(),
            meters,
            seeds: config.cluster.member.seeds.clone(),
            strategy: config.cluster.core.strategy(),
        };
        let of_service = service::Extras {
            admission: super::tasks::admission(self, &of_api.meters.admission),
            configured_contexts: config.contexts.configured.clone(),
            personal_contexts: config.contexts.personal.clone(),
            spares: super::tasks::spares(self),
            backlog: super::tasks::backlog(self),
            headroom: super::headroom::start(self),
            probes_problems: true,
            callback_hosts: config.jobs.callbacks.allowed_hosts.clone(),
            callback_counts: super::tasks::callbacks(self)?,
            has_engine_user: config.security.access.engine_user.is_some(),
            allowed_settings: (config.contexts.driver_access == DriverAccess::Servers)
                .then(|| config.contexts.cluster_mode.allowed_settings.clone()),
            logins,
            revocations_file: Some(config.storage.data_dir.join("revoked-tokens.json")),
            upload_policy: config.security.access.uploads,
            followers: super::tasks::followers(self),
            memory: config.api.memory,
            file_limits: Reloadable::new(config.api.file_limits),
            livy: Some(config.api.livy.clone()),
            locks: Reloadable::new(config.contexts.locks.clone()),
            relays_spark_ui: config.api.spark_ui.port.is_some(),
            quotas: service::quotas::Quotas::new(config.security.quotas.clone()),
            runs,
            warehouses: Some(Warehouses::of(&config.storage.data_dir)),
            tasks: self.tasks.clone(),
            folders: Some(Arc::clone(&self.folders)),
        };
        super::broken_hosts::start(self);
        super::reload::start(self, &of_service, hangups, of_api.reload.clone());
        Ok(api::router_with(http, of_api, of_service))
    }
}

pub(super) async fn run(config: Configuration) -> Result<u8, Failure> {
    let hangups = super::reload::hangups()?;
    crate::admin::preflight::require(&config)?;
    let https = https(&config)?;
    let runs = super::runs::of(&config).await;
    let listener = listen(&config).await?;
    let ports = super::connect::listen(&config).await?;
    let data_dir = data_dir(&config)?;
    let _container = lock_as_main_process(&data_dir).map_err(Failure::failed)?;
    check_cache(&config.storage.cache_dir)?;
    let access = super::access::start(&config, &data_dir)?;
    let stores = Stores::open(&config.settings(), &data_dir)?;
    let mark = WatermarkFile::open(&data_dir);
    let tasks = Supervisor::default();
    let admission = super::recovery::start(&stores, mark.clone(), &tasks);
    tasks.spawn("the watermark", mark.clone().keep_saving(admission.clone()));
    let half_restored = super::backup::unfinished_restore(Arc::clone(&stores.metadata));
    let meters = Meters::new(config.cluster.core.times());
    let metadata = meters.measure(stores.metadata);
    let metadata = super::occupied::guard(metadata, &stores.folders, admission.clone());

    let (surroundings, seen) = watch::channel(Surroundings::default());
    let (port, drivers) = AttemptPort::open();
    let launcher = launcher(&config, &data_dir, &metadata, seen, &port)?;
    let cluster_mode = Arc::clone(&launcher.mode);
    let connections = ConnectionLimit::default();
    let effects = connections.guard(&config, effects(launcher, Arc::clone(&stores.binaries)));
    let recorder = Recorder::new(&config.recorder, &data_dir);
    let _recording = CloseOnDrop(recorder.clone());
    let past = (mark, admission);
    let (parts, silent) = parts(&config, recorder, past, &metadata, effects.clone());
    let (handle, stopped) = start_host(parts, &config, Part::Server(port)).await?;
    log_start(&config, &listener, &data_dir)?;
    let site = Site {
        config: &config,
        metadata: &metadata,
        folders: stores.folders,
        binaries: &stores.binaries,
        handle: &handle,
        tasks,
        target_policy: cluster_mode.target_policy(),
        requests: RequestThread::start("requests")?,
        connections,
    };
    site.follow_core(surroundings, silent);
    super::tasks::clean_up(&site, &data_dir, effects, &cluster_mode);
    let parts = Http {
        gateway: Arc::new(HostGateway(handle.clone(), cluster_mode)),
        metadata: Arc::clone(&metadata),
        binaries: Arc::clone(&stores.binaries),
        settings: http_settings(&config, &data_dir)?,
    };
    super::driver_access::start_relay(&site, parts.settings.spool_dir.clone(), drivers);
    let router = site.router(parts, access, meters, ports, hangups, runs)?;
    let mut signals = Signals::new()?;
    let stopped = async {
        tokio::select! {
            biased;
            reason = stopped => Ok(reason),
            what = stores.rolled_back => Ok(Ok(StopReason::ClusterChanged { what })),
            task = site.tasks.panicked() => Err(panicked(task)),
            failure = half_restored => Err(failure),
            failure = leave_on_signal(&handle, &mut signals) => Err(failure),
        }
    };
    let reason = serve_until(stopped, listener, https, router, &site).await?;
    if config.contexts.stops_drivers {
        stop_own_drivers(data_dir, &config, &mut signals).await?;
    }
    exit_code(reason)
}

fn panicked(task: impl Display) -> Failure {
    Failure::failed(format!(
        "the background task `{task}` panicked, which is a bug; restart this server"
    ))
}

/// Runs after the server has left the cluster, so that no context restarts on this host (E15).
async fn stop_own_drivers(
    data_dir: PathBuf,
    config: &Configuration,
    signals: &mut Signals,
) -> Result<(), Failure> {
    let address = config.cluster.member.address.clone();
    let stop = move || stop_drivers(&data_dir, &address);
    tokio::select! {
        biased;
        () = async { while !signals.next().await {} } => Err(Failure::failed(
            "stopped by a second signal before its drivers had ended",
        )),
        stopped = tokio::task::spawn_blocking(stop) => stopped.map_err(Failure::failed),
    }
}

/// What starts, verifies and kills drivers: on this host, or through a cluster manager.
fn launcher(
    config: &Configuration,
    data_dir: &Path,
    metadata: &Arc<dyn MetaDataDao>,
    surroundings: watch::Receiver<Surroundings>,
    port: &AttemptPort,
) -> Result<ClusterLauncher, Failure> {
    let program = doyen_support::own_program::path().map_err(Failure::failed)?;
    let settings = config.settings();
    let mut variables = BTreeMap::new();
    let (file, overrides, issuer) = match config.contexts.driver_access {
        DriverAccess::Direct => {
            variables = environment_of_drivers(config);
            config.source.snapshot.give(&mut variables);
            (
                config.source.file.as_deref(),
                settings.overrides_of_drivers(),
                None,
            )
        }
        DriverAccess::Servers => {
            let snapshot = without_stores(&settings, &config.source.snapshot);
            snapshot.map_err(Failure::usage)?.give(&mut variables);
            (None, Vec::new(), Some(port.clone()))
        }
    };
    let local = ServerLauncher::new(&program, file, data_dir, surroundings.clone());
    let local = local.map_err(Failure::failed)?;
    let target_policy = Reloadable::new(TargetPolicy::of_server(config));
    let job_environment = config.security.isolation.job_environment.clone();
    let address = &config.cluster.member.address;
    let local = local
        .with_stopping_server(config.contexts.stops_drivers.then_some(address))
        .with_isolation(target_policy.clone(), job_environment.clone())
        .with_overrides(overrides, variables)
        .with_issuer(issuer.clone());
    let mode = ClusterMode::new(ClusterSetup {
        settings,
        snapshot: Arc::clone(&config.source.snapshot),
        own: config.contexts.cluster_mode.clone(),
        has_connect: config.api.connect.is_some(),
        data_dir: data_dir.to_owned(),
        metadata: Arc::clone(metadata),
        surroundings,
        issuer,
        target_policy,
        job_environment,
    });
    let local = Arc::new(local);
    Ok(ClusterLauncher { mode, local })
}

fn effects(launcher: ClusterLauncher, binaries: Arc<dyn BinaryDao>) -> Arc<dyn Launcher> {
    Arc::new(Effects { launcher, binaries })
}

/// Half of the descriptors stay free for files, drivers and stores.
fn connections_max() -> usize {
    let files = getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX);
    let connections = usize::try_from(files / 2).unwrap_or(usize::MAX);
    if connections < CONNECTIONS_MAX {
        tracing::warn!(
            files,
            "busy connections can block probes: raise the limit of open files to 8192"
        );
    }
    connections.min(CONNECTIONS_MAX)
}

/// Serves HTTP until the process has stopped, and a little longer.
async fn serve_until<T>(
    stopped: impl Future<Output = Result<T, Failure>>,
    listener: TcpListener,
    https: Option<Https>,
    router: axum::Router,
    site: &Site<'_>,
) -> Result<T, Failure> {
    let limits = ServeLimits {
        idle_timeout: site.config.api.http.idle_timeout,
        drain: DRAIN,
        connections_max: connections_max(),
    };
    let (stop_http, http_stops) = oneshot::channel::<()>();
    let http_stops = async move {
        let _ = http_stops.await;
    };
    let listener = site.requests.adopt(listener)?;
    let serving = site
        .requests
        .runtime
        .spawn(api::serve_on(listener, https, router, limits, http_stops));
    let reason = stopped.await?;
    let _ = stop_http.send(());
    let _ = tokio::time::timeout(DRAIN.saturating_mul(2), serving).await;
    Ok(reason)
}

/// Starts the process of a server or driver, with TLS to the other members if that is configured.
pub(super) async fn start_host(
    parts: HostParts<impl Decider>,
    config: &Configuration,
    part: Part,
) -> Result<(HostHandle, JoinHandle<StopReason>), Failure> {
    let tls = super::connect::cluster_tls(config)?;
    host::start_as(parts, tls, part)
        .await
        .map_err(Failure::failed)
}

/// Leaves the cluster at the first signal; returns at the second.
async fn leave_on_signal(handle: &HostHandle, signals: &mut Signals) -> Failure {
    while !signals.next().await {
        tracing::info!("leaving the cluster; a second signal stops at once");
        handle.leave();
    }
    Failure::failed("stopped by a second signal before it had left the cluster")
}

fn log_start(
    config: &Configuration,
    listener: &TcpListener,
    data_dir: &Path,
) -> Result<(), Failure> {
    let http = listener.local_addr().map_err(Failure::failed)?;
    tracing::info!(
        %http,
        cluster = %config.cluster.member.address,
        data_dir = %data_dir.display(),
        strategy = %config.cluster.core.strategy(),
        "server started"
    );
    Ok(())
}

fn exit_code(reason: Result<StopReason, JoinError>) -> Result<u8, Failure> {
    let died = |error| Failure::failed(format!("the process host died: {error}"));
    Ok(match reason.map_err(died)? {
        StopReason::LeftOut { generation } => {
            tracing::warn!(%generation, "this server was downed and removed from the cluster; restart it to rejoin");
            exit::START_AGAIN
        }
        StopReason::ClusterChanged { what } => {
            tracing::error!("the store changed under this server, which must be restarted: {what}");
            exit::START_AGAIN
        }
        StopReason::Left | StopReason::DriverDone | StopReason::DriverFenced { .. } => {
            exit::STOPPED
        }
        StopReason::Reincarnate => exit::START_AGAIN,
    })
}

fn https(config: &Configuration) -> Result<Option<Https>, Failure> {
    let https = config.security.tls.https.as_ref().map(Https::open);
    https.transpose().map_err(Failure::usage)
}

/// The HTTP port opens before anything else, so that readiness can be asked.
async fn listen(config: &Configuration) -> Result<TcpListener, Failure> {
    let bind = &config.api.http.bind;
    let port = config.api.http.port;
    port::listen((bind.as_str(), port)).await.map_err(|error| {
        Failure::failed(format!(
            "cannot listen on {bind}:{port} for HTTP: {error}; set `spark.jobserver.port` to a \
             free port and `spark.jobserver.bind-address` to an address of this machine"
        ))
    })
}

/// The variables that the configuration refers to, also in Hadoop's files: drivers resolve it again.
fn environment_of_drivers(config: &Configuration) -> BTreeMap<String, String> {
    let mut environment = config.source.environment.clone();
    if let BinaryKind::Hdfs(options) = &config.storage.binaries {
        environment.extend(options.environment());
    }
    environment
}

fn data_dir(config: &Configuration) -> Result<PathBuf, Failure> {
    let folder = &config.storage.data_dir;
    let made = super::access::create_data_dir(folder, &config.security.access);
    let made = made.and_then(|()| std::fs::canonicalize(folder));
    made.map_err(|error| {
        Failure::failed(format!(
            "cannot use the data folder {}: {error}; set `doyen.data-dir` to a folder that this \
             user may write",
            folder.display()
        ))
    })
}

/// Drivers work with it: a folder that they refuse would fail every context.
fn check_cache(folder: &Path) -> Result<(), Failure> {
    match BinaryCache::open(folder, CACHE_BYTES_MAX) {
        Ok(_) => Ok(()),
        Err(BinaryError::Backend(refusal)) if refusal.kind() == ErrorKind::InvalidInput => {
            Err(Failure::usage(refusal))
        }
        Err(error) => Err(Failure::failed(error)),
    }
}

fn http_settings(config: &Configuration, data_dir: &Path) -> Result<HttpSettings, Failure> {
    let spool_dir = data_dir.join("spool");
    std::fs::create_dir_all(&spool_dir).map_err(|error| {
        Failure::failed(format!("cannot create {}: {error}", spool_dir.display()))
    })?;
    let mut http = HttpSettings::new(spool_dir, |text| {
        parse_untrusted(text).map_err(|error| error.to_string())
    });
    http.max_content_length = config.api.http.max_content_length;
    http.allowed_origins
        .clone_from(&config.api.http.allowed_origins);
    http.host_names.clone_from(&config.api.http.host_names);
    http.max_text_length = config.api.http.max_content_length;
    http.request_timeout = config.api.http.request_timeout;
    http.idle_timeout = config.api.http.idle_timeout;
    http.short_timeout = config.jobs.limits.short_timeout;
    http.context_creation_timeout = config.jobs.limits.context_creation_timeout;
    http.context_deletion_timeout = config.jobs.limits.context_deletion_timeout;
    let times = config.cluster.core.times();
    http.gateway_hold = times.operation_timeout();
    // If the store may take longer, readers wait longer too. A read may first wait for another.
    let longest_read = times
        .store_timeout()
        .saturating_add(Duration::from_millis(200));
    http.read_deadline = http.read_deadline.max(longest_read);
    let lost = times
        .store_unreachable_after()
        .saturating_add(times.store_timeout());
    http.store_lost_after = http.store_lost_after.max(lost);
    http.retention = config.jobs.limits.dao_cleanup_after;
    http.context_defaults = context_defaults(config);
    http.spark_master.clone_from(&config.contexts.spark_master);
    if let Some(text) = backend(&config.storage.store).access_warning() {
        tracing::warn!("{text}");
        http.warnings.push(text.to_owned());
    }
    if !is_loopback(&config.api.http.bind) && !config.security.access.logins.is_on() {
        let text = format!(
            "HTTP listens on {} without authentication: anyone who reaches it can run code",
            config.api.http.bind
        );
        tracing::warn!("{text}");
        http.warnings.push(text);
    }
    if config.isolation() == Some(Isolation::Missing) {
        let text = format!("{}; {}", isolation::WARNING, isolation::REMEDY);
        tracing::warn!("{text}");
        http.warnings.push(text);
    }
    Ok(http)
}

/// A context that says nothing else gets the server's engine, and its driver is placed by load.
fn context_defaults(config: &Configuration) -> Value {
    let mut defaults = config.contexts.defaults.clone();
    if let Some(tree) = defaults.as_object_mut() {
        let own = tree.entry("doyen").or_insert_with(|| json!({}));
        if let Some(own) = own.as_object_mut() {
            own.entry("engine")
                .or_insert_with(|| json!(config.contexts.engine));
            own.entry("placement").or_insert_with(|| json!("spread"));
        }
    }
    defaults
}

/// Keeps up to date what drivers are started with.
async fn follow(handle: HostHandle, surroundings: watch::Sender<Surroundings>) {
    let mut views = handle.watch_view();
    loop {
        let view = views.borrow_and_update().clone();
        let servers = view
            .members
            .iter()
            .filter(|member| member.role == Role::Server);
        let now = Surroundings {
            cluster: view.cluster.clone(),
            servers: servers
                .map(|member| member.identity.address.clone())
                .collect(),
        };
        surroundings.send_if_modified(|known| {
            let changed = *known != now;
            *known = now;
            changed
        });
        if views.changed().await.is_err() {
            return;
        }
    }
}

/// A server's effects: processes by the launcher, objects by the binary store.
struct Effects {
    launcher: ClusterLauncher,
    binaries: Arc<dyn BinaryDao>,
}

#[async_trait]
impl Launcher for Effects {
    async fn begin(&self, effect: Effect, reports: mpsc::Sender<EffectReport>) {
        let Effect::DeleteObjects { names } = effect else {
            self.launcher.begin(effect, reports).await;
            return;
        };
        let binaries = Arc::clone(&self.binaries);
        tokio::spawn(async move {
            for name in names {
                if let Err(error) = binaries.delete(&name).await {
                    tracing::warn!(name, "cannot delete an object of a removed job: {error}");
                }
            }
        });
    }
}

/// The gateway of the REST layer: the process's host.
struct HostGateway(HostHandle, Arc<ClusterMode>);

#[async_trait]
impl Gateway for HostGateway {
    async fn send(&self, request: GatewayRequest) -> Answer {
        self.0.send_command(|id| request.into_command(id)).await
    }

    fn view(&self) -> Arc<ClusterView> {
        self.0.view()
    }

    fn leave(&self) {
        self.0.leave();
    }

    async fn keep_pools(&self, pools: Vec<Pool>) {
        self.0.keep_pools(pools).await;
    }

    async fn waiting_for(&self, context: &ContextRecord) -> Option<String> {
        self.1.waiting_for(context).await
    }
}

/// The signals that stop a process.
pub(super) struct Signals {
    terminate: Signal,
    interrupt: Signal,
    asked: bool,
}

impl Signals {
    pub(super) fn new() -> Result<Self, Failure> {
        let on =
            |kind| signal(kind).map_err(|e| Failure::failed(format!("cannot handle signals: {e}")));
        Ok(Self {
            terminate: on(SignalKind::terminate())?,
            interrupt: on(SignalKind::interrupt())?,
            asked: false,
        })
    }

    /// Waits for a signal, and returns whether one came before it.
    pub(super) async fn next(&mut self) -> bool {
        tokio::select! {
            biased;
            _ = self.terminate.recv() => {}
            _ = self.interrupt.recv() => {}
        }
        std::mem::replace(&mut self.asked, true)
    }
}
