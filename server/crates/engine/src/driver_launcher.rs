//! The effects of a driver: engine and jobs (rules E4 and J).
//!
//! ```text
//! StartEngine ─> keeper ─> engine child ─> EngineReady ... EngineEnded
//! StartJob    ─> JobRunning ─> JobFinished | JobFailed | JobExited | JobKilled
//!             └> JobRefused | JobFailed | JobKilled
//! ```

use super::base::EngineBase;
use super::copies::Copies;
pub use super::driver_setup::{
    BinaryFetcher, DriverSetup, EngineDefaults, NotFetched, ResultStore,
};
use super::job::{self, JobControl, JobEnd, JobFiles, raised, unless_over};
use super::keeper_client::Keeper;
pub use super::keeper_client::KeeperCommand;
use super::managers::executors::Succession;
use super::output::Capture;
use super::paths::DriverFolder;
use super::request_settings::RequestSettings;
use super::result::keep_result;
use super::spark::placed::PLACED;
use super::spark::{
    ApplicationSpare, ConnectService, SparkEngine, Submitter, grace_of, has_proxy_user,
    is_for_application, needs_setup,
};
use super::spark_view::SparkView;
use super::target::TargetPolicy;
use super::{
    application, environment, held, host_fault, job_defaults, kerberos, process_engine,
    program_link,
};
use async_trait::async_trait;
use doyen_config::context_settings::restart;
use doyen_config::features::projects::ProjectSettings;
use doyen_core::identity::JobId;
use doyen_core::input::EffectReport;
use doyen_core::output::Effect;
use doyen_core::records::context::ContextRecord;
use doyen_core::records::job::{JobError, JobRecord};
use doyen_jobs::project::SESSION_ENGINE;
use doyen_runtime::clock::Clock;
use doyen_runtime::launcher::Launcher;
use doyen_stores::logs::status::Inspection;
use doyen_support::net::tunnel::Stop;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;
use tokio::sync::{mpsc, watch};
use tokio::time::timeout;

/// How long jobs may take to end once their engine is gone.
const JOBS_END_WITHIN: Duration = Duration::from_secs(8);
/// The limit of a grace period when the context stops. Core gives an engine 60 s to end.
const GRACE_AT_STOP_MAX: Duration = Duration::from_secs(30);
/// How long the processes of applications may take to end after SIGKILL.
const KILLED_WITHIN: Duration = Duration::from_secs(2);

/// Carries out the effects of one driver.
pub struct DriverLauncher {
    shared: Arc<Shared>,
}

struct Shared {
    setup: Arc<DriverSetup>,
    folder: DriverFolder,
    /// Added to the environment of the engine and its jobs.
    variables: BTreeMap<String, String>,
    /// Set to stop the engine; closed with this launcher.
    stop: watch::Sender<bool>,
    engine: watch::Sender<Option<Arc<Engine>>>,
    jobs: Mutex<BTreeMap<JobId, watch::Sender<bool>>>,
    /// Results that wait for the store (J4).
    spooled: watch::Sender<usize>,
    /// Keys of the server's file that jobs get, as JSON.
    job_defaults: OnceLock<Arc<str>>,
    /// What the server's file gives to every context.
    context_defaults: OnceLock<RequestSettings>,
    succession: OnceLock<Succession>,
    target_policy: OnceLock<TargetPolicy>,
    projects: OnceLock<ProjectSettings>,
    view: Arc<SparkView>,
    clock: OnceLock<Clock>,
    /// When the lease expires, by `CLOCK_BOOTTIME` (E7).
    lease: watch::Sender<Option<u64>>,
}

struct Engine {
    base: EngineBase,
    runner: Runner,
    gone: watch::Sender<Option<JobError>>,
    /// The grace periods of the applications that run.
    graces: Mutex<BTreeMap<JobId, Duration>>,
}

/// What runs the jobs of an engine.
enum Runner {
    /// Each job is a process.
    Process,
    /// One JVM runs all jobs.
    Spark(Box<SparkEngine>),
    /// The one job is a call of `spark-submit`.
    Submit(Box<Submitter>),
    /// The same, in a JVM that was started before.
    Warm(Box<ApplicationSpare>),
}

