//! The driver's connection to `doyen.host.WarmJvm`: a `spark-submit` that waits for its arguments.
//!
//! ```text
//! start ─> ready ─> (a Run) ─> accepted: from here on it is the application's process
//!       └> unfit            └> unfit, or the end of the connection: nothing has run
//! ```

use super::client::Submitter;
use crate::base::EngineBase;
use crate::host_fault;
use crate::job::{JobControl, JobFiles, exited, raised};
use crate::keeper::protocol::{Exit, Rung};
use crate::keeper_client::ChildHandle;
use crate::output::{Capture, OutputQueue};
use crate::spark::command::line;
use crate::spark::failed;
use crate::spark::host::{Lines, Rendezvous, ended_early};
use doyen_core::records::job::JobError;
use doyen_core::records::spare::REFUSAL_PREFIX;
use serde::{Deserialize, Serialize};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::AsyncWriteExt;
use tokio::net::tcp::OwnedWriteHalf;
use tokio::time::{sleep, timeout};
use tokio_stream::StreamExt;

/// A JVM that has not answered a run in this time is killed, and the run starts cold.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(15);
/// How long a JVM may take to exit once its connection is closed.
const EXIT_TIMEOUT: Duration = Duration::from_secs(5);

/// A JVM that has run no application.
pub(crate) struct WarmJvm {
    handle: ChildHandle,
    /// `Some` while it is ready.
    connection: Option<(Lines, OwnedWriteHalf)>,
    pool: String,
    /// What it has printed so far. A new JVM would print that too, so it is the run's output.
    output: Arc<OutputQueue>,
    pub(super) archive_class_path: Option<String>,
}

/// An application whose files are written. No `Debug`: arguments may hold secrets.
#[derive(Serialize)]
pub(super) struct Run {
    /// Those of `spark-submit`.
    pub(super) arguments: Vec<String>,
    /// The file with the agent's setup.
    pub(super) agent: PathBuf,
}

#[derive(Deserialize)]
#[serde(tag = "event", rename_all = "kebab-case")]
enum Event {
    Ready,
    Accepted,
    Unfit {
        reason: String,
    },
    #[serde(other)]
    Unknown,
}

impl WarmJvm {
    /// Starts the process. Its pipes lie beside the engine's log, and lead to `output`.
    pub(super) async fn spawn(
        base: &EngineBase,
        template: &Submitter,
        output: Arc<OutputQueue>,
    ) -> std::io::Result<(Self, Rendezvous)> {
        let rendezvous = Rendezvous::open(&base.folder.temporary()).await?;
        let spec = template.warm_child(base, rendezvous.file())?;
        let jvm = Self {
            handle: base.keeper.child(spec).await,
            connection: None,
            pool: base.context.spare().map(|it| it.pool).unwrap_or_default(),
            output,
            archive_class_path: template.archive_class_path().map(str::to_owned),
        };
        Ok((jvm, rendezvous))
    }

    /// Returns when it has warmed up.
    pub(super) async fn connect(
        &mut self,
        rendezvous: Rendezvous,
        pipes: &Capture,
    ) -> Result<(), JobError> {
        let (mut lines, write) = tokio::select! {
            biased;
            accepted = rendezvous.accept() => accepted
                .map_err(|error| failed(format!("the JVM cannot connect: {error}")))?,
            exit = exited(&mut self.handle) => return Err(start_error(exit, pipes)),
        };
        match next_event(&mut lines).await {
            Some(Event::Ready) => {
                self.connection = Some((lines, write));
                Ok(())
            }
            Some(Event::Unfit { reason }) => Err(failed(format!("{REFUSAL_PREFIX}{reason}"))),
            Some(Event::Accepted | Event::Unknown) | None => {
                let exit = timeout(EXIT_TIMEOUT, self.ended()).await;
                Err(start_error(exit.unwrap_or_default(), pipes))
            }
        }
    }

    pub(super) async fn ended(&mut self) -> Exit {
        let exit = exited(&mut self.handle).await;
        self.connection = None;
        exit
    }

    pub(super) const fn is_ready(&self) -> bool {
        self.connection.is_some()
    }

    /// Returns when the process is gone.
    pub(super) async fn kill(mut self) {
        self.handle.signal(Rung::Kill).await;
        self.ended().await;
    }

    /// Returns the process if the application may have started in it.
    ///
    /// # Errors
    /// Why it has run nothing. The process is then gone.
    pub(super) async fn offer(
        mut self,
        run: &Run,
        files: &JobFiles,
        control: &JobControl,
    ) -> Result<ChildHandle, String> {
        let reason = match self.ask(run, control.clone()).await {
            Some(Event::Unfit { reason }) => reason,
            None => format!("the JVM of pool {} had ended, or did not answer", self.pool),
            // An unexpected answer does not prove that nothing runs.
            Some(Event::Accepted | Event::Ready | Event::Unknown) => {
                if let Some(capture) = &files.capture {
                    capture.replay(&self.output);
                }
                files.announce(&format!("started in a warm JVM of pool {}", self.pool));
                return Ok(self.handle);
            }
        };
        self.kill().await;
        Err(reason)
    }

    /// `None` if the connection has ended without an answer.
    async fn ask(&mut self, run: &Run, mut control: JobControl) -> Option<Event> {
        let (mut lines, mut write) = self.connection.take()?;
        let answered = async {
            write.write_all(line(run).as_bytes()).await.ok()?;
            next_event(&mut lines).await
        };
        tokio::select! {
            biased;
            () = raised(&mut control.kill) => {}
            answer = answered => return answer,
            () = sleep(ANSWER_TIMEOUT) => {}
        }
        // It may accept just before the signal arrives.
        self.handle.signal(Rung::Kill).await;
        next_event(&mut lines).await
    }
}

/// Reports why an application that has got a spare starts a new JVM after all.
pub(super) fn announce_cold(files: &JobFiles, reason: &str) {
    let text = format!("no warm spare was used: {reason}");
    tracing::info!("{text}");
    files.announce(&text);
}

async fn next_event(lines: &mut Lines) -> Option<Event> {
    let line = lines.next().await?.ok()?;
    Some(serde_json::from_str(&line).unwrap_or(Event::Unknown))
}

/// The keeper reports output only of a process that it could not start.
fn start_error(mut exit: Exit, pipes: &Capture) -> JobError {
    host_fault::of_keeper("doyen.EngineFailed", &exit.last_output).unwrap_or_else(|| {
        exit.last_output.insert_str(0, &pipes.flush());
        ended_early(exit)
    })
}
