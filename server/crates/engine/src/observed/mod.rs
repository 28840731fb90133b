//! A driver's launcher that also publishes logs, progress and named objects ([`doyen_stores::logs`]).
//!
//! The report of a job's end is held back until its log and objects are stored, so a client that
//! sees the end finds both. A slow store delays the report by `HOLD_MAX` at most, and that of an
//! application by `OUTPUT_HOLD_MAX` more.
//!
//! A server could stream a log from the driver's files, but a driver may run on a host without a
//! server, serves no requests, and can vanish with its disk. So drivers copy output to the shared
//! stores: up to 4 KiB in a record, the rest in segments of up to 256 KiB. That costs a delay of
//! about a second, and one commit a second for each log that grows. No decision depends on these
//! records, so they are written outside `core` and have no fence. Each names its attempt, and an
//! earlier attempt never overwrites a later one. The holder deletes them within about an hour after
//! their job or context (O5).

mod application;
mod files;
mod pace;
mod publisher;
pub mod relay;
mod shipper;
mod summaries;

use super::driver_launcher::DriverLauncher;
use super::held;
use super::paths::{DriverFolder, plain_name};
use application::ApplicationOutput;
use async_trait::async_trait;
use doyen_config::features::spark_ui::SparkUiSettings;
use doyen_core::identity::{ContextId, JobId};
use doyen_core::input::EffectReport;
use doyen_core::output::Effect;
use doyen_core::records::context::{ContextRecord, IntentNumber};
use doyen_core::records::job::{JobRecord, Payload};
use doyen_jobs::connect::{has_spark, unsuitable};
use doyen_runtime::clock::Clock;
use doyen_runtime::launcher::Launcher;
use doyen_stores::logs::SharedStores;
use doyen_stores::logs::log_writer::LogWriter;
use doyen_stores::logs::streams::RESULT_BEFORE_LOG;
use files::{ChildOutput, ContextOutput, Source};
use pace::Pace;
use publisher::Publisher;
use relay::Relay;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, OnceLock, Weak};
use std::time::Duration;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};

const HOLD_MAX: Duration = Duration::from_secs(2);
/// An application's output is its result, and the driver of its own context ends with the report.
const OUTPUT_HOLD_MAX: Duration = Duration::from_secs(60);
/// A job has at most two reports, and so does an engine.
const REPORTS_MAX: usize = 4;

type Reports = mpsc::Sender<EffectReport>;

/// Where a driver publishes, and under which identity.
pub struct Publication {
    pub stores: SharedStores,
    pub folder: DriverFolder,
    pub context: ContextId,
    pub attempt: IntentNumber,
    /// How much of each log is kept; 0 for nothing.
    pub log_bytes_max: u64,
    pub spark_ui: SparkUiSettings,
    /// `None` if servers offer neither Spark Connect nor Spark's UI.
    pub relay: Option<Relay>,
}

#[derive(Clone)]
pub struct ObservedLauncher(Arc<Shared>);

struct Shared {
    launcher: Arc<DriverLauncher>,
    publication: Publication,
    publisher: Publisher,
    pace: Arc<Pace>,
    /// Without Spark, an executable's argument may look like an application's class.
    has_spark: OnceLock<bool>,
    /// Until the engine starts: only the driver that owns the context writes its log.
    context_output: Mutex<Option<ContextOutput>>,
    context_log: Mutex<Option<ShippingTask>>,
    /// The channel for each job's reports, until its last one has been passed on.
    jobs: watch::Sender<BTreeMap<JobId, Reports>>,
    /// Applications, until a kill or the engine's end makes their report urgent.
    unhurried: watch::Sender<BTreeSet<JobId>>,
    /// The attempts of a supervised application take turns to write its log.
    log_locks: Mutex<BTreeMap<JobId, Weak<tokio::sync::Mutex<()>>>>,
    /// Each task that ships a log holds a receiver.
    shippers: watch::Sender<()>,
}

/// A task that ships a log, or the summaries.
struct ShippingTask {
    over: oneshot::Sender<()>,
    task: JoinHandle<()>,
}

