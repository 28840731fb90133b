//! The driver's connection to the JVM of its context (`doyen.host.Main`): JSON lines over loopback.

use super::command::{Command, ConnectSetup, Start, line};
use super::connect::ConnectService;
use crate::base::EngineBase;
use crate::keeper::log::{LAST_BYTES, newest_of};
use crate::keeper::protocol::{Exit, LINE_BYTES_MAX};
use crate::keeper_client::ChildHandle;
use crate::paths::tail_of;
use crate::signals;
use crate::spark_view::SparkView;
use crate::{held, job};
use doyen_auth::engine_user::{Access, share};
use doyen_core::identity::JobId;
use doyen_core::records::job::{JobError, JobRefusal};
use doyen_stores::logs::status::Inspection;
use doyen_stores::logs::summary::Summary;
use doyen_support::hex::random_secret;
use doyen_support::net::tunnel::Stop;
use futures_util::stream::FuturesUnordered;
use serde::Deserialize;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::io::AsyncWriteExt;
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::timeout;
use tokio_stream::StreamExt;
use tokio_util::codec::{FramedRead, LinesCodec};

/// How long the host may take to answer, or to exit once its connection is closed.
const ANSWER_WITHIN: Duration = Duration::from_secs(5);
/// Events of one job that wait for its task; a job that prints faster is held back.
const EVENTS_MAX: usize = 16;
/// What the JVM prints when `-XX:+ExitOnOutOfMemoryError` ends it.
const OUT_OF_MEMORY: &str = "Terminating due to ";

pub(super) type Lines = FramedRead<OwnedReadHalf, LinesCodec>;

/// A running JVM with its Spark context.
pub(super) struct Host {
    /// Limited by the number of running jobs, each of which has few commands. `Drop` cannot wait
    /// for a slot.
    commands: mpsc::UnboundedSender<String>,
    waiting: Arc<Mutex<Option<Waiters>>>,
    ended: watch::Receiver<Option<JobError>>,
}

/// The host's report when its context has started.
#[derive(Deserialize)]
pub(super) struct Ready {
    pub(super) application_id: Option<String>,
    pub(super) url: Option<String>,
    pub(super) admits_python: bool,
    /// Spark's effective settings, with those masked that it considers secret.
    pub(super) conf: BTreeMap<String, String>,
    /// `PYSPARK_PYTHON` and `PYSPARK_DRIVER_PYTHON`, which `spark-env.sh` may have set.
    pub(super) python_variables: BTreeMap<String, String>,
    /// When Hadoop's delegation tokens end, if Spark cannot replace them.
    pub(super) tokens_expire_at: Option<String>,
    pub(super) warnings: Vec<String>,
    /// How its tables can be lost.
    #[serde(default)]
    pub(super) table_warnings: Vec<String>,
}

/// How a Python process attaches to the JVM. No `Debug`: it holds the secret.
#[derive(Deserialize)]
pub(super) struct Gateway {
    process: u64,
    pub(super) port: u16,
    pub(super) secret: String,
}

/// The JVM has written a piece of a query's rows to its file.
#[derive(Deserialize)]
pub(super) struct WrittenPiece {
    job: JobId,
    pub(super) rows: u32,
    pub(super) is_last: bool,
    pub(super) warnings: Vec<String>,
}

/// An event of a job, from the host or from a Python process.
#[derive(Deserialize)]
#[serde(tag = "event", rename_all = "kebab-case")]
pub(super) enum JobEvent {
    /// What a JVM job printed, one character a byte.
    Output {
        bytes: String,
    },
    Running,
    Refused {
        #[serde(deserialize_with = "crate::host_fault::childs_refusal")]
        refusal: JobRefusal,
    },
    Failed {
        #[serde(deserialize_with = "crate::host_fault::childs_error")]
        error: JobError,
    },
    Finished,
    Killed {
        interrupted: bool,
    },
}

