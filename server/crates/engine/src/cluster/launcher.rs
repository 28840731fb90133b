//! A server's effects for contexts in cluster mode: launch, proof of death and kill
//! (rules M1 and M3). All other effects pass on to the launcher of this host.

use super::clusters::{Cluster, Clusters};
use super::launch::{Launch, describe};
use super::staging::Staging;
use crate::launcher::Surroundings;
use crate::managers::executors::{end_executors, unconfirmed};
use crate::managers::manager::Target;
use crate::request_settings::RequestSettings;
use crate::spark::{Installation, JvmFolders, placed, server_python};
use crate::target::{OwnSettings, Purpose, TargetPolicy};
use crate::{environment, held, kerberos, managers};
use anyhow::anyhow;
use async_trait::async_trait;
use doyen_config::Settings as ServerSettings;
use doyen_config::features::cluster_mode::ClusterModeSettings;
use doyen_config::features::driver_access::DriverAccess;
use doyen_core::identity::{ContextId, Incarnation};
use doyen_core::input::{EffectReport, Verdict};
use doyen_core::jobs::application::executors::Earlier;
use doyen_core::jobs::application::{DeathCheck, is_cluster_mode};
use doyen_core::output::Effect;
use doyen_core::records::context::{ContextRecord, ContextState, IntentNumber};
use doyen_core::records::layout::Layout;
use doyen_core::store::decode;
use doyen_core::store::transaction::{Query, ReadOutcome};
use doyen_jobs::host_path::HostPath;
use doyen_runtime::launcher::Launcher;
use doyen_runtime::store::MetaDataDao;
use doyen_runtime::transport::attempts::AttemptPort;
use doyen_stores::binaries::hdfs::KeytabLogin;
use doyen_support::reloadable::Reloadable;
use doyen_support::task_runner::run_task;
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::{OnceCell, mpsc, watch};
use tokio::time::Instant;

/// How long a proof of death waits for the manager to say how the driver ended.
const DIAGNOSTICS_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a REST request waits for the cluster manager's status of a launch.
const DESCRIBE_WITHIN: Duration = Duration::from_secs(2);
const REFUSAL_LOG_INTERVAL: Duration = Duration::from_secs(60);

/// What cluster mode needs of its server.
pub struct ClusterSetup {
    pub settings: ServerSettings,
    pub snapshot: Arc<doyen_config::Snapshot>,
    pub own: ClusterModeSettings,
    /// Whether the Spark Connect gateway is on.
    pub has_connect: bool,
    pub data_dir: PathBuf,
    pub metadata: Arc<dyn MetaDataDao>,
    pub surroundings: watch::Receiver<Surroundings>,
    /// Issues the credentials of drivers that reach the stores through servers.
    pub issuer: Option<AttemptPort>,
    pub target_policy: Reloadable<TargetPolicy>,
    /// `doyen.job-environment`.
    pub job_environment: Vec<String>,
}

impl ClusterSetup {
    /// The login to HDFS, if drivers get it.
    pub(super) fn store_login(&self) -> Option<KeytabLogin> {
        kerberos::store_login(&self.settings, self.driver_access())
    }

    pub(super) const fn driver_access(&self) -> DriverAccess {
        match self.issuer {
            Some(_) => DriverAccess::Servers,
            None => DriverAccess::Direct,
        }
    }
}

/// Cluster mode of one server. It contacts nothing until a context or the configuration uses it.
pub struct ClusterMode {
    pub(super) setup: ClusterSetup,
    pub(super) clusters: Clusters,
    pub(super) staging: OnceCell<Staging>,
    /// What each launch of this server waits for.
    pub(super) waiting: Mutex<BTreeMap<(ContextId, IntentNumber), String>>,
    /// The drivers that are being checked with the manager, and whether the check includes a kill.
    checks: Mutex<BTreeSet<(Incarnation, bool)>>,
    /// By `spark.home`: finding PySpark starts a Python.
    installations: Mutex<BTreeMap<Option<String>, Installation>>,
    refusal_logged: Mutex<Option<Instant>>,
}

impl ClusterMode {
    pub fn new(setup: ClusterSetup) -> Arc<Self> {
        Arc::new(Self {
            setup,
            clusters: Clusters::default(),
            staging: OnceCell::new(),
            waiting: Mutex::default(),
            checks: Mutex::default(),
            installations: Mutex::default(),
            refusal_logged: Mutex::default(),
        })
    }

    /// A reload replaces its value.
    pub fn target_policy(&self) -> Reloadable<TargetPolicy> {
        self.setup.target_policy.clone()
    }

