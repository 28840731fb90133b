//! One launch in cluster mode: prepares its submissions, and makes them when core's [`LaunchTask`]
//! says so (rules M1, M5).

use super::clusters::Cluster;
use super::jar_dir::SharedJars;
use super::launcher::ClusterMode;
use super::package::{Content, LaunchSecret, PROGRAMS, Package, SECRET, checksums};
use super::reach::Needs;
use super::staging::{Offer, StagedLaunch, Staging, program_checksums};
use crate::environment::{ATTEMPT, mark};
use crate::held;
use crate::kerberos::Impersonators;
use crate::managers::executors::end_executors;
use crate::managers::manager::{
    Application, HOST_JAR, Manager, State, Submission, SubmitError, Tag, Target,
};
use crate::request_settings::RequestSettings;
use crate::spark::secrets::Split;
use crate::spark::site_files;
use crate::spark::{Installation, JvmFolders, JvmPart, admits_python, is_for_application};
use crate::target::Purpose;
use anyhow::{Context, anyhow};
use doyen_config::BinaryKind;
use doyen_config::drivers::DriverConfig;
use doyen_config::versioned_defaults::DefaultsVersion;
use doyen_core::identity::{ClusterId, ContextId, Incarnation};
use doyen_core::input::EffectReport;
use doyen_core::jobs::application::executors::Earlier;
use doyen_core::jobs::application::{
    Launch as LaunchTask, LaunchError, ManagerRequest, ManagerResponse,
};
use doyen_core::jobs::compilation;
use doyen_core::jobs::relay::AttemptId;
use doyen_core::records::context::{ContextRecord, IntentNumber};
use doyen_core::records::job::JobError;
use doyen_support::task_runner::run_task;
use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use tokio::sync::mpsc;

/// The memory overhead that Spark gives the pods of a Python application. It sees ours as a jar.
const PYTHON_OVERHEAD: (&str, &str) = ("spark.kubernetes.memoryOverheadFactor", "0.4");

/// YARN's application master otherwise fails an application that starts Spark after 100 s.
const YARN_WAIT: (&str, &str) = ("spark.yarn.am.waitTime", "365d");

const PREPARATION: &str = "the server to prepare its launch";

/// See the module.
pub(super) struct Launch {
    mode: Arc<ClusterMode>,
    record: ContextRecord,
    context: ContextId,
    name: String,
    intent: IntentNumber,
    settings: RequestSettings,
}

/// What all submissions of a launch have in common.
struct PreparedLaunch {
    cluster: ClusterId,
    spark: Installation,
    part: JvmPart,
    needs: Needs,
    split: Split,
    /// The value of [`PROGRAMS`].
    programs: String,
    /// Where the jars go, if not over the staging port.
    jar_dir: Option<PathBuf>,
}

/// Carries out the requests of a prepared launch.
struct Submitter<'a> {
    launch: &'a Launch,
    prepared: PreparedLaunch,
    staging: &'a Staging,
    cluster: Arc<Cluster>,
    /// With this context's own settings.
    manager: Arc<dyn Manager>,
    /// The last submission, whose package is served.
    offer: Mutex<Option<(Tag, Offer)>>,
}

impl Submitter<'_> {
    async fn perform(&self, request: ManagerRequest) -> ManagerResponse {
        match request {
            ManagerRequest::Submit => self.submit().await,
            ManagerRequest::ListApplications => self.list().await,
            other => unreachable!("a launch does not ask for {other:?}"),
        }
    }

    async fn submit(&self) -> ManagerResponse {
        *held(&self.offer) = None;
        let (offer, submission) = match self.launch.offer(self.staging, &self.prepared) {
            Ok(offered) => offered,
            Err(error) => return ManagerResponse::CannotStart(error.to_string()),
        };
        *held(&self.offer) = Some((submission.tag, offer));
        let outcome = self.manager.submit(&submission).await;
        if let Err(SubmitError::Unknown(why)) = &outcome {
            self.launch.waits_for(format!("the cluster manager: {why}"));
        }
        ManagerResponse::Submitted(submission.tag, outcome)
    }

    /// Also notes what the launch waits for.
    async fn list(&self) -> ManagerResponse {
        let listed = self.cluster.applications().await;
        if let Some((tag, offer)) = &*held(&self.offer) {
            if let Some(why) = offer.failure() {
                return ManagerResponse::CannotStart(why);
            }
            let own = listed
                .as_deref()
                .map(|all| Application::deciding(all, tag.driver()));
            match own.map(|own| own.filter(|own| !own.state.has_ended())) {
                Err(why) => self
                    .launch
                    .waits_for(format!("the cluster manager: {why:#}")),
                Ok(Some(Application { id, detail, .. })) if offer.was_fetched() => {
                    self.launch
                        .waits_for(format!("the driver of {id} ({detail}) to reach the store"));
                }
                Ok(Some(application)) => self.launch.waits_for(describe(application)),
                Ok(None) => {}
            }
        }
        ManagerResponse::Applications(listed.ok())
    }
}