#[derive(Deserialize)]
#[serde(tag = "event", rename_all = "kebab-case")]
enum HostEvent {
    Ready(Ready),
    Ended {
        #[serde(deserialize_with = "crate::host_fault::childs_error")]
        error: JobError,
    },
    Opened(Gateway),
    Inspected(Inspection),
    Piece(WrittenPiece),
    Summary {
        job: JobId,
        summary: Summary,
    },
    Connect {
        result: Result<ConnectService, String>,
    },
    StoppedInConnect {
        found: bool,
    },
    Cancelled {
        job: JobId,
        active: bool,
    },
    #[serde(untagged)]
    OfJob {
        job: JobId,
        #[serde(flatten)]
        event: JobEvent,
    },
}

/// The requests that wait for the host. It is dropped when the host ends, which wakes them all.
#[derive(Default)]
struct Waiters {
    jobs: BTreeMap<JobId, mpsc::Sender<JobEvent>>,
    opened: BTreeMap<u64, oneshot::Sender<Gateway>>,
    cancelled: Vec<(JobId, oneshot::Sender<bool>)>,
    inspected: VecDeque<oneshot::Sender<Inspection>>,
    pieces: BTreeMap<JobId, oneshot::Sender<WrittenPiece>>,
    connect: Vec<oneshot::Sender<Result<ConnectService, String>>>,
    stopped_in_connect: VecDeque<oneshot::Sender<bool>>,
}

/// Where the JVM finds the driver. It listens until the JVM has shown the secret.
pub(super) struct Rendezvous {
    listener: TcpListener,
    secret: String,
    file: tempfile::TempPath,
}

impl Rendezvous {
    pub(super) async fn open(folder: &Path) -> io::Result<Self> {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let secret = random_secret()?;
        let file = tempfile::NamedTempFile::new_in(folder)?.into_temp_path();
        let port = listener.local_addr()?.port();
        std::fs::write(&file, format!("{port}\n{secret}\n"))?;
        share(&file, Access::Use)?;
        Ok(Self {
            listener,
            secret,
            file,
        })
    }

    /// The private file with port and secret.
    pub(super) fn file(&self) -> &Path {
        &self.file
    }

    /// A foreign peer that connects and stays silent does not block the JVM.
    pub(super) async fn accept(self) -> io::Result<(Lines, OwnedWriteHalf)> {
        let greeting = async |stream: TcpStream| {
            stream.set_nodelay(true).ok()?;
            let (read, write) = stream.into_split();
            let mut lines = FramedRead::new(read, LinesCodec::new_with_max_length(LINE_BYTES_MAX));
            let shown = timeout(ANSWER_WITHIN * 6, lines.next()).await.ok()??.ok()?;
            (shown == self.secret).then_some((lines, write))
        };
        let mut greetings = FuturesUnordered::new();
        loop {
            tokio::select! {
                biased;
                Some(greeted) = greetings.next() => {
                    if let Some(connection) = greeted {
                        return Ok(connection);
                    }
                }
                accepted = self.listener.accept() => greetings.push(greeting(accepted?.0)),
            }
        }
    }
}