    /// What the start of a context waits for, as a noun phrase; `None` in client mode.
    pub async fn waiting_for(&self, context: &ContextRecord) -> Option<String> {
        if !matches!(
            context.state,
            ContextState::Started | ContextState::Restarting
        ) {
            return None;
        }
        if let Some(what) = self.launch_waits_for(&context.id) {
            return Some(what);
        }
        let asked = async {
            let cluster = self
                .cluster_of(&self.cluster_settings(&context.settings)?)
                .await?;
            let applications = match cluster.applications().await {
                Ok(applications) => applications,
                Err(why) => return Some(format!("the cluster manager: {why:#}")),
            };
            let mut live = applications.iter().filter(|app| !app.state.has_ended());
            live.find(|app| app.tag.is_for(&context.id)).map(describe)
        };
        tokio::time::timeout(DESCRIBE_WITHIN, asked).await.ok()?
    }

    fn launch_waits_for(&self, context: &ContextId) -> Option<String> {
        let waiting = held(&self.waiting);
        let mut launches = waiting.iter();
        launches
            .rfind(|((id, _), _)| id == context)
            .map(|(_, what)| what.clone())
    }

    /// This server's Spark for a context.
    pub(super) async fn spark(&self, context: &RequestSettings) -> anyhow::Result<Installation> {
        let server = &self.setup.settings;
        let environment = environment::allowed();
        let home = context.host_path(HostPath::SPARK_HOME);
        let known = held(&self.installations).get(&home).cloned();
        let spark = match known.filter(|spark| spark.home.is_dir()) {
            Some(spark) => spark,
            None => Installation::find(context, &server_python(server), &environment)
                .await
                .map_err(|why| anyhow!("cluster mode needs Spark on the servers too. {why}"))?,
        };
        held(&self.installations).insert(home, spark.clone());
        Ok(spark)
    }

    /// Where a context's driver runs.
    pub(super) fn target(
        &self,
        context: &RequestSettings,
        spark: &Installation,
        purpose: Purpose,
    ) -> anyhow::Result<Target> {
        let server = &self.setup.settings;
        let is_sent = !self
            .setup
            .own
            .worker_files
            .contains_key(kerberos::STORE_KEYTAB);
        let master = match server.is_set("spark.master") {
            true => server.spark_master.as_str(),
            false => "",
        };
        let own = OwnSettings {
            policy: &self.setup.target_policy.get(),
            environment: &environment::allowed(),
            store_login: self.setup.store_login().filter(|_| is_sent),
            impersonation: self.setup.own.impersonation.clone(),
        };
        placed::target(context, master, spark, own, purpose)
    }

    async fn cluster_of(&self, context: &RequestSettings) -> Option<Arc<Cluster>> {
        let spark = self.spark(context).await.ok()?;
        let target = self.target(context, &spark, Purpose::Supervise);
        let target = target.inspect_err(|why| self.log_refusal(why)).ok()?;
        Some(self.clusters.of(&target).ok()?.0)
    }

    fn settings(&self, text: &str) -> Option<RequestSettings> {
        RequestSettings::of_record(text, &self.setup.target_policy.get()).ok()
    }

    /// The settings of a context in cluster mode.
    fn cluster_settings(&self, text: &str) -> Option<RequestSettings> {
        is_cluster_mode(text).then(|| self.settings(text))?
    }

    fn log_refusal(&self, why: &anyhow::Error) {
        let mut last = held(&self.refusal_logged);
        if last.is_none_or(|at| at.elapsed() >= REFUSAL_LOG_INTERVAL) {
            *last = Some(Instant::now());
            tracing::warn!("a context's driver cannot be checked or killed: {why:#}");
        }
    }

    fn default_settings(&self) -> Option<RequestSettings> {
        self.cluster_settings(&self.setup.settings.context_defaults.to_string())
    }

    pub(super) async fn use_default_cluster(&self) {
        if let Some(defaults) = self.default_settings() {
            self.cluster_of(&defaults).await;
        }
    }

    /// Compiles the JVM part at the server's start, so that no launch has to wait for it.
    pub(super) async fn build_ahead(&self) {
        let Some(defaults) = self.default_settings() else {
            return;
        };
        let built = async {
            let spark = self.spark(&defaults).await?;
            let environment = environment::allowed();
            let data_dir = &self.setup.data_dir;
            let folders = JvmFolders::new(&defaults, data_dir, &spark, &environment);
            folders.complete_libraries().await;
            let part = folders.prepare(&|step| tracing::info!("{step}")).await;
            part.map_err(|error| anyhow!("{error}"))
        };
        if let Err(why) = built.await {
            tracing::warn!("contexts in cluster mode will not start: {why:#}");
        }
    }

    async fn record(&self, context: &ContextId) -> Option<ContextRecord> {
        let layout = Layout::new(&self.setup.surroundings.borrow().cluster.clone()?);
        let keys = [layout.context(context), layout.ended(context)];
        let ReadOutcome::Snapshot(found) = self.setup.metadata.read(Query::keys(keys)).await else {
            return None;
        };
        let (key, stored) = found.records.iter().next()?;
        let record = decode::<ContextRecord>(key, "a context", stored);
        Some(record.ok()?.value)
    }

