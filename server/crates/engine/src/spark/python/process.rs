//! The process of one Python job. It is not the keeper's own child, so its pipes are named ones.

use super::fork_server::{ForkServer, Forked, Launch};
use crate::environment::CHILD;
use crate::job::{JobFiles, JobProcess};
use crate::keeper::protocol::{ANSWER_LINE_BYTES_MAX, Exit, Rung};
use crate::keeper_client::ChildEvent;
use crate::output::JobLog;
use crate::paths::make_fifo;
use crate::spark::command::{Command, Fork, line};
use crate::spark::host::Host;
use doyen_auth::engine_user::{Access, share};
use doyen_core::identity::JobId;
use doyen_core::records::job::JobError;
use rustix::process::{Pid, Signal, kill_process, kill_process_group};
use std::io;
use std::path::Path;
use std::sync::Arc;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::unix::pipe::{OpenOptions, Receiver, Sender};
use tokio::sync::oneshot::error::TryRecvError;
use tokio_stream::StreamExt;
use tokio_util::codec::{FramedRead, LinesCodec};

/// What a pipe holds.
const PIPE_BYTES: usize = 64 * 1024;

/// A process that attaches to the JVM and then waits for its job. Dropping it kills it.
pub(super) struct PythonProcess {
    forked: Forked,
    has_exited: bool,
    pipes: Pipes,
    job: Option<(JobId, JobLog)>,
    gateway: OpenGateway,
}

/// Each is open for reading and writing, so that neither side has to wait for the other.
struct Pipes {
    input: Sender,
    output: Receiver,
    events: FramedRead<Receiver, LinesCodec>,
    buffer: Vec<u8>,
    folder: tempfile::TempDir,
}

/// Closing a gateway cancels what its job still runs in Spark, and frees what it held there.
struct OpenGateway {
    host: Arc<Host>,
    process: u64,
}

/// The keeper's mark of what a process starts.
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
        let pipes = Pipes::make(&launch.folder.jobs()).map_err(|e| refuse(e.into()))?;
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
        Ok(Self {
            forked: server.fork(&request).await.map_err(refuse)?,
            has_exited: false,
            pipes,
            job: None,
            gateway,
        })
    }

    pub(super) fn is_alive(&mut self) -> bool {
        self.has_exited |= self.forked.exit.try_recv() != Err(TryRecvError::Empty);
        !self.has_exited
    }

    /// Gives the process its job.
    pub(super) async fn begin(
        &mut self,
        job: &JobId,
        task: &Command<'_>,
        files: &JobFiles,
    ) -> io::Result<()> {
        self.job = Some((job.clone(), files.open_log()?));
        self.pipes.input.write_all(line(task).as_bytes()).await
    }

    fn log(&mut self, count: usize) {
        if let (Some((_, log)), Some(bytes)) = (&mut self.job, self.pipes.buffer.get(..count)) {
            log.write(bytes);
        }
    }

    /// Logs what is in the pipe now, without waiting for more.
    pub(super) fn drain(&mut self) {
        let read = rustix::io::read(&self.pipes.output, &mut self.pipes.buffer[..]);
        self.log(read.unwrap_or(0));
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
        if let Some(pid) = Pid::from_raw(self.forked.pid).filter(|_| !self.has_exited) {
            let _ = kill_process(pid, signal);
        }
    }

    fn signal_group(&self, signal: Signal) {
        if let Some(pid) = Pid::from_raw(self.forked.pid).filter(|_| !self.has_exited) {
            let _ = kill_process_group(pid, signal);
        }
    }
}

impl JobProcess for PythonProcess {
    async fn next(&mut self) -> Option<ChildEvent> {
        while !self.has_exited {
            let Pipes {
                output,
                events,
                buffer,
                ..
            } = &mut self.pipes;
            tokio::select! {
                biased;
                Some(Ok(line)) = events.next() => return Some(ChildEvent::Line(line)),
                exit = &mut self.forked.exit => {
                    self.has_exited = true;
                    self.drain();
                    let last_output = self.job.as_ref().map(|(_, log)| log.last());
                    return Some(ChildEvent::Exited(Exit {
                        last_output: last_output.unwrap_or_default(),
                        ..exit.unwrap_or_default()
                    }));
                }
                Ok(count) = output.read(buffer) => self.log(count),
            }
        }
        None
    }

    async fn signal(&self, rung: Rung) {
        match rung {
            Rung::TerminateAlone => self.signal_alone(Signal::TERM),
            Rung::Terminate => self.signal_group(Signal::TERM),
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
    fn make(parent: &Path) -> io::Result<Self> {
        let folder = tempfile::Builder::new()
            .prefix("pipes-")
            .tempdir_in(parent)?;
        share(folder.path(), Access::Traverse)?;
        let fifo = |name: &str| make_fifo(folder.path(), name);
        let mut options = OpenOptions::new();
        options.read_write(true);
        let codec = LinesCodec::new_with_max_length(ANSWER_LINE_BYTES_MAX);
        Ok(Self {
            input: options.open_sender(fifo("input")?)?,
            output: options.open_receiver(fifo("output")?)?,
            events: FramedRead::new(options.open_receiver(fifo("events")?)?, codec),
            buffer: vec![0; PIPE_BYTES],
            folder,
        })
    }
}
