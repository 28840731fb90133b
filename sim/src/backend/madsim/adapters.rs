//! The runtime's seams, connected to the environment: the store, the launcher and the process
//! itself. They run in the tasks of a process, and post [`Note`]s to the main task.

use crate::env::lifecycle::{ProcessSpec, SECRET};
use crate::env::outputs::CrashPoints;
use crate::env::process::Process;
use crate::panics::caught;
use crate::schedule::crash_point::CrashAction;
use crate::trace::observation::NodeId;
use async_trait::async_trait;
use doyen_core::input::{Command, EffectReport, Input, RequestId};
use doyen_core::output::{Answer, Effect, Output, StopReason};
use doyen_core::process::ClusterView;
use doyen_core::store::transaction::{Change, CommitOutcome, Query, ReadOutcome, Transaction};
use doyen_core::time::Time;
use doyen_core::wire::Message;
use doyen_runtime::host::{Decider, HostHandle};
use doyen_runtime::launcher::Launcher;
use doyen_runtime::simulated::Net;
use doyen_runtime::store::{Changes, MetaDataDao};
use futures_util::{StreamExt, stream};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use tokio::sync::{Notify, mpsc, oneshot};

/// A message from a process to the main task.
pub(super) enum Note {
    /// The runtime has created an incarnation, at this time of the process's clock.
    Created(Box<ProcessSpec>, Time),
    /// The runtime takes commands now.
    Started(HostHandle),
    Input(Time, Box<Input>),
    Output(Box<Output>),
    Commit(Transaction, oneshot::Sender<CommitOutcome>),
    Read(Query, oneshot::Sender<ReadOutcome>),
    Watch(mpsc::UnboundedSender<Change>),
    /// Asks whether the store is reachable.
    StoreId(oneshot::Sender<bool>),
    Effect(Box<Effect>),
    /// The answer to a client; `None` if the process was killed first.
    Answer(RequestId, Option<Box<Answer>>),
    Stopped(StopReason),
    Panicked(String),
}

impl Note {
    /// Whether it plans an event of a driver's route. If it were read late, that event would be
    /// overdue, and all later notes would get its time.
    fn concerns_route(&self) -> bool {
        match self {
            Self::Input(_, input) => matches!(
                **input,
                Input::Message {
                    message: Message::DriverHeard { .. },
                    ..
                }
            ),
            Self::Output(output) => matches!(**output, Output::Dial { .. }),
            _ => false,
        }
    }
}

/// The notes that the main task has not read yet.
pub(super) struct Mailbox {
    pub(super) net: Arc<Net>,
    notes: Mutex<Vec<(Time, NodeId, Note)>>,
    /// Wakes the main task for a note that it must act on.
    pub(super) urgent: Notify,
}

impl Mailbox {
    pub(super) fn new(net: Arc<Net>) -> Self {
        Self {
            net,
            notes: Mutex::default(),
            urgent: Notify::new(),
        }
    }

    pub(super) fn now(&self) -> Time {
        Time::from_nanos(self.net.now())
    }

    pub(super) fn take(&self) -> Vec<(Time, NodeId, Note)> {
        std::mem::take(&mut lock(&self.notes))
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// The state of a process that both its tasks and the main task use.
#[derive(Default)]
pub(super) struct Shared {
    pub(super) core: Option<Process>,
    /// What the machine's clock read when the process's clock read zero.
    pub(super) clock_start: u64,
    /// A copy of the node's crash points. The runtime sends a message in the turn that decided it,
    /// so the main task would be too late to kill a process before it.
    pub(super) crash_points: CrashPoints,
    /// The process was killed, or is about to be.
    pub(super) is_killed: bool,
    /// The run's number of a client request, by the runtime's own.
    pub(super) requests: BTreeMap<RequestId, RequestId>,
    /// The environment's effect reports, until the launcher forwards them.
    pub(super) reports: Option<mpsc::UnboundedReceiver<EffectReport>>,
}

/// One process's connection to the environment.
#[derive(Clone)]
pub(super) struct Port {
    pub(super) node: NodeId,
    pub(super) mailbox: Arc<Mailbox>,
    pub(super) shared: Arc<Mutex<Shared>>,
}

impl Port {
    pub(super) fn shared(&self) -> MutexGuard<'_, Shared> {
        lock(&self.shared)
    }

    /// Posts a note that the main task must act on now.
    pub(super) fn post(&self, note: Note) {
        self.log(note);
        self.mailbox.urgent.notify_one();
    }

    /// Posts a note that can wait until the main task wakes up anyway, unless it plans an event.
    fn log(&self, note: Note) {
        if note.concerns_route() {
            self.mailbox.urgent.notify_one();
        }
        lock(&self.mailbox.notes).push((self.mailbox.now(), self.node, note));
    }

    /// Makes a store call. If no response comes, the runtime's own timeout must end it.
    async fn call<T>(&self, note: impl FnOnce(oneshot::Sender<T>) -> Note) -> T {
        let (respond, response) = oneshot::channel();
        self.post(note(respond));
        match response.await {
            Ok(response) => response,
            Err(_) => std::future::pending().await,
        }
    }
}

#[async_trait]
impl MetaDataDao for Port {
    async fn commit(&self, transaction: Transaction) -> CommitOutcome {
        self.call(|respond| Note::Commit(transaction, respond))
            .await
    }