impl DriverLauncher {
    /// Starts nothing yet.
    ///
    /// # Errors
    /// The context's id is not a valid file name.
    pub fn new(setup: DriverSetup) -> io::Result<Self> {
        Self::with_variables(setup, BTreeMap::new())
    }

    /// The same, with more variables in the environment of the engine and its jobs.
    #[doc(hidden)]
    pub fn with_variables(
        setup: DriverSetup,
        variables: BTreeMap<String, String>,
    ) -> io::Result<Self> {
        let folder = DriverFolder::new(&setup.data_dir, &setup.context)?;
        Ok(Self {
            shared: Arc::new(Shared {
                setup: Arc::new(setup),
                folder,
                variables,
                stop: watch::Sender::new(false),
                engine: watch::Sender::new(None),
                jobs: Mutex::default(),
                spooled: watch::Sender::new(0),
                job_defaults: OnceLock::new(),
                context_defaults: OnceLock::new(),
                succession: OnceLock::new(),
                target_policy: OnceLock::new(),
                projects: OnceLock::new(),
                view: Arc::default(),
                clock: OnceLock::new(),
                lease: watch::Sender::new(None),
            }),
        })
    }

    /// Drops these named objects, and asks the engine for the others and for the progress of jobs.
    /// `None` if it ends before it answers.
    pub(super) async fn inspect(&self, drop: &BTreeSet<String>) -> Option<Inspection> {
        let engine = self.shared.engine.borrow().clone();
        match engine.as_ref().and_then(|engine| engine.runner.spark()) {
            Some(spark) => spark.inspect(drop).await,
            None => Some(Inspection::default()),
        }
    }

    /// Starts Spark Connect's service, unless it runs. `None` if no Spark is there now.
    pub(super) async fn start_connect(&self) -> Option<Result<ConnectService, String>> {
        let engine = self.shared.engine.borrow().clone()?;
        engine.runner.spark()?.start_connect().await
    }

    /// Whether the session or query was there to end. `None` if no Spark is there now.
    pub(super) async fn stop_in_connect(&self, request: &Stop) -> Option<bool> {
        let engine = self.shared.engine.borrow().clone()?;
        engine.runner.spark()?.stop_in_connect(request).await
    }

    pub(super) fn view(&self) -> &SparkView {
        &self.shared.view
    }

    /// Has the engine tag its application, and end the executors of earlier attempts (E14).
    #[doc(hidden)]
    pub fn set_succession(&self, succession: Succession) {
        let _ = self.shared.succession.set(succession);
    }

    /// Limits the masters and logins that this driver uses itself.
    #[doc(hidden)]
    pub fn set_target_policy(&self, policy: TargetPolicy) {
        let _ = self.shared.target_policy.set(policy);
    }

    /// Sets how requirements are installed, and how much output a run may store.
    #[doc(hidden)]
    pub fn set_project_settings(&self, settings: ProjectSettings) {
        let _ = self.shared.projects.set(settings);
    }

    /// The settings that the server gives to every context, as JSON. A Spark that they name is the host's.
    #[doc(hidden)]
    pub fn set_context_defaults(&self, defaults: &str) {
        let defaults = RequestSettings::of_operator(defaults).unwrap_or_default();
        let _ = self.shared.context_defaults.set(defaults);
    }

    /// Sets the JSON object that the configuration of every job is merged over.
    #[doc(hidden)]
    pub fn set_job_defaults(&self, defaults: Arc<str>) {
        let _ = self.shared.job_defaults.set(defaults);
    }
}

#[async_trait]
impl Launcher for DriverLauncher {
    fn set_clock(&self, clock: Clock) {
        let _ = self.shared.clock.set(clock);
    }