impl Launch {
    pub(super) fn new(
        mode: Arc<ClusterMode>,
        context: &ContextRecord,
        intent: IntentNumber,
        settings: RequestSettings,
    ) -> Self {
        let launch = Self {
            mode,
            record: context.clone(),
            context: context.id.clone(),
            name: context.name.clone(),
            intent,
            settings,
        };
        launch.waits_for(PREPARATION.to_owned());
        launch
    }

    pub(super) async fn run(self, reports: mpsc::Sender<EffectReport>) {
        let error = self.submit(&reports).await.err().map(|error| {
            let why = format!("{error:#}");
            let (why, output) = why.split_once('\n').unwrap_or((&why, ""));
            let what = format!("the driver of `{}` was not started: {why}", self.name);
            JobError {
                stack: output.to_owned(),
                ..JobError::new("doyen.LaunchFailed", what)
            }
        });
        let report = EffectReport::Launched {
            context: self.context.clone(),
            intent: self.intent,
            error,
        };
        let _ = reports.send(report).await;
        held(&self.mode.waiting).remove(&(self.context, self.intent));
    }

    fn waits_for(&self, what: String) {
        let key = (self.context.clone(), self.intent);
        let mut waiting = held(&self.mode.waiting);
        if waiting.get(&key).is_some_and(|last| *last != what) {
            tracing::info!(context = self.name, "the launch waits for {what}");
        }
        waiting.insert(key, what);
    }

    async fn submit(&self, reports: &mpsc::Sender<EffectReport>) -> anyhow::Result<()> {
        let setup = &self.mode.setup;
        let id = setup.surroundings.borrow().cluster.clone();
        let id = id.context("this server knows no cluster yet")?;
        let spark = self.mode.spark(&self.settings).await?;
        let target = self.mode.target(&self.settings, &spark, Purpose::Launch)?;
        let impersonators = Impersonators::of(&target.environment, target.impersonation.as_ref());
        if let Some(login) = setup.store_login() {
            impersonators.check_store_login(&login)?;
        }
        impersonators.check_settings(&target.properties)?;
        let needs = Needs::of(
            &setup.settings,
            setup.data_dir.clone(),
            setup.driver_access(),
        );
        needs.check_master(&target.master).await?;
        let (cluster, manager) = self.mode.clusters.of(&target)?;
        let folders = JvmFolders::new(&self.settings, &setup.data_dir, &spark, &target.environment);
        let progress = |_: &str| self.waits_for(compilation::WAITING_FOR.to_owned());
        let part = folders.prepare_for(&self.context, reports, &progress);
        let part = part.await?;
        self.waits_for(PREPARATION.to_owned());
        let split = self.split(&id, &target).await;
        let programs = program_checksums(setup.own.programs_dir.clone()).await;
        let is_standalone = target.master.starts_with("spark://");
        let prepared = PreparedLaunch {
            cluster: id,
            spark,
            part,
            needs,
            split,
            programs: programs.map_err(|e| anyhow!("cannot read the workers' programs: {e}"))?,
            jar_dir: setup.own.jar_dir.clone().filter(|_| is_standalone),
        };
        let host = setup.settings.cluster.address.host();
        let own = &setup.own;
        let open = || Staging::open(host, own.staging_port, own.programs_dir.clone());
        let staging = self.mode.staging.get_or_try_init(open).await?;
        self.waits_for("the cluster manager to accept the driver".to_owned());
        let mut task = LaunchTask::new(prepared.cluster.clone(), self.context.clone(), self.intent);
        let submitter = Submitter {
            launch: self,
            prepared,
            staging,
            cluster,
            manager,
            offer: Mutex::default(),
        };
        match run_task(&mut task, &setup.metadata, |request| {
            submitter.perform(request)
        })
        .await
        {
            Ok(()) => Ok(()),
            Err(LaunchError::Ended(application)) => {
                let how = submitter.cluster.manager.diagnostics(&application).await;
                Err(anyhow!("its application {} ended: {how}", application.id))
            }
            Err(LaunchError::Refused(why)) => Err(anyhow!(why)),
            Err(other) => Err(anyhow!("{other:?}")),
        }
    }

