//! The engine of a spare for one application: it keeps a JVM warm until the hand-out (rule P5).
//!
//! The warm-up listens only on loopback, does not log in to Hadoop, and uses none of the site's
//! executors, event logs, listeners, extensions, metastore or Log4j appenders. `WarmFit.scala`
//! lists what makes a run cold. These differences from a cold run remain:
//!
//! | subject | in a warm run |
//! | --- | --- |
//! | ids of expressions, plans, accumulators and threads | they start higher; those of jobs, stages and SQL executions start at 0 |
//! | lines that a JVM logs once | some are missing |
//! | the JVM's uptime, processor time and garbage collection | they include the warm-up |
//! | the system property `jetty.git.hash` | it is set if the pool has Spark's UI on |
//! | the JVM's command line | it does not name the application |
//! | `--env` | native code lacks the variables; the run is warned if it loads a library that names one, unless that file was deleted |
//! | a system property that the application sets, and a library reads once | it may come too late, with a warning |
//!
//! # Rules
//!
//! **P5** A spare for an application is handed out like any other (P2). Its fit has
//! `doyen.engine = application`, which no other context can have, and omits the settings that a run
//! brings along. Its driver prepares the run from the owner's settings alone, as for a cold run,
//! and offers it to the warm JVM. The JVM answers before it runs anything. If it has died or
//! refuses the run, the driver starts a new JVM, but only after the warm one has exited without
//! accepting, so no run happens twice. Before the hand-out, the driver replaces a JVM that dies, up
//! to three times.

use super::client::Submitter;
use super::warm_jvm::{WarmJvm, announce_cold};
use crate::base::EngineBase;
use crate::job::{JobControl, JobEnd, JobFiles, unless_over};
use crate::output::{Capture, OutputQueue};
use crate::signals;
use crate::spark::failed;
use doyen_core::records::job::{JobError, JobRecord, JobRefusal};
use doyen_core::records::spare::START_TIMEOUT;
use std::fs::{File, TryLockError};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Mutex, OnceCell, watch};
use tokio::time::{Instant, sleep, timeout};

/// How often a JVM that dies while it waits is replaced. After that the pool's back-off applies.
const REPLACEMENTS_MAX: u32 = 3;
/// On a host with few processors, a warm-up waits this long for the runs that have just started warm.
const HEAD_START: Duration = Duration::from_secs(10);
const FEW_PROCESSORS: usize = 4;
const HEAD_START_INTERVAL: Duration = Duration::from_millis(200);

pub(crate) struct ApplicationSpare {
    /// For the settings of the pool.
    template: Submitter,
    /// [`Self::keep_warm`] holds the lock until the hand-out.
    waiting: Mutex<WaitingJvm>,
    /// The base with the owner's record and settings.
    owner: watch::Sender<Option<Arc<EngineBase>>>,
    /// For the settings of the owner.
    submitter: OnceCell<Submitter>,
}

#[derive(Default)]
struct WaitingJvm {
    jvm: Option<WarmJvm>,
    /// Reads the JVM's output into the engine's log, and into `output`.
    pipes: Option<Capture>,
    output: Arc<OutputQueue>,
}

impl ApplicationSpare {
    /// Returns when its JVM is warm.
    pub(crate) async fn start(base: &EngineBase) -> Result<Self, JobError> {
        await_head_starts(base).await;
        let template = Submitter::start(base).await?;
        let mut waiting = WaitingJvm::default();
        waiting.warm_up(base, &template).await?;
        Ok(Self {
            template,
            waiting: Mutex::new(waiting),
            owner: watch::Sender::new(None),
            submitter: OnceCell::new(),
        })
    }

    /// Replaces a JVM that dies before the hand-out, and returns only if that fails. An engine that
    /// ended with its JVM would fail a hand-out that is under way.
    pub(crate) async fn keep_warm(&self, base: &EngineBase) -> JobError {
        let mut owner = self.owner.subscribe();
        let adopted = async { drop(owner.wait_for(Option::is_some).await) };
        let kept = async { self.waiting.lock().await.keep(base, &self.template).await };
        tokio::select! {
            biased;
            () = adopted => {}
            error = kept => return error,
        }
        std::future::pending().await
    }