    async fn begin(&self, effect: Effect, reports: mpsc::Sender<EffectReport>) {
        let shared = Arc::clone(&self.shared);
        match effect {
            Effect::StartEngine { context } => {
                tokio::spawn(async move { shared.run_engine(*context, reports).await });
            }
            Effect::Lease { until } => {
                // Without the clock the lease counts as expired.
                let until = shared
                    .clock
                    .get()
                    .map_or(0, |clock| clock.boot_nanos(until));
                shared.lease.send_replace(Some(until));
            }
            Effect::Adopt { context } => {
                let engine = shared.engine.borrow().clone();
                if let Some(engine) = engine {
                    engine.adopt(&context);
                }
            }
            Effect::StopEngine => {
                shared.stop.send_replace(true);
            }
            Effect::StartJob { job } => {
                let kill = watch::Sender::new(false);
                let killed = kill.subscribe();
                held(&shared.jobs).insert(job.id.clone(), kill);
                tokio::spawn(async move { shared.run_job(*job, killed, reports).await });
            }
            Effect::KillJob { job } => {
                let kill = held(&shared.jobs).get(&job).cloned();
                if let Some(kill) = kill {
                    kill.send_replace(true);
                } else {
                    // The job is not running: it has ended, or never started.
                    let rung = "cancelled".to_owned();
                    let report = EffectReport::JobKilled { job, rung };
                    tokio::spawn(async move { reports.send(report).await });
                }
            }
            Effect::Launch { .. }
            | Effect::Verify { .. }
            | Effect::Kill { .. }
            | Effect::DeleteObjects { .. } => {
                tracing::error!("an effect of a server came to a driver: {effect:?}");
            }
        }
    }
}

impl Shared {
    /// One engine, from its start to its end.
    async fn run_engine(&self, context: ContextRecord, reports: mpsc::Sender<EffectReport>) {
        let (orderly, error) = match self.prepare(context, reports.clone()) {
            Ok(base) => {
                let keeper = Arc::clone(&base.keeper);
                let end = self.run_prepared(base, &reports).await;
                if keeper.has_ended_cleanly() {
                    // Without the note, a server reads the process table.
                    let _ = self.setup.lock.note_clean_end(self.setup.incarnation);
                }
                end
            }
            Err(error) => (false, Some(error)),
        };
        let report = EffectReport::EngineEnded { orderly, error };
        let report = host_fault::publish(report, self.folder.path());
        // Removes sockets, shuffle files and copies of binaries. Logs are kept.
        for folder in [self.folder.temporary(), self.folder.packages()] {
            let _ = std::fs::remove_dir_all(folder);
        }
        let _ = reports.send(report).await;
    }

    fn prepare(
        &self,
        context: ContextRecord,
        reports: mpsc::Sender<EffectReport>,
    ) -> Result<EngineBase, JobError> {
        let refuse = |message: String| JobError::new("doyen.EngineFailed", message);
        let target_policy = self.target_policy.get().cloned().unwrap_or_default();
        let settings =
            RequestSettings::of_record(&context.settings, &target_policy).map_err(refuse)?;
        let setup = Arc::clone(&self.setup);
        let mut environment = self.variables.clone();
        environment.extend(environment::of_attempt(&setup.context, setup.incarnation));
        let temporary = self.folder.temporary().to_string_lossy().into_owned();
        environment.insert("TMPDIR".into(), temporary);
        kerberos::withhold_store_login(&mut environment, has_proxy_user(&settings));
        if std::env::var_os(PLACED).is_some() {
            super::keeper_client::require_sweep();
        }
        let started = job::make_folders(&self.folder)
            .and_then(|()| match environment.contains_key(environment::PROGRAM) {
                true => program_link::make(&self.folder, &setup.keeper.program),
                false => Ok(()),
            })
            .and_then(|()| Keeper::start(&setup.keeper, &setup.lock, &environment));
        let keeper = started.map_err(|e| {
            let error = refuse(format!("the engine cannot be started: {e}"));
            host_fault::tagged(Some(host_fault::of_own_step(&e)), error)
        })?;
        Ok(EngineBase {
            copies: Copies::new(self.folder.packages()),
            folder: self.folder.clone(),
            succession: self.succession.get().copied(),
            target_policy,
            projects: self.projects.get().cloned().unwrap_or_default(),
            adopted: OnceLock::new(),
            view: Arc::clone(&self.view),
            setup,
            context,
            settings,
            environment,
            keeper,
            reports,
        })
    }

