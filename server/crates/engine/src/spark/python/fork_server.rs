//! The driver's side of `sparkjobserver.forkserver`, which has imported PySpark and forks.

use super::interpreter::Python;
use super::version;
use crate::base::EngineBase;
use crate::keeper::protocol::{AnswerChannel, ChildInput, ChildOutput, ChildSpec, Exit, LOCK_FD};
use crate::keeper_client::{ChildEvent, ChildHandle, Keeper};
use crate::paths::DriverFolder;
use crate::signals;
use crate::spark::command::{Fork, ForkServerSetup, line};
use crate::spark::installation::Installation;
use crate::spark::{context_config, failed};
use anyhow::anyhow;
use doyen_core::records::host_fault::HostFault;
use doyen_core::records::job::JobError;
use serde::Deserialize;
use std::collections::BTreeMap;
use std::sync::Arc;
use tokio::sync::{mpsc, oneshot};

/// What fork servers and their processes are started with.
pub(super) struct Launch {
    pub(super) keeper: Arc<Keeper>,
    pub(super) folder: DriverFolder,
    /// The context's settings, as JSON.
    pub(super) settings: String,
    python: String,
    environment: BTreeMap<String, String>,
    spark: Installation,
}

/// A running fork server.
pub(super) struct ForkServer {
    requests: mpsc::Sender<Request>,
    /// A warning for the log of every job.
    pub(super) warning: Option<String>,
}

/// A process that the fork server has made. It leads a process group of its own.
pub(super) struct ForkedProcess {
    pub(super) pid: i32,
    /// Closed without a value if the fork server dies, which kills the process.
    pub(super) exit: oneshot::Receiver<ProcessEnd>,
}

/// The end of a forked process, and of all that it has started.
#[derive(Default, PartialEq)]
pub(super) struct ProcessEnd {
    pub(super) exit: Exit,
    pub(super) warning: Option<String>,
}

struct Request {
    process: u64,
    line: String,
    answer: oneshot::Sender<anyhow::Result<ForkedProcess>>,
}

#[derive(Deserialize)]
#[serde(tag = "event", rename_all = "kebab-case")]
enum Event {
    Ready,
    Failed {
        message: String,
    },
    Forked {
        pid: i32,
    },
    NotForked {
        message: String,
    },
    Exited {
        process: u64,
        code: Option<i32>,
        signal: Option<i32>,
    },
}

impl Launch {
    pub(super) fn new(base: &EngineBase, python: Python, spark: &Installation) -> Self {
        let mut environment = python.environment_of_jobs(&base.environment);
        let home = spark.home.to_string_lossy().into_owned();
        environment.insert("SPARK_HOME".into(), home);
        Self {
            keeper: Arc::clone(&base.keeper),
            folder: base.folder.clone(),
            settings: context_config::of(&base.context, &base.settings),
            python: python.driver,
            environment,
            spark: spark.clone(),
        }
    }

    fn child(&self, number: u64) -> ChildSpec {
        let setup = ForkServerSetup {
            spark_home: &self.spark.home,
            spark_version: &self.spark.version,
            lock_fd: LOCK_FD,
        };
        ChildSpec {
            child: format!("fork-server-{number}"),
            program: self.python.clone().into(),
            arguments: vec!["-m".into(), "sparkjobserver.forkserver".into()],
            environment: self.environment.clone(),
            directory: self.folder.work(),
            input: ChildInput::Open(line(&setup)),
            output: ChildOutput::Both,
            log: self.folder.path().join("python.log"),
            answer: AnswerChannel::Lines,
            shares_lock: true,
        }
    }
}

impl ForkServer {
    /// Returns when PySpark is imported.
    pub(super) async fn start(number: u64, launch: &Launch) -> Result<Self, JobError> {
        let mut child = launch.keeper.child(launch.child(number)).await;
        let warning = version::warning(&launch.keeper, launch.child(number), &launch.spark).await;
        let python = &launch.python;
        let version = &launch.spark.version;
        let (why, stack) = loop {
            match child.next().await {
                Some(ChildEvent::Started) => {}
                Some(ChildEvent::Line(line)) => match serde_json::from_str(&line) {
                    Ok(Event::Ready) => {
                        let (requests, queue) = mpsc::channel(1);
                        tokio::spawn(serve(child, queue));
                        return Ok(Self { requests, warning });
                    }
                    Ok(Event::Failed { message }) => {
                        let why = format!("{python} cannot import PySpark {version}: {message}");
                        break (why, String::new());
                    }
                    _ => {}
                },
                Some(ChildEvent::Failed(reason)) => {
                    match crate::host_fault::of_keeper("doyen.EngineFailed", &reason) {
                        Some(error) => return Err(error),
                        None => break (reason, String::new()),
                    }
                }
                Some(ChildEvent::Exited(exit)) => {
                    break (
                        format!("{python} {}", signals::explained(&exit)),
                        exit.last_output,
                    );
                }
                None => return Err(failed("the keeper of the driver died")),
            }
        };
        let message = format!(
            "Python jobs cannot run: {why}. Install a Python that Spark {version} supports, or \
             name one by the setting python.executable."
        );
        Err(JobError {
            stack,
            ..crate::host_fault::tagged(Some(HostFault::NoSpark), failed(message))
        })
    }

    pub(super) fn is_alive(&self) -> bool {
        !self.requests.is_closed()
    }

    pub(super) async fn fork(&self, fork: &Fork<'_>) -> anyhow::Result<ForkedProcess> {
        let (answer, answered) = oneshot::channel();
        let request = Request {
            process: fork.process,
            line: line(fork),
            answer,
        };
        let _ = self.requests.send(request).await;
        let gone = |_| Err(anyhow!("the fork server has died"));
        answered.await.unwrap_or_else(gone)
    }
}

/// One request at a time: the keeper drops input that a child does not read.
async fn serve(mut child: ChildHandle, mut queue: mpsc::Receiver<Request>) {
    let mut asked: Option<Request> = None;
    let mut exits: BTreeMap<u64, (i32, oneshot::Sender<ProcessEnd>)> = BTreeMap::new();
    loop {
        let line = tokio::select! {
            biased;
            event = child.next() => match event {
                Some(ChildEvent::Line(line)) => line,
                _ => return,
            },
            Some(mut request) = queue.recv(), if asked.is_none() => {
                child.write(std::mem::take(&mut request.line)).await;
                asked = Some(request);
                continue;
            }
        };
        match (serde_json::from_str(&line), asked.take()) {
            (Ok(Event::Forked { pid }), Some(request)) => {
                let (report, exit) = oneshot::channel();
                exits.insert(request.process, (pid, report));
                let _ = request.answer.send(Ok(ForkedProcess { pid, exit }));
            }
            (Ok(Event::NotForked { message }), Some(request)) => {
                let _ = request.answer.send(Err(anyhow!(message)));
            }
            (event, request) => {
                asked = request;
                if let Ok(Event::Exited {
                    process,
                    code,
                    signal,
                }) = event
                    && let Some((pid, report)) = exits.remove(&process)
                {
                    let exit = Exit {
                        code,
                        signal,
                        ..Exit::default()
                    };
                    let keeper = child.keeper();
                    let background = keeper.background(pid, super::process::mark(process));
                    tokio::spawn(async move {
                        let warning = keeper.end_background(background).await;
                        let _ = report.send(ProcessEnd { exit, warning });
                    });
                }
            }
        }
    }
}