    pub(crate) fn adopt(&self, owner: EngineBase) {
        take_head_start(&owner);
        self.owner.send_replace(Some(Arc::new(owner)));
    }

    /// The pipes to which a JVM that is ready writes.
    pub(crate) async fn take_pipes(&self) -> Option<Capture> {
        let mut waiting = self.waiting.lock().await;
        let is_ready = waiting.jvm.as_ref().is_some_and(WarmJvm::is_ready);
        waiting.pipes.take_if(|_| is_ready)
    }

    pub(crate) async fn run(
        &self,
        job: &JobRecord,
        files: &JobFiles,
        control: JobControl,
        running: impl AsyncFnOnce(),
    ) -> JobEnd {
        let Some(base) = self.owner.borrow().clone() else {
            return JobEnd::loading_failed("a spare runs no job before its hand-out");
        };
        let started = unless_over(&control, async {
            let started = self.submitter.get_or_try_init(|| Submitter::start(&base));
            let refused = |error| JobEnd::Refused(JobRefusal::LoadingFailed { error });
            started.await.map_err(refused)
        });
        let submitter = match started.await {
            Ok(submitter) => submitter,
            Err(end) => return end,
        };
        let mut warm = self.waiting.lock().await.jvm.take();
        if let Some(reason) = submitter.misfit(&self.template)
            && let Some(jvm) = warm.take()
        {
            jvm.kill().await;
            announce_cold(files, reason);
        }
        submitter
            .run(&base, job, files, control, running, warm)
            .await
    }
}

impl WaitingJvm {
    /// If this is cancelled, `jvm` has the process that it has started.
    async fn warm_up(&mut self, base: &EngineBase, template: &Submitter) -> Result<(), JobError> {
        let io_error = |error| failed(format!("the warm JVM cannot be prepared: {error}"));
        let pipes = match self.pipes.take() {
            Some(pipes) => pipes,
            None => Capture::open(&base.folder.engine_log(), Arc::clone(&self.output), None)
                .map_err(io_error)?,
        };
        let pipes = self.pipes.insert(pipes);
        // What an earlier JVM has printed is no run's output.
        pipes.flush();
        self.output.take(usize::MAX);
        let spawned = WarmJvm::spawn(base, template, Arc::clone(&self.output));
        let (jvm, rendezvous) = spawned.await.map_err(io_error)?;
        self.jvm.insert(jvm).connect(rendezvous, pipes).await
    }

    /// Returns why the spare must end.
    async fn keep(&mut self, base: &EngineBase, template: &Submitter) -> JobError {
        let limit = base.succession.map_or(Duration::MAX, |it| it.start_timeout);
        let limit = limit.max(START_TIMEOUT);
        let mut replacements = 0..REPLACEMENTS_MAX;
        loop {
            let jvm = self.jvm.as_mut().expect("only the owner takes the JVM");
            let end = format!("the warm JVM {}", signals::explained(&jvm.ended().await));
            if replacements.next().is_none() {
                return JobError::new("doyen.EngineEnded", end);
            }
            tracing::warn!("{end}; starting another");
            match timeout(limit, self.warm_up(base, template)).await {
                Ok(Ok(())) => tracing::info!("the new JVM is warm"),
                Ok(Err(error)) => return error,
                Err(_) => return failed(format!("the warm-up took longer than {limit:?}")),
            }
        }
    }
}

/// Runs share a lock on this file during their head start. Without it they are only slower.
fn head_start_file(base: &EngineBase) -> Option<File> {
    let processors = std::thread::available_parallelism().ok()?.get();
    let path = base.setup.data_dir.join("warm-runs.lock");
    (processors <= FEW_PROCESSORS).then(|| File::create(path).ok())?
}

/// It also ends with this driver, and so with its run.
fn take_head_start(base: &EngineBase) {
    if let Some(file) = head_start_file(base).filter(|file| file.try_lock_shared().is_ok()) {
        tokio::spawn(async move {
            sleep(HEAD_START).await;
            drop(file);
        });
    }
}

async fn await_head_starts(base: &EngineBase) {
    let Some(file) = head_start_file(base) else {
        return;
    };
    let begun = Instant::now();
    while matches!(file.try_lock(), Err(TryLockError::WouldBlock)) && begun.elapsed() < HEAD_START {
        sleep(HEAD_START_INTERVAL).await;
    }
}