impl ObservedLauncher {
    pub fn new(launcher: DriverLauncher, publication: Publication) -> Self {
        let _ = launcher.view().settings.set(publication.spark_ui.clone());
        let launcher = Arc::new(launcher);
        let stores = publication.stores.clone();
        let context = publication.context.clone();
        Self(Arc::new(Shared {
            publisher: Publisher::new(Arc::clone(&launcher), stores, context, publication.attempt),
            context_output: Mutex::new(Some(ContextOutput::new(&publication.folder))),
            pace: Arc::default(),
            context_log: Mutex::default(),
            has_spark: OnceLock::new(),
            jobs: watch::Sender::default(),
            unhurried: watch::Sender::default(),
            log_locks: Mutex::default(),
            shippers: watch::Sender::default(),
            launcher,
            publication,
        }))
    }

    /// Stores the end of the logs, within a limit. The driver calls it last.
    pub async fn finish(&self) {
        held(&self.0.context_log).take();
        let _ = timeout(HOLD_MAX, self.0.shippers.closed()).await;
    }
}

#[async_trait]
impl Launcher for ObservedLauncher {
    fn set_clock(&self, clock: Clock) {
        let _ = self.0.pace.clock.set(clock);
        self.0.launcher.set_clock(clock);
    }

    async fn begin(&self, effect: Effect, reports: Reports) {
        self.0.unhurried.send_if_modified(|jobs| match &effect {
            Effect::StartJob { job } => job.kind().is_application() && jobs.insert(job.id.clone()),
            Effect::KillJob { job } => jobs.remove(job),
            Effect::StopEngine => !std::mem::take(jobs).is_empty(),
            _ => false,
        });
        let reports = match &effect {
            Effect::StartEngine { context } => {
                self.0.start_relay(context, reports.clone());
                self.0.observe_engine(context, reports)
            }
            Effect::StartJob { job } => self.0.observe_job(job, reports),
            // The answer to a late kill must not overtake the end that is held back.
            Effect::KillJob { job } => self.0.jobs.borrow().get(job).cloned().unwrap_or(reports),
            _ => reports,
        };
        self.0.launcher.begin(effect, reports).await;
    }
}

impl Shared {
    fn start_relay(self: &Arc<Self>, context: &ContextRecord, reports: Reports) {
        let this = Arc::clone(self);
        let suits_connect = unsuitable(context).is_none();
        let serves_ui = self.launcher.view().proxies_ui() && has_spark(context);
        tokio::spawn(async move {
            if let Some(relay) = &this.publication.relay
                && (serves_ui || (suits_connect && relay.serves_connect))
            {
                relay
                    .run(&this.launcher, &this.publication, &this.pace, reports)
                    .await;
            }
        });
    }

    fn ship_summaries(self: &Arc<Self>) -> ShippingTask {
        let this = Arc::clone(self);
        let (over, is_over) = oneshot::channel();
        let task = tokio::spawn(async move {
            summaries::ship(this.launcher.view(), &this.publication, &this.pace, is_over).await;
        });
        ShippingTask { over, task }
    }

    fn observe_engine(self: &Arc<Self>, record: &ContextRecord, reports: Reports) -> Reports {
        let has_spark = self.has_spark.get_or_init(|| has_spark(record));
        let mut summaries = has_spark.then(|| self.ship_summaries());
        let Publication {
            folder, context, ..
        } = &self.publication;
        if let Some(mut output) = held(&self.context_output).take() {
            output.add(ChildOutput::new(folder.engine_log()));
            output.add(ChildOutput::new(folder.path().join("python.log")));
            *held(&self.context_log) =
                self.ship(context.as_str(), output, Some(Arc::clone(&self.pace)));
        }
        let this = Arc::clone(self);
        let publishing = tokio::spawn(async move {
            this.publisher.run(&this.pace).await;
        });
        let this = Arc::clone(self);
        let (sender, mut received) = mpsc::channel(REPORTS_MAX);
        tokio::spawn(async move {
            while let Some(report) = received.recv().await {
                if matches!(report, EffectReport::EngineEnded { .. }) {
                    this.unhurried.send_modify(BTreeSet::clear);
                    let mut jobs = this.jobs.subscribe();
                    let reported = async { drop(jobs.wait_for(BTreeMap::is_empty).await) };
                    // With the engine gone, this deletes the records of progress and objects.
                    let published = timeout(HOLD_MAX, this.publisher.publish());
                    let shipped = timeout(HOLD_MAX, close(summaries.take()));
                    let _ = tokio::join!(timeout(HOLD_MAX * 2, reported), published, shipped);
                    publishing.abort();
                }
                let _ = reports.send(report).await;
            }
        });
        sender
    }