    async fn read(&self, query: Query) -> ReadOutcome {
        self.call(|respond| Note::Read(query, respond)).await
    }

    async fn watch(&self) -> Changes {
        let (sender, mut receiver) = mpsc::unbounded_channel();
        self.post(Note::Watch(sender));
        let changes = stream::poll_fn(move |cx| receiver.poll_recv(cx));
        stream::iter([Change::Everything]).chain(changes).boxed()
    }

    async fn store_id(&self) -> Option<String> {
        let is_reachable = self.call(Note::StoreId).await;
        is_reachable.then(|| "simulated".to_owned())
    }
}

#[async_trait]
impl Launcher for Port {
    async fn begin(&self, effect: Effect, reports: mpsc::Sender<EffectReport>) {
        self.post(Note::Effect(Box::new(effect)));
        let unforwarded = self.shared().reports.take();
        if let Some(mut receiver) = unforwarded {
            madsim::task::spawn(async move {
                while let Some(report) = receiver.recv().await {
                    // A process that has stopped needs no reports.
                    let _ = reports.send(report).await;
                }
            });
        }
    }
}

impl Decider for Port {
    fn handle(&mut self, now: Time, mut input: Input) {
        let mut shared = self.shared();
        if shared.is_killed {
            return;
        }
        let command = match &mut input {
            Input::Command(Command::Pinned { command, .. }) => Some(&mut **command),
            Input::Command(command) => Some(command),
            _ => None,
        };
        let command = command.map(|command| match command {
            Command::Charged { command, .. } => &mut **command,
            command => command,
        });
        if let Some(
            Command::Call { request, .. }
            | Command::Submit { request, .. }
            | Command::KillJob { request, .. }
            | Command::KillJobAs { request, .. }
            | Command::Forget { request },
        ) = command
        {
            *request = shared.requests[request];
        }
        self.log(Note::Input(now, Box::new(input.clone())));
        let core = shared.core.as_mut().expect("the runtime has created it");
        if let Err(panic) = caught(|| core.handle(now, input)) {
            shared.is_killed = true;
            self.post(Note::Panicked(panic.to_string()));
        }
    }

    fn poll_output(&mut self) -> Option<Output> {
        let mut shared = self.shared();
        if shared.is_killed {
            return None;
        }
        let mut output = shared.core.as_mut()?.poll_output()?;
        self.log(Note::Output(Box::new(output.clone())));
        if let Output::Answer { request, .. } = &mut output {
            let (own, _) = shared
                .requests
                .iter()
                .rfind(|(_, id)| *id == request)
                .expect("core answers only requests that it was given");
            *request = *own;
        } else if let Output::Credentials(Some(credentials)) = &mut output
            && credentials.secret.0.is_empty()
        {
            // Stands in for the credential of a relayed driver, which is not shown the secret.
            SECRET.clone_into(&mut credentials.secret.0);
        } else if matches!(output, Output::Send { .. })
            && let Some(point) = shared.crash_points.reached_by(&output)
        {
            self.mailbox.urgent.notify_one();
            shared.is_killed = point.what == CrashAction::KillBefore;
        }
        (!shared.is_killed).then_some(output)
    }

    fn poll_timeout(&self) -> Option<Time> {
        let shared = self.shared();
        shared
            .core
            .as_ref()
            .filter(|_| !shared.is_killed)?
            .poll_timeout()
    }

    fn view(&self, now: Time) -> ClusterView {
        let shared = self.shared();
        let core = shared.core.as_ref().expect("the runtime has created it");
        core.view(now)
    }
}