    async fn run_prepared(
        &self,
        base: EngineBase,
        reports: &mpsc::Sender<EffectReport>,
    ) -> (bool, Option<JobError>) {
        let keeper = Arc::clone(&base.keeper);
        keeper.follow_lease(self.lease.subscribe()).await;
        let mut stop = self.stop.subscribe();
        let started = tokio::select! {
            biased;
            () = raised(&mut stop) => {
                keeper.end().await;
                return (true, None);
            }
            started = start_runner(&base) => started,
        };
        let runner = match started {
            Ok(runner) => runner,
            Err(error) => {
                let error = host_fault::diagnose(self.judge(&base, error), self.folder.path());
                keeper.end().await;
                return (false, Some(error));
            }
        };
        let spark = runner.spark();
        let ready = EffectReport::EngineReady {
            application_id: spark.and_then(|spark| spark.application_id.clone()),
            url: spark.and_then(|spark| spark.url.clone()),
        };
        let engine = Arc::new(Engine {
            base,
            runner,
            gone: watch::Sender::new(None),
            graces: Mutex::default(),
        });
        self.engine.send_replace(Some(Arc::clone(&engine)));
        let _ = reports.send(ready).await;
        let error = tokio::select! {
            biased;
            () = raised(&mut stop) => None,
            error = engine.ended() => Some(error),
        };
        self.view.spark_stopped();
        self.end_jobs(&engine, error.as_ref()).await;
        if let (None, Some(spark)) = (&error, engine.runner.spark()) {
            spark.stop().await;
        }
        self.engine.send_replace(None);
        keeper.end().await;
        (error.is_none(), error)
    }

    fn judge(&self, base: &EngineBase, error: JobError) -> JobError {
        host_fault::unless_chosen(error, base.job_settings(), self.context_defaults.get())
    }