impl Host {
    /// Waits for the JVM, sends it the first message, and returns when its context has started.
    pub(super) async fn connect(
        rendezvous: Rendezvous,
        mut jvm: ChildHandle,
        start: &Start,
        base: &EngineBase,
    ) -> Result<(Self, Ready), JobError> {
        let (mut lines, write) = tokio::select! {
            biased;
            exit = job::exited(&mut jvm) => {
                let is_started = exit.code.or(exit.signal).is_some();
                let error = crate::host_fault::of_keeper("doyen.EngineFailed", &exit.last_output).filter(|_| !is_started);
                return Err(error.unwrap_or_else(|| ended_early(exit)));
            }
            accepted = rendezvous.accept() => accepted
                .map_err(|error| super::failed(format!("the JVM cannot connect: {error}")))?,
        };
        let (commands, queue) = mpsc::unbounded_channel();
        let _ = commands.send(line(start));
        tokio::spawn(write_commands(write, queue));
        let ready = match next_event(&mut lines).await {
            Some(HostEvent::Ready(ready)) => ready,
            Some(HostEvent::Ended { error }) => return Err(error),
            _ => return Err(ended_early(exit_of(&mut jvm).await)),
        };
        let waiting = Arc::new(Mutex::new(Some(Waiters::default())));
        let (report_end, ended) = watch::channel(None);
        let follower = Follower {
            waiting: Arc::clone(&waiting),
            log: base.folder.engine_log(),
            view: Arc::clone(&base.view),
        };
        tokio::spawn(async move {
            report_end.send_replace(Some(follower.follow(lines, jvm).await));
            held(&follower.waiting).take();
        });
        let host = Self {
            commands,
            waiting,
            ended,
        };
        Ok((host, ready))
    }

    /// Returns the reason when the JVM or its context is gone.
    pub(super) async fn ended(&self) -> JobError {
        job::why_gone(&mut self.ended.clone()).await
    }

    /// Starts a JVM job, or other work for a job. The channel ends early if the host does.
    pub(super) fn run(&self, job: &JobId, command: &Command<'_>) -> mpsc::Receiver<JobEvent> {
        let (route, events) = mpsc::channel(EVENTS_MAX);
        self.ask(command, |waiting| {
            waiting.jobs.retain(|_, route| !route.is_closed());
            waiting.jobs.insert(job.clone(), route);
        });
        events
    }

    /// Opens the gateway of a Python process, however long the JVM takes.
    pub(super) async fn open(&self, process: u64, log: &Path) -> Result<Gateway, JobError> {
        let (answer, answered) = oneshot::channel();
        self.ask(&Command::Open { process, log }, |waiting| {
            waiting.opened.insert(process, answer);
        });
        match answered.await {
            Ok(gateway) => Ok(gateway),
            Err(_) => Err(self.ended().await),
        }
    }

    /// Cancels a job's work in Spark. Returns whether there was any.
    pub(super) async fn cancel(&self, job: &JobId) -> bool {
        let (answer, answered) = oneshot::channel();
        self.ask(&Command::Cancel { job }, |waiting| {
            waiting.cancelled.push((job.clone(), answer));
        });
        matches!(timeout(ANSWER_WITHIN, answered).await, Ok(Ok(true)))
    }

    /// Drops these named objects, and asks for the others and for the progress of jobs.
    pub(super) async fn inspect(&self, drop: &BTreeSet<String>) -> Option<Inspection> {
        let (answer, answered) = oneshot::channel();
        self.ask(&Command::Inspect { drop }, |waiting| {
            waiting.inspected.push_back(answer);
        });
        answered.await.ok()
    }

    /// Lets a query write its next piece, and waits for it. `None` if the host ends.
    pub(super) async fn next_piece(&self, job: &JobId) -> Option<WrittenPiece> {
        let (answer, answered) = oneshot::channel();
        self.ask(&Command::Piece { job }, |waiting| {
            waiting.pieces.retain(|_, answer| !answer.is_closed());
            waiting.pieces.insert(job.clone(), answer);
        });
        answered.await.ok()
    }

    /// Starts Spark Connect's service, unless it runs.
    pub(super) async fn start_connect(
        &self,
        setup: &ConnectSetup,
    ) -> Option<Result<ConnectService, String>> {
        let (answer, answered) = oneshot::channel();
        self.ask(&Command::Connect(setup), |waiting| {
            waiting.connect.push(answer);
        });
        answered.await.ok()
    }

    /// Whether the session or query was there to end. `None` if the host ends.
    pub(super) async fn stop_in_connect(&self, request: &Stop) -> Option<bool> {
        let (answer, answered) = oneshot::channel();
        self.ask(&Command::StopInConnect(request), |waiting| {
            waiting.stopped_in_connect.push_back(answer);
        });
        answered.await.ok()
    }

