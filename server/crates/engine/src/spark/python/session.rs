//! The Python interpreter of a session (`sparkjobserver.session`): one process for all its statements.

use super::process::PythonProcess;
use crate::job::{JobEnd, JobFiles, JobProcess, exited, raised};
use crate::keeper::protocol::Exit;
use crate::keeper_client::ChildEvent;
use crate::spark::command::Command;
use doyen_core::identity::JobId;
use doyen_core::records::job::JobError;
use serde::Deserialize;
use std::time::Duration;
use tokio::sync::{oneshot, watch};
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};

/// How long a cancelled statement may run on before its process is killed, as in Livy.
const CANCEL_WITHIN: Duration = Duration::from_secs(30);
/// How long a statement may take to notice that its Spark jobs were cancelled.
const GRACE: Duration = Duration::from_millis(500);
/// The code may catch an interrupt, and may also be cleaning up after one.
const INTERRUPT_INTERVAL: Duration = Duration::from_secs(2);

/// Between two statements. Dropping it kills the process.
pub(in crate::spark) struct PythonSession {
    wake: oneshot::Sender<()>,
    /// Reads what threads and child processes print meanwhile, which a full pipe would block.
    idle: JoinHandle<Result<PythonProcess, Exit>>,
}

#[derive(Deserialize)]
#[serde(tag = "event", rename_all = "kebab-case")]
enum Event {
    /// From now on SIGINT interrupts the statement. Before its first one, it would end the process.
    Running,
    /// The output is in the result file.
    Done { ok: bool },
    /// The interpreter itself has failed.
    Failed {
        #[serde(deserialize_with = "crate::host_fault::childs_error")]
        error: JobError,
    },
}

impl PythonSession {
    pub(super) fn new(mut process: PythonProcess) -> Self {
        let (wake, woken) = oneshot::channel();
        let idle = tokio::spawn(async move {
            tokio::select! {
                biased;
                exit = exited(&mut process) => return Err(exit),
                _ = woken => {}
            }
            Ok(process)
        });
        Self { wake, idle }
    }

    /// Runs one statement.
    ///
    /// # Errors
    /// Why the interpreter is gone.
    pub(in crate::spark) async fn run(
        self,
        job: &JobId,
        task: &Command<'_>,
        files: &JobFiles,
        mut kill: watch::Receiver<bool>,
    ) -> Result<(Self, JobEnd), JobError> {
        drop(self.wake);
        let process = self.idle.await.map_err(|error| lost(error.to_string()))?;
        let mut process = process.map_err(ended)?;
        let begun = process.begin(job, task, files);
        begun.map_err(|error| lost(format!("a statement could not be prepared: {error}")))?;
        let overdue = async {
            raised(&mut kill).await;
            sleep(CANCEL_WITHIN).await;
        };
        tokio::select! {
            biased;
            running = next(&mut process) => running?,
            () = overdue => return Err(killed()),
        };
        let end = tokio::select! {
            biased;
            is_ok = done(&mut process) => is_ok.map(|_| JobEnd::Returned)?,
            () = raised(&mut kill) => cancel(&mut process).await?,
        };
        process.drain();
        Ok((Self::new(process), end))
    }
}

/// Waits for the end of the statement. Returns whether its code succeeded.
async fn done(process: &mut PythonProcess) -> Result<bool, JobError> {
    loop {
        if let Some(is_ok) = next(process).await? {
            return Ok(is_ok);
        }
    }
}

/// The same, but `None` as soon as the statement runs.
async fn next(process: &mut PythonProcess) -> Result<Option<bool>, JobError> {
    loop {
        match process.next().await {
            Some(ChildEvent::Line(line)) => match serde_json::from_str(&line) {
                Ok(Event::Running) => return Ok(None),
                Ok(Event::Done { ok }) => return Ok(Some(ok)),
                Ok(Event::Failed { error }) => {
                    let message = format!("its Python interpreter failed: {}", error.message);
                    return Err(JobError { message, ..error });
                }
                Err(_) => tracing::warn!("cannot read an event of a Python interpreter"),
            },
            Some(ChildEvent::Exited(exit)) => return Err(ended(exit)),
            Some(ChildEvent::Started | ChildEvent::Failed(_)) => {}
            None => return Err(ended(Exit::default())),
        }
    }
}

/// A statement that succeeds anyway keeps its output.
async fn cancel(process: &mut PythonProcess) -> Result<JobEnd, JobError> {
    let interrupting = async {
        let mut is_first = true;
        loop {
            if process.cancel().await
                && let Ok(is_ok) = timeout(GRACE, done(process)).await
            {
                return is_ok;
            }
            // Processes of earlier statements are spared, unless the code waits for one.
            process.interrupt(!std::mem::take(&mut is_first));
            tokio::select! {
                biased;
                is_ok = done(process) => return is_ok,
                () = sleep(INTERRUPT_INTERVAL) => {}
            }
        }
    };
    let is_ok = timeout(CANCEL_WITHIN, interrupting).await;
    let is_ok = is_ok.map_err(|_| killed())??;
    if is_ok {
        return Ok(JobEnd::Returned);
    }
    // An interrupt ends only the wait for a Spark job that began after the last check.
    process.cancel().await;
    Ok(JobEnd::Killed("interrupted"))
}

fn killed() -> JobError {
    lost(format!(
        "its Python process was killed, since a statement ignored its cancellation for \
         {CANCEL_WITHIN:?}"
    ))
}

fn ended(exit: Exit) -> JobError {
    let error = lost(format!(
        "its Python process {}",
        crate::signals::explained(&exit)
    ));
    JobError {
        stack: exit.last_output,
        ..error
    }
}

fn lost(message: String) -> JobError {
    JobError::new("doyen.JobProcessEnded", message)
}