    /// Rule E14. Returns a warning if some may still run.
    async fn end_earlier_executors(&self, id: &ClusterId, target: &Target) -> Option<String> {
        // The driver has no incarnation yet, so the intent alone orders attempts.
        let tag = Tag::new(id, &self.context, self.intent, Incarnation(0));
        let earlier = Earlier::before(tag, &self.record)?;
        self.waits_for("the executors of its previous attempt to end".to_owned());
        let timeout = self.mode.setup.settings.core.times().driver_take;
        let warning = end_executors(target, &earlier, timeout).await?;
        tracing::warn!(context = self.name, "{warning}");
        Some(warning)
    }

    /// Spark's settings with Doyen's additions. Waits for the end of earlier attempts' executors.
    async fn split(&self, id: &ClusterId, target: &Target) -> Split {
        let mut split = Split::of(&target.properties, &target.master);
        let of_files = site_files::warnings(&target.spark_home, &target.environment);
        split.warnings.extend(of_files);
        for warning in &split.warnings {
            tracing::warn!(context = self.name, "{warning}");
        }
        let overlap = self.end_earlier_executors(id, target).await;
        split.warnings.extend(overlap);
        if target.master.starts_with("k8s://") && admits_python(&self.settings) {
            let (key, factor) = PYTHON_OVERHEAD;
            split
                .submitted
                .entry(key.into())
                .or_insert_with(|| factor.into());
        }
        if target.master == "yarn" && is_for_application(&self.settings) {
            let (key, time) = YARN_WAIT;
            split.submitted.insert(key.into(), time.into());
        }
        let name = split.submitted.entry("spark.app.name".into());
        name.or_insert_with(|| self.name.clone());
        split
    }

    /// Each submission has a driver incarnation of its own, so at most one takes the context (E2).
    fn offer(
        &self,
        staging: &Staging,
        prepared: &PreparedLaunch,
    ) -> io::Result<(Offer, Submission)> {
        let driver = Incarnation(getrandom::u64().map_err(|e| io::Error::other(e.to_string()))?);
        let tag = Tag::new(&prepared.cluster, &self.context, self.intent, driver);
        let part = &prepared.part;
        let has_connect = self.mode.setup.has_connect;
        let connect_jar = part.connect_jar.iter().filter(|_| has_connect);
        let mut files = by_name(part.libraries.iter().chain(connect_jar).cloned());
        let pyspark = files_of(&prepared.spark.home.join("python/lib"), "zip")?;
        let package = Package {
            libraries: checksums(&files)?,
            pyspark: checksums(&pyspark)?,
            ..self.package(prepared, driver)?
        };
        files.extend(pyspark);
        files.insert(HOST_JAR.to_owned(), prepared.part.jar.clone());
        let secret = LaunchSecret::draw()?;
        let staged = StagedLaunch {
            token: secret.token(),
            files,
            package: Some(secret.seal(&package)?),
            failure: None,
        };
        let mut offer = staging.offer(tag, staged);
        if let Some(folder) = &prepared.jar_dir {
            offer.jars = Some(SharedJars::write(folder, &prepared.part.jar, tag)?);
        }
        let own = [
            (SECRET, secret.0),
            (PROGRAMS, prepared.programs.clone()),
            (ATTEMPT, mark(&self.context, driver)),
        ];
        let mut environment = prepared.split.driver_variables.clone();
        environment.extend(own.map(|(name, value)| (name.to_owned(), value)));
        let submission = Submission {
            tag,
            jar: prepared.part.jar.clone(),
            jar_url: offer.jar_url(),
            tag_jar_url: offer.tag_jar_url(),
            staging_url: offer.url.clone(),
            properties: prepared.split.submitted.clone(),
            environment,
            executor_environment: prepared.split.executor_variables.clone(),
        };
        Ok((offer, submission))
    }