    /// A command without an answer. A host that is gone needs none.
    pub(super) fn send(&self, command: &Command<'_>) {
        let _ = self.commands.send(line(command));
    }

    fn ask(&self, command: &Command<'_>, wait: impl FnOnce(&mut Waiters)) {
        let line = line(command);
        if let Some(waiting) = held(&self.waiting).as_mut() {
            wait(waiting);
            let _ = self.commands.send(line);
        }
    }
}

/// Passes the host's events to those who wait for them.
struct Follower {
    waiting: Arc<Mutex<Option<Waiters>>>,
    log: PathBuf,
    view: Arc<SparkView>,
}

impl Follower {
    /// Runs until the host ends, and returns the reason.
    async fn follow(&self, mut lines: Lines, mut jvm: ChildHandle) -> JobError {
        while let Some(event) = next_event(&mut lines).await {
            if let HostEvent::Ended { error } = event {
                let stack = tail_of(&newest_of(&self.log), LAST_BYTES as u64);
                return JobError { stack, ..error };
            }
            if let Some((route, event)) = self.deliver(event) {
                let _ = route.send(event).await;
            }
        }
        let exit = exit_of(&mut jvm).await;
        let message = out_of_memory(&exit)
            .unwrap_or_else(|| format!("Spark's JVM {}", signals::explained(&exit)));
        JobError {
            stack: exit.last_output,
            ..JobError::new("doyen.EngineEnded", message)
        }
    }

    /// Returns an event of a job with its channel, since sending it may have to wait.
    fn deliver(&self, event: HostEvent) -> Option<(mpsc::Sender<JobEvent>, JobEvent)> {
        let mut waiting = held(&self.waiting);
        let waiting = waiting.as_mut()?;
        match event {
            HostEvent::OfJob { job, event } => {
                return Some((waiting.jobs.get(&job)?.clone(), event));
            }
            HostEvent::Opened(gateway) => {
                let _ = waiting.opened.remove(&gateway.process)?.send(gateway);
            }
            HostEvent::Inspected(inspection) => {
                let _ = waiting.inspected.pop_front()?.send(inspection);
            }
            HostEvent::Piece(piece) => {
                let _ = waiting.pieces.remove(&piece.job)?.send(piece);
            }
            HostEvent::Connect { result } => {
                let _ = waiting.connect.pop()?.send(result);
            }
            HostEvent::StoppedInConnect { found } => {
                let _ = waiting.stopped_in_connect.pop_front()?.send(found);
            }
            HostEvent::Cancelled { job, active } => {
                let at = waiting.cancelled.iter().position(|(id, _)| *id == job)?;
                let _ = waiting.cancelled.remove(at).1.send(active);
            }
            HostEvent::Summary { job, summary } => self.view.note(job, summary),
            HostEvent::Ready(_) | HostEvent::Ended { .. } => {}
        }
        None
    }
}

async fn write_commands(mut write: OwnedWriteHalf, mut queue: mpsc::UnboundedReceiver<String>) {
    while let Some(line) = queue.recv().await {
        if write.write_all(line.as_bytes()).await.is_err() {
            return;
        }
    }
}

/// `None` when the connection has ended.
async fn next_event(lines: &mut Lines) -> Option<HostEvent> {
    loop {
        let line = lines.next().await?;
        let line =
            line.inspect_err(|error| tracing::error!(%error, "the JVM's connection has failed"));
        match serde_json::from_str(&line.ok()?) {
            Ok(event) => return Some(event),
            // The line may hold a secret.
            Err(error) => tracing::error!(kind = ?error.classify(), "cannot read the JVM's event"),
        }
    }
}

async fn exit_of(jvm: &mut ChildHandle) -> Exit {
    let exit = timeout(ANSWER_WITHIN, job::exited(jvm)).await;
    exit.unwrap_or_default()
}