    /// Jobs of an engine that is stopped are killed; those of one that died fail with it.
    async fn end_jobs(&self, engine: &Engine, error: Option<&JobError>) {
        match error {
            Some(error) => {
                engine.gone.send_replace(Some(error.clone()));
            }
            None => {
                for kill in held(&self.jobs).values() {
                    kill.send_replace(true);
                }
            }
        }
        let all_over = async || {
            while !held(&self.jobs).is_empty() {
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        };
        let grace = held(&engine.graces)
            .values()
            .max()
            .copied()
            .filter(|_| error.is_none());
        let limit = JOBS_END_WITHIN + grace.unwrap_or_default().min(GRACE_AT_STOP_MAX);
        if timeout(limit, all_over()).await.is_err() {
            tracing::error!("jobs did not end with their engine in time");
            if grace.is_some() {
                // A script must end before Spark stops.
                let why = JobError::new("doyen.EngineEnded", "the context was stopped");
                engine.gone.send_replace(Some(why));
                let _ = timeout(KILLED_WITHIN, all_over()).await;
            }
        }
    }

    async fn run_job(
        &self,
        job: JobRecord,
        kill: watch::Receiver<bool>,
        reports: mpsc::Sender<EffectReport>,
    ) {
        let id = job.id.clone();
        if *self.spooled.borrow() > 0
            && let Ok(files) = JobFiles::of(&self.folder, &job)
        {
            files.note("this job waits until the binary store has taken an earlier job's result");
        }
        let report = match self.engine_for_job(kill.clone()).await {
            Ok(engine) => {
                let gone = engine.gone.subscribe();
                let control = JobControl {
                    kill,
                    gone,
                    grace: None,
                };
                let report = self.run_on(&engine, &job, control, &reports).await;
                held(&engine.graces).remove(&id);
                report
            }
            Err(end) => report_of(&job, end),
        };
        let report = host_fault::publish(report, self.folder.path());
        held(&self.jobs).remove(&id);
        let _ = reports.send(report).await;
    }

    /// Waits until the engine is there and no result waits for the store (J4).
    async fn engine_for_job(&self, mut kill: watch::Receiver<bool>) -> Result<Arc<Engine>, JobEnd> {
        let mut spooled = self.spooled.subscribe();
        tokio::select! {
            biased;
            () = raised(&mut kill) => return Err(JobEnd::Killed("cancelled")),
            _ = spooled.wait_for(|count| *count == 0) => {}
        }
        self.engine.borrow().clone().ok_or_else(|| {
            JobEnd::failed(
                "doyen.EngineEnded",
                "the engine of the context is not there".into(),
                String::new(),
            )
        })
    }

    async fn run_on(
        &self,
        engine: &Engine,
        job: &JobRecord,
        mut control: JobControl,
        reports: &mpsc::Sender<EffectReport>,
    ) -> EffectReport {
        let base = &engine.base;
        let made = unless_over(&control, async {
            program_link::repair(&base.folder).await;
            let made = JobFiles::make(&base.folder, job, &*base.setup.binaries).await;
            let failed = |e| JobEnd::io("the job cannot be prepared", &e);
            let mut files = made.map_err(failed)?;
            if job.kind().is_application() && !matches!(engine.runner, Runner::Process) {
                engine.capture(job, &mut files).await.map_err(failed)?;
            }
            if let Some(defaults) = self.job_defaults.get() {
                let merged = job_defaults::apply(Arc::clone(defaults), files.config.clone());
                merged.await.map_err(failed)?;
            }
            Ok(files)
        });
        let files = match made.await {
            Ok(files) => files,
            Err(end) => return report_of(job, end),
        };
        control.grace = grace_of(base, job, &files);
        held(&engine.graces).extend(control.grace.map(|grace| (job.id.clone(), grace)));
        let has_run = AtomicBool::new(false);
        let running = async || {
            if !has_run.swap(true, Ordering::Relaxed) {
                let job = job.id.clone();
                let _ = reports.send(EffectReport::JobRunning { job }).await;
            }
        };
        // An installation may take minutes, and clients follow only a job that runs.
        let runs_early = !matches!(engine.runner, Runner::Process) && needs_setup(job, &files);
        if runs_early {
            running().await;
        }
        let end = match &engine.runner {
            Runner::Submit(submitter) => {
                let run = submitter.run(base, job, &files, control.clone(), running, None);
                run.await
            }
            Runner::Warm(spare) => spare.run(job, &files, control.clone(), running).await,
            // An executable's argument may begin like an application's class.
            Runner::Process
                if job.kind().is_application() && application::Spec::is_in(&files.config) =>
            {
                JobEnd::loading_failed(
                    "an application needs Spark, and this context has doyen.engine=process",
                )
            }
            Runner::Process => {
                process_engine::run(base, job, &files, control.clone(), running).await
            }
            Runner::Spark(spark) => spark.run(base, job, &files, control.clone(), running).await,
        };
        let end = end.judged(has_run.into_inner(), |error| self.judge(base, error));
        let end = if runs_early { end.after_start() } else { end };
        // The job's record keeps only the error of its last attempt.
        if let JobEnd::Failed(error) | JobEnd::Exited(_, error) = &end
            && job.supervision().is_some()
        {
            files.note(&format!("this attempt has failed: {}", error.message));
        }
        let report = match end {
            JobEnd::Returned => self.finish(job, &files, &mut control).await,
            other => report_of(job, other),
        };
        engine.drop_unused_copies();
        files.remove();
        report
    }

    async fn finish(
        &self,
        job: &JobRecord,
        files: &JobFiles,
        control: &mut JobControl,
    ) -> EffectReport {
        let results = &*self.setup.results;
        match keep_result(&job.id, files, results, &self.spooled, control).await {
            Ok(Some(result)) => EffectReport::JobFinished {
                job: job.id.clone(),
                result,
            },
            Ok(None) => report_of(job, JobEnd::Killed("cancelled")),
            Err(why) => {
                let message = format!("the job returned, but {why:#}");
                report_of(
                    job,
                    JobEnd::failed("doyen.ResultRefused", message, String::new()),
                )
            }
        }
    }
}

impl Engine {
    /// Called when a spare gets its owner.
    fn adopt(&self, context: &ContextRecord) {
        let spare = &self.base.context.name;
        let name = &context.name;
        tracing::info!("the warm spare {spare} is now the context {name}");
        // A server has just made these settings.
        let settings = RequestSettings::of_record(&context.settings, &self.base.target_policy)
            .unwrap_or_default();
        match &self.runner {
            Runner::Spark(spark) => spark.adopt(&self.base, context, &settings),
            Runner::Warm(spare) => spare.adopt(EngineBase {
                context: context.clone(),
                settings: settings.clone(),
                ..self.base.clone()
            }),
            Runner::Process | Runner::Submit(_) => {}
        }
        let _ = self.base.adopted.set(settings);
    }