    fn package(&self, prepared: &PreparedLaunch, driver: Incarnation) -> io::Result<Package> {
        let setup = &self.mode.setup;
        let access = setup.driver_access();
        let mut config =
            DriverConfig::of(&setup.settings, &setup.snapshot, access).map_err(io::Error::other)?;
        config.select_defaults(DefaultsVersion::of_context(&self.record.settings));
        let mut worker_files = setup.own.worker_files.clone();
        worker_files.retain(|key, _| access.ships(key));
        config
            .files
            .retain(|key, _| !worker_files.contains_key(key));
        // The configuration is resolved, so the variables that it refers to stay on the server.
        let mut variables = BTreeMap::new();
        let mut hadoop = BTreeMap::new();
        if let Some(issuer) = &setup.issuer {
            let attempt = AttemptId::new(self.context.clone(), self.intent, driver);
            crate::variables::add_secret(&mut variables, issuer.issue(&attempt)?);
        } else if let BinaryKind::S3(options) = &setup.settings.binaries {
            variables = options.variables_for_workers();
        } else if let BinaryKind::Hdfs(options) = &setup.settings.binaries {
            variables = options.environment();
            let folder = |name| std::env::var_os(name).map(PathBuf::from);
            let home = || Some(folder("HADOOP_HOME")?.join("etc/hadoop"));
            if let Some(folder) = folder("HADOOP_CONF_DIR").or_else(home) {
                hadoop = files_of(&folder, "xml")?;
            }
            // The objects belong to the server's user, whoever runs the worker.
            let user = std::env::var("HADOOP_USER_NAME").ok();
            let user = user.or_else(|| whoami::username().ok());
            variables.extend(user.map(|user| ("HADOOP_USER_NAME".to_owned(), user)));
        }
        let read = |files: BTreeMap<String, PathBuf>| -> io::Result<BTreeMap<String, Content>> {
            let files = files.into_iter();
            files
                .map(|(name, path)| Ok((name, Content::read(&path)?)))
                .collect()
        };
        Ok(Package {
            cluster: prepared.cluster.clone(),
            context: self.context.clone(),
            intent: self.intent,
            driver,
            servers: setup.surroundings.borrow().servers.clone(),
            config: config.tree,
            files: read(config.files)?,
            worker_files,
            hadoop: read(hadoop)?,
            variables,
            withheld: prepared.split.withheld.clone(),
            executor_variables: prepared.split.executor_variables.keys().cloned().collect(),
            jvm_variables: [&prepared.split.variable_names[..], &setup.job_environment].concat(),
            warnings: prepared.split.warnings.clone(),
            needs: prepared.needs.clone(),
            work_dir: setup.own.work_dir.clone(),
            spark_version: prepared.spark.version.clone(),
            scala: prepared.spark.scala.clone(),
            libraries: BTreeMap::new(),
            pyspark: BTreeMap::new(),
        })
    }
}

/// Describes what the launch is waiting for, given the state of its application.
pub(super) fn describe(application: &Application) -> String {
    let Application { id, detail, .. } = application;
    match application.state {
        State::Waiting => detail.clone(),
        _ => format!("{id} ({detail}) to start"),
    }
}

/// A missing folder counts as empty.
fn files_of(folder: &Path, extension: &str) -> io::Result<BTreeMap<String, PathBuf>> {
    let paths: io::Result<Vec<PathBuf>> = std::fs::read_dir(folder)
        .and_then(|entries| entries.map(|entry| Ok(entry?.path())).collect());
    let mut paths = match paths {
        Ok(paths) => paths,
        Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
        Err(error) => {
            let text = format!("cannot list {}: {error}", folder.display());
            return Err(io::Error::new(error.kind(), text));
        }
    };
    paths.retain(|path| path.extension().is_some_and(|found| found == extension));
    Ok(by_name(paths.into_iter()))
}

fn by_name(paths: impl Iterator<Item = PathBuf>) -> BTreeMap<String, PathBuf> {
    let named = |path: PathBuf| Some((path.file_name()?.to_str()?.to_owned(), path));
    paths.filter_map(named).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unreadable_folder_is_not_empty() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("core-site.xml");
        assert!(files_of(&file, "xml").unwrap().is_empty());
        std::fs::write(&file, "").unwrap();
        assert_eq!(files_of(folder.path(), "xml").unwrap().len(), 1);
        let error = files_of(&file, "xml").unwrap_err().to_string();
        assert!(error.contains("core-site.xml"), "{error}");
    }
}
