//! The process of one Python job. It is not the keeper's own child, so its pipes are named ones.

use super::fork_server::{ForkServer, ForkedProcess, Launch, ProcessEnd};
use crate::environment::CHILD;
use crate::job::{JobFiles, JobProcess};
use crate::keeper::left_files::LeftFiles;
use crate::keeper::protocol::{ANSWER_LINE_BYTES_MAX, Exit, Rung};
use crate::keeper_client::ChildEvent;
use crate::output::JobLog;
use crate::paths::make_fifo;
use crate::pipe::{self, KeepReading, READ_BYTES, take_available};
use crate::spark::command::{Command, Fork, line};
use crate::spark::host::Host;
use bytes::Bytes;
use doyen_auth::engine_user::{Access, share};
use doyen_core::identity::JobId;
use doyen_core::records::job::JobError;
use doyen_stores::logs::log::note;
use rustix::process::{Pid, Signal, kill_process, kill_process_group, test_kill_process};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::unix::pipe::{OpenOptions, Receiver, Sender};
use tokio::sync::oneshot::error::TryRecvError;
use tokio_stream::StreamExt;

/// How long the JVM may search for a job's files, as in a large archive.
const REPORT_TIMEOUT: Duration = Duration::from_secs(30);

/// A process that attaches to the JVM and then waits for its job. Dropping it kills it.
pub(super) struct PythonProcess {
    forked: ForkedProcess,
    work: PathBuf,
    /// From the start of its job on.
    files: Option<LeftFiles>,
    is_session: bool,
    state: State,
    pipes: Pipes,
    job: Option<(JobId, JobLog)>,
    gateway: OpenGateway,
}

enum State {
    Running {
        _events: KeepReading,
    },
    /// Its last events are passed on before its exit is.
    Exited(ProcessEnd),
    Gone,
}

/// Each is open for reading and writing, so that neither side has to wait for the other.
struct Pipes {
    input: Sender,
    /// It is written while the output is read: the process may print or die before it reads.
    unsent: Bytes,
    output: Receiver,
    /// `None` after the last one.
    events: Option<pipe::Lines>,
    folder: tempfile::TempDir,
}

/// Closing a gateway cancels what its job still runs in Spark, and frees what it held there.
struct OpenGateway {
    host: Arc<Host>,
    process: u64,
}

/// The keeper's mark for the descendants of a process.
pub(super) fn mark(process: u64) -> String {
    format!("python-{process}")
}

impl PythonProcess {
    pub(super) async fn start(
        number: u64,
        launch: &Launch,
        server: &ForkServer,
        host: &Arc<Host>,
    ) -> Result<Self, JobError> {
        let refuse = |error: anyhow::Error| {
            let message = format!("cannot start a process for the job: {error:#}");
            crate::host_fault::error_or("doyen.DriverError", message, &*error)
        };
        let (pipes, keep_reading) =
            Pipes::make(&launch.folder.jobs()).map_err(|e| refuse(e.into()))?;
        let output = pipes.folder.path().join("output");
        let address = host.open(number, &output).await?;
        let gateway = OpenGateway {
            host: Arc::clone(host),
            process: number,
        };
        let folder = pipes.folder.path();
        let request = Fork {
            process: number,
            port: address.port,
            secret: &address.secret,
            input: folder.join("input"),
            output,
            events: folder.join("events"),
            environment: [(CHILD, mark(number))].into(),
            context_config: &launch.settings,
            warning: server.warning.as_deref(),
        };
        let forked = server.fork(&request).await.map_err(refuse)?;
        Ok(Self {
            work: launch.folder.work(),
            files: None,
            is_session: false,
            forked,
            state: State::Running {
                _events: keep_reading,
            },
            pipes,
            job: None,
            gateway,
        })
    }

    pub(super) fn is_alive(&mut self) -> bool {
        if self.is_running() && self.forked.exit.try_recv() != Err(TryRecvError::Empty) {
            self.state = State::Gone;
        }
        self.is_running()
    }

    const fn is_running(&self) -> bool {
        matches!(self.state, State::Running { .. })
    }

    /// Queues the job for the process. It is sent while the process is followed.
    pub(super) fn begin(
        &mut self,
        job: &JobId,
        task: &Command<'_>,
        files: &JobFiles,
    ) -> io::Result<()> {
        self.job = Some((job.clone(), files.open_log()?));
        self.files = Some(LeftFiles::watch(self.work.clone()));
        self.is_session = matches!(task, Command::Statement(_));
        self.pipes.unsent = line(task).into();
        Ok(())
    }

    /// Has the JVM, which deletes the job's files, name them. Call it when nothing writes any more.
    pub(super) async fn report_left_files(&mut self) {
        let Some((job, _)) = &self.job else { return };
        let OpenGateway { host, process } = &self.gateway;
        let process = *process;
        let mut answer = host.run(job, &Command::ReportFiles { process, job });
        let answer = tokio::time::timeout(REPORT_TIMEOUT, answer.recv()).await;
        self.drain();
        if !matches!(answer, Ok(Some(_))) {
            self.report_working_folder();
        }
    }

    fn report_working_folder(&mut self) {
        if let Some(warning) = self.files.take().and_then(|files| files.warning()) {
            self.warn(&warning);
        }
    }