    fn observe_job(self: &Arc<Self>, job: &JobRecord, reports: Reports) -> Reports {
        let is_application = job.kind().is_application() && self.has_spark.get() == Some(&true);
        let job = job.id.clone();
        let mut log = plain_name(job.as_str()).ok().and_then(|name| {
            let path = self.publication.folder.jobs().join(format!("{name}.log"));
            if !is_application {
                return self.ship(name, ChildOutput::new(path), None);
            }
            let queue = self.launcher.view().expect_output(&job);
            let output = ApplicationOutput::new(queue, path, self.publication.log_bytes_max);
            let lock = self.log_lock(&job);
            Some(self.spawn_shipper(name, |writer, over| async move {
                let _turn = lock.lock().await;
                output.ship(writer, over).await;
            }))
        });
        let this = Arc::clone(self);
        let (sender, mut received) = mpsc::channel(REPORTS_MAX);
        self.jobs
            .send_modify(|jobs| drop(jobs.insert(job.clone(), sender.clone())));
        tokio::spawn(async move {
            let mut work = Some(this.pace.begin_work());
            while let Some(mut report) = received.recv().await {
                let is_end = work.is_some() && !matches!(report, EffectReport::JobRunning { .. });
                if is_end {
                    let objects = timeout(HOLD_MAX, this.publisher.after_job());
                    let (is_stored, _) = tokio::join!(this.hold_for_log(&job, log.take()), objects);
                    if is_application
                        && !is_stored
                        && let EffectReport::JobFinished { result, .. } = &mut report
                    {
                        *result = Payload::Inline(RESULT_BEFORE_LOG.into());
                    }
                }
                let _ = reports.send(report).await;
                if is_end {
                    work = None;
                    this.jobs.send_modify(|jobs| drop(jobs.remove(&job)));
                }
            }
        });
        sender
    }

    fn log_lock(&self, job: &JobId) -> Arc<tokio::sync::Mutex<()>> {
        let mut locks = held(&self.log_locks);
        locks.retain(|_, lock| lock.strong_count() > 0);
        let lock = locks.get(job).and_then(Weak::upgrade).unwrap_or_default();
        locks.insert(job.clone(), Arc::downgrade(&lock));
        lock
    }

    /// Returns true when the log is stored, or false when the report of the job's end can wait no longer.
    async fn hold_for_log(&self, job: &JobId, log: Option<ShippingTask>) -> bool {
        let mut unhurried = self.unhurried.subscribe();
        let waited = async {
            sleep(HOLD_MAX).await;
            let urgent = async { drop(unhurried.wait_for(|jobs| !jobs.contains(job)).await) };
            let _ = timeout(OUTPUT_HOLD_MAX, urgent).await;
        };
        let is_stored = tokio::select! {
            biased;
            () = close(log) => true,
            () = waited => false,
        };
        self.unhurried.send_if_modified(|jobs| jobs.remove(job));
        is_stored
    }

    fn ship(
        &self,
        owner: &str,
        source: impl Source,
        pace: Option<Arc<Pace>>,
    ) -> Option<ShippingTask> {
        let ship = |writer, over| shipper::ship(writer, source, pace, over);
        (self.publication.log_bytes_max > 0).then(|| self.spawn_shipper(owner, ship))
    }

    fn spawn_shipper<F: Future<Output = ()> + Send + 'static>(
        &self,
        owner: &str,
        ship: impl FnOnce(LogWriter, oneshot::Receiver<()>) -> F,
    ) -> ShippingTask {
        let Publication {
            stores,
            attempt,
            log_bytes_max,
            ..
        } = &self.publication;
        let writer = LogWriter::new(stores.clone(), owner.to_owned(), *attempt, *log_bytes_max);
        let (over, is_over) = oneshot::channel();
        let running = self.shippers.subscribe();
        let shipping = ship(writer, is_over);
        let task = tokio::spawn(async move {
            shipping.await;
            drop(running);
        });
        ShippingTask { over, task }
    }
}

/// The task goes on if this is cancelled.
async fn close(log: Option<ShippingTask>) {
    if let Some(ShippingTask { over, task }) = log {
        drop(over);
        let _ = task.await;
    }
}