fn out_of_memory(exit: &Exit) -> Option<String> {
    let mut lines = exit.last_output.lines();
    let (_, error) = lines
        .rfind(|line| line.contains(OUT_OF_MEMORY))?
        .split_once(OUT_OF_MEMORY)?;
    Some(format!(
        "Spark's JVM ran out of memory ({error}): raise the setting spark.driver.memory, or \
         collect less to the driver"
    ))
}

/// The JVM's report of its own crash has `#` before each line, and the cause in the second paragraph.
fn crash_at_start(exit: &Exit) -> Option<String> {
    let (_, report) = exit
        .last_output
        .split_once("A fatal error has been detected by the Java Runtime Environment:")?;
    let mut lines = report.lines().map(|line| line.trim_matches(['#', ' ']));
    let cause = lines.find(|line| !line.is_empty())?;
    Some(format!(
        "the JVM crashed ({cause}). If that repeats, run `doyen jvm install`, which replaces a \
         damaged class data archive"
    ))
}

/// A JVM that cannot work with its options prints a heading, and the cause on the next line.
pub(super) fn refused_options(output: &str) -> Option<&str> {
    let (_, rest) = output.split_once("Error occurred during initialization of ")?;
    Some(rest.split_once('\n')?.1).filter(|cause| !cause.is_empty())
}

/// `spark-submit` or Java exited before the host could report why, so the cause is in their output.
pub(super) fn ended_early(exit: Exit) -> JobError {
    let is_cause = |line: &&str| {
        let words = ["Exception", "Error", "Invalid", "Unrecognized"];
        !line.starts_with('\t') && words.iter().any(|word| line.contains(word))
    };
    let mut lines = exit.last_output.lines();
    let line = refused_options(&exit.last_output)
        .and_then(|cause| cause.lines().next())
        .or_else(|| lines.clone().find(is_cause))
        .or_else(|| lines.next_back());
    let cause = out_of_memory(&exit).or_else(|| crash_at_start(&exit));
    // The last output of a killed process is not the cause of its end.
    let is_killed = exit.signal.is_some() || exit.code.and_then(signals::of_code).is_some();
    let cause = cause.or(line.filter(|_| !is_killed).map(str::to_owned));
    let cause = cause.unwrap_or_else(|| format!("spark-submit {}", signals::explained(&exit)));
    JobError {
        stack: exit.last_output,
        ..super::failed(format!("Spark did not start: {cause}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cause_of_failed_initialization() {
        for (part, cause) in [
            ("VM", "Too small maximum heap"),
            ("VM", "Multiple garbage collectors selected"),
            ("boot layer", "FindException: Module x not found"),
        ] {
            let error = ended_early(Exit {
                last_output: format!("Error occurred during initialization of {part}\n{cause}\n"),
                ..Exit::default()
            });
            assert_eq!(error.message, format!("Spark did not start: {cause}"));
        }
    }

    #[test]
    fn a_killed_start_names_its_signal() {
        let error = ended_early(Exit {
            signal: Some(9),
            last_output: "WARN Utils: Error binding a port\n".to_owned(),
            ..Exit::default()
        });
        assert!(error.message.contains("SIGKILL"), "{}", error.message);
    }

    #[test]
    fn crash_at_start_is_named() {
        let report = "#\n# A fatal error has been detected by the Java Runtime Environment:\n#\n\
                      #  SIGSEGV (0xb) at pc=0x7f, pid=2, tid=3\n#\n# JRE version: 17\n#\n";
        let error = ended_early(Exit {
            last_output: report.to_owned(),
            ..Exit::default()
        });
        let expected = "Spark did not start: the JVM crashed (SIGSEGV (0xb) at pc=0x7f, pid=2,";
        assert!(error.message.starts_with(expected), "{}", error.message);
    }
}