    /// After the kill of a lost driver, in both deploy modes: the reaper watches its cluster from
    /// now on. If no attempt follows that would end its executors, they are ended here (rule E14).
    async fn end_lost_attempt(&self, context: &ContextId) -> Option<()> {
        let record = self.record(context).await?;
        let settings = self.settings(&record.settings)?;
        if settings.engine().as_deref() == Some("process") {
            return None;
        }
        let spark = self.spark(&settings).await.ok()?;
        let target = self.target(&settings, &spark, Purpose::Supervise);
        let warn =
            |why: anyhow::Error| tracing::warn!(context = record.name, "{}", unconfirmed(&why));
        let target = match (
            target.map_err(warn).ok()?,
            is_cluster_mode(&record.settings),
        ) {
            (target, _) if !managers::has_manager(&target.master) => return None,
            (target, true) => target,
            (target, false) => target.in_client_mode(),
        };
        // Invalid settings are reported later, when executors have to be ended.
        let _ = self.clusters.of(&target);
        let cluster = self.setup.surroundings.borrow().cluster.clone()?;
        let attempts = Earlier::of_ending(&cluster, &record)?;
        let warning = end_executors(&target, &attempts, Duration::MAX).await?;
        tracing::warn!(context = record.name, "{warning}");
        Some(())
    }

    /// Asks the context's cluster manager about a driver, after a kill if one is wanted. Returns
    /// how the driver ended if that is proved.
    async fn proof(&self, context: &ContextId, driver: Incarnation, kill: bool) -> Option<String> {
        let record = self.record(context).await?;
        let cluster = self
            .cluster_of(&self.cluster_settings(&record.settings)?)
            .await?;
        // A kill that is slow does not hold up the proof.
        let is_new = |kills: &bool| held(&self.checks).insert((driver, *kills));
        let kills = [kill, false].into_iter().find(is_new)?;
        let perform = |request| cluster.perform(request, "its driver did not stop");
        let mut check = DeathCheck::new(driver, kills);
        let mut how = None;
        if let Some(application) = run_task(&mut check, &self.setup.metadata, perform).await {
            let reported = tokio::time::timeout(
                DIAGNOSTICS_TIMEOUT,
                cluster.manager.diagnostics(&application),
            )
            .await;
            how = Some(format!(
                "{}: {}",
                application.id,
                reported.unwrap_or(application.detail)
            ));
        }
        held(&self.checks).remove(&(driver, kills));
        how
    }
}

/// Carries out the effects of a server in both deploy modes.
pub struct ClusterLauncher {
    pub mode: Arc<ClusterMode>,
    /// The launcher of this host.
    pub local: Arc<dyn Launcher>,
}

impl ClusterLauncher {
    /// This host answers first, since a worker may share it; the manager is asked if that is
    /// inconclusive.
    async fn check(&self, effect: Effect, reports: mpsc::Sender<EffectReport>) {
        let kill = matches!(effect, Effect::Kill { .. });
        if let Effect::Kill { context, .. } = &effect {
            let mode = Arc::clone(&self.mode);
            let context = context.clone();
            tokio::spawn(async move { mode.end_lost_attempt(&context).await });
        }
        let (sender, mut local) = mpsc::channel(1);
        self.local.begin(effect, sender).await;
        let mode = Arc::clone(&self.mode);
        tokio::spawn(async move {
            while let Some(mut report) = local.recv().await {
                if let EffectReport::Verified {
                    context,
                    driver: Some(driver),
                    verdict: verdict @ Verdict::Unknown,
                    last_output,
                } = &mut report
                    && let Some(how) = mode.proof(context, *driver, kill).await
                {
                    (*verdict, *last_output) = (Verdict::Dead, how);
                }
                let _ = reports.send(report).await;
            }
        });
    }
}

#[async_trait]
impl Launcher for ClusterLauncher {
    async fn begin(&self, effect: Effect, reports: mpsc::Sender<EffectReport>) {
        if let Effect::Launch { context, intent } = &effect
            && let Some(settings) = self.mode.cluster_settings(&context.settings)
        {
            let launch = Launch::new(Arc::clone(&self.mode), context, *intent, settings);
            tokio::spawn(launch.run(reports));
        } else if let Effect::Verify {
            context,
            owner: None,
        } = &effect
            && let Some(cause) = self.mode.launch_waits_for(context)
        {
            let context = context.clone();
            let report = EffectReport::LaunchWaiting { context, cause };
            tokio::spawn(async move { reports.send(report).await });
        } else if matches!(effect, Effect::Verify { .. } | Effect::Kill { .. }) {
            self.check(effect, reports).await;
        } else {
            self.local.begin(effect, reports).await;
        }
    }
}