    /// Opens the output of an application. On a site with pools, it begins with why it got no spare.
    async fn capture(&self, job: &JobRecord, files: &mut JobFiles) -> io::Result<()> {
        let EngineBase {
            context,
            settings,
            view,
            ..
        } = &self.base;
        let earlier = match &self.runner {
            Runner::Warm(spare) => spare.take_pipes().await,
            _ => None,
        };
        let capture = Capture::open(&files.log, view.output_of(&job.id), earlier)?;
        files.capture = Some(Arc::new(capture));
        if let Some(reason) = &settings.state().spare_miss
            && is_for_application(settings)
        {
            files.announce(match context.attempt() {
                1 if context.has_lost_spare() => application::LOST_SPARE,
                1 if context.hand_out().is_none() => reason,
                _ => "no warm spare was used: a restart never takes one",
            });
        }
        Ok(())
    }

    fn drop_unused_copies(&self) {
        for copy in self.base.copies.unused() {
            match self.runner.spark() {
                None => {
                    let _ = std::fs::remove_file(copy);
                }
                Some(spark) => spark.retire(&copy),
            }
        }
    }

    /// Returns the reason when the engine dies.
    async fn ended(&self) -> JobError {
        let keeper_gone = async {
            self.base.keeper.wait_gone().await;
            JobError::new("doyen.EngineEnded", "the keeper of the driver died")
        };
        let runner_gone = async {
            match &self.runner {
                Runner::Spark(spark) => spark.ended().await,
                Runner::Warm(spare) => spare.keep_warm(&self.base).await,
                Runner::Process | Runner::Submit(_) => std::future::pending().await,
            }
        };
        tokio::select! {
            biased;
            error = runner_gone => error,
            error = keeper_gone => error,
        }
    }
}

impl Runner {
    fn spark(&self) -> Option<&SparkEngine> {
        match self {
            Self::Spark(spark) => Some(spark),
            Self::Process | Self::Submit(_) | Self::Warm(_) => None,
        }
    }
}

async fn start_runner(base: &EngineBase) -> Result<Runner, JobError> {
    if let Some(warning) = restart::damage(&base.context.settings) {
        tracing::warn!("{warning}");
    }
    if let Some(reason) = base
        .settings
        .state()
        .spare_miss
        .as_ref()
        .filter(|_| base.context.attempt() == 1)
    {
        let reason = match base.context.has_lost_spare() {
            true => application::LOST_SPARE,
            false => reason.as_str(),
        };
        tracing::info!("{reason}");
    }
    match base.settings.engine().as_deref() {
        Some("process") => host_fault::check_executable("doyen.EngineFailed", base.folder.path())
            .map(|()| Runner::Process),
        Some(application::ENGINE) if std::env::var_os(PLACED).is_none() => {
            Ok(Runner::Submit(Box::new(Submitter::start(base).await?)))
        }
        Some(application::WARM_ENGINE) => {
            Ok(Runner::Warm(Box::new(ApplicationSpare::start(base).await?)))
        }
        None | Some("spark" | SESSION_ENGINE | application::ENGINE) => {
            Ok(Runner::Spark(Box::new(SparkEngine::start(base).await?)))
        }
        Some(other) => {
            let message = format!(
                "the context's setting doyen.engine is `{other}`; it may be spark or process"
            );
            Err(JobError::new("doyen.EngineFailed", message))
        }
    }
}

fn report_of(job: &JobRecord, end: JobEnd) -> EffectReport {
    let job = job.id.clone();
    match end {
        JobEnd::Refused(refusal) => EffectReport::JobRefused { job, refusal },
        JobEnd::Failed(error) => EffectReport::JobFailed { job, error },
        JobEnd::Exited(code, error) => EffectReport::JobExited { job, code, error },
        JobEnd::Killed(rung) => EffectReport::JobKilled {
            job,
            rung: rung.into(),
        },
        // `Returned` is reported by `finish`, which knows the result.
        JobEnd::Returned => EffectReport::JobFailed {
            job,
            error: JobError::new("doyen.DriverError", "a result was not kept"),
        },
    }
}