    pub(super) fn warn(&mut self, text: &str) {
        if let Some((_, log)) = &mut self.job {
            log.warn(text);
        }
    }

    fn log(&mut self, bytes: &[u8]) {
        if let Some((_, log)) = &mut self.job {
            log.write(bytes);
        }
    }

    /// Logs what is in the pipe now, without waiting for more.
    pub(super) fn drain(&mut self) {
        match take_available(&self.pipes.output) {
            Ok(bytes) => self.log(&bytes),
            Err(error) => self.abandon(&error),
        }
    }

    /// Without one of its pipes the process would wait for ever.
    fn abandon(&mut self, error: &dyn std::error::Error) {
        self.log(&note(&format!(
            "a pipe of the Python process has failed: {error}"
        )));
        self.signal_group(Signal::KILL);
        (self.pipes.unsent, self.pipes.events) = (Bytes::new(), None);
    }

    /// The event of its exit, once.
    fn report_exit(&mut self) -> Option<ChildEvent> {
        let State::Exited(ended) = std::mem::replace(&mut self.state, State::Gone) else {
            return None;
        };
        self.drain();
        let last_output = self.job.as_ref().map(|(_, log)| log.last());
        if let Some(warning) = &ended.warning {
            self.warn(warning);
        }
        if self.is_session {
            self.report_working_folder();
        }
        Some(ChildEvent::Exited(Exit {
            last_output: last_output.unwrap_or_default(),
            ..ended.exit
        }))
    }

    /// Sends SIGINT to the process, and perhaps to those that it has started.
    pub(super) fn interrupt(&self, with_children: bool) {
        if with_children {
            self.signal_group(Signal::INT);
        } else {
            self.signal_alone(Signal::INT);
        }
    }

    fn signal_alone(&self, signal: Signal) {
        if let Some(pid) = Pid::from_raw(self.forked.pid).filter(|_| self.is_running()) {
            let _ = kill_process(pid, signal);
        }
    }

    fn signal_group(&self, signal: Signal) {
        if let Some(pid) = Pid::from_raw(self.forked.pid).filter(|_| self.is_running()) {
            let _ = kill_process_group(pid, signal);
        }
    }
}

impl JobProcess for PythonProcess {
    async fn next(&mut self) -> Option<ChildEvent> {
        loop {
            let is_running = self.is_running();
            let Pipes {
                input,
                unsent,
                output,
                events,
                ..
            } = &mut self.pipes;
            let Some(events) = events else {
                if is_running {
                    self.state = State::Exited((&mut self.forked.exit).await.unwrap_or_default());
                }
                return self.report_exit();
            };
            let mut printed = Vec::with_capacity(READ_BYTES);
            tokio::select! {
                biased;
                event = events.next() => match event {
                    Some(Ok(line)) => return Some(ChildEvent::Line(line)),
                    Some(Err(error)) => self.abandon(&error),
                    None => self.pipes.events = None,
                },
                exit = &mut self.forked.exit, if is_running => {
                    // No status is known if the fork server has died.
                    self.state = State::Exited(exit.unwrap_or_default());
                }
                sent = input.write_buf(unsent), if !unsent.is_empty() => {
                    sent.map_or_else(|error| self.abandon(&error), drop);
                }
                read = output.read_buf(&mut printed) => match read {
                    Ok(_) => self.log(&printed),
                    Err(error) => self.abandon(&error),
                },
            }
        }
    }

    async fn signal(&self, rung: Rung) {
        match rung {
            Rung::TerminateAlone => self.signal_alone(Signal::TERM),
            Rung::Terminate => self.signal_group(Signal::TERM),
            // The leftovers of an ended process are reported before they are killed.
            Rung::Kill if Pid::from_raw(self.forked.pid).map(test_kill_process) != Some(Ok(())) => {
            }
            Rung::Kill => self.signal_group(Signal::KILL),
        }
    }

    async fn cancel(&self) -> bool {
        match &self.job {
            Some((job, _)) => self.gateway.host.cancel(job).await,
            None => false,
        }
    }
}

impl Drop for PythonProcess {
    fn drop(&mut self) {
        if self.is_alive() {
            self.signal_group(Signal::KILL);
        }
        self.drain();
    }
}

impl Drop for OpenGateway {
    fn drop(&mut self) {
        let process = self.process;
        self.host.send(&Command::Close { process });
    }
}

impl Pipes {
    fn make(parent: &Path) -> io::Result<(Self, KeepReading)> {
        let folder = tempfile::Builder::new()
            .prefix("pipes-")
            .tempdir_in(parent)?;
        share(folder.path(), Access::Traverse)?;
        let fifo = |name: &str| make_fifo(folder.path(), name);
        let mut options = OpenOptions::new();
        options.read_write(true);
        let (events, keep_reading) = pipe::chunks(options.open_receiver(fifo("events")?)?);
        let pipes = Self {
            input: options.open_sender(fifo("input")?)?,
            unsent: Bytes::new(),
            output: options.open_receiver(fifo("output")?)?,
            events: Some(pipe::lines(events, ANSWER_LINE_BYTES_MAX)),
            folder,
        };
        Ok((pipes, keep_reading))
    }
}
