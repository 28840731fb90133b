//! Livy's batches and sessions: the requests of their clients, and the reconciler of each server.

use super::{Progress, Running, StepResult, TaskEvent};
use crate::env::Env;
use crate::env::events::Pid;
use crate::env::executor::Executor;
use crate::env::job_processes::main_class;
use crate::schedule::model::{At, Request};
use crate::trace::observation::{NodeId, Sink, TaskObservation};
use doyen_core::identity::JobId;
use doyen_core::jobs::livy::{
    Action, NewContext, NewObject, Notifications, Operation, OperationError, Policy, Reconciler,
    ReconcilerRequest, Report, Writer,
};
use doyen_core::jobs::quota::Charged;
use doyen_core::records::context::NameRecord;
use doyen_core::records::job::Payload;
use doyen_core::records::layout::Layout;
use doyen_core::records::livy::{Kind, ObjectRecord, PlannedJob, Timeouts};
use doyen_core::store::transaction::{Change, Transaction, TransactionId};
use std::collections::BTreeMap;
use std::mem::take;
use std::time::Duration;

const TRANSACTION_PREFIX: &str = "livy/";

/// Such a transaction writes context operations and jobs, so every oracle must see it.
pub(in crate::env) fn is_of_livy(transaction: &Transaction) -> bool {
    transaction.id.0.starts_with(TRANSACTION_PREFIX)
}

/// The objects that clients have learned of, by their own names. They ask only about these.
#[derive(Debug, Default)]
pub(crate) struct LivyClients {
    objects: BTreeMap<String, ObjectRecord>,
    /// By session and statement.
    statements: BTreeMap<(String, String), u32>,
}

/// The notifications for the reconciler of one server.
#[derive(Debug, Default)]
pub(super) struct Inbox {
    changes: Vec<Change>,
    /// The step that waits for the next one.
    awaiting: Option<u64>,
}

#[derive(Debug)]
pub(super) enum LivyTask {
    /// Whether it waits for notifications.
    Reconciler(Box<Reconciler>, bool),
    /// With the id of its request.
    Operation(Box<Charged<Operation>>, String, Request),
}

fn planned(id: &str, lasts: At, fails: bool) -> PlannedJob {
    PlannedJob {
        id: JobId::new(id),
        main_class: main_class(lasts.duration(), fails),
        class_path: Vec::new(),
        config: Payload::Inline("{}".to_owned()),
    }
}

fn new_object(kind: Kind, id: &str, name: &str) -> NewObject {
    NewObject {
        kind,
        token: id.to_owned(),
        name: (!name.is_empty()).then(|| name.to_owned()),
        owner: "anonymous".to_owned(),
        proxy_user: None,
        details: serde_json::Value::Null,
        context: NewContext::Own {
            prefix: String::new(),
            settings: "{}".to_owned(),
        },
        job: None,
        timeouts: Timeouts::default(),
    }
}

impl<X: Executor, S: Sink> Env<X, S> {
    /// Hours pass in seconds, and limits are small, so that a short run reaches them.
    fn livy_writer(&mut self, node: NodeId, layout: Layout) -> Writer {
        let mut policy = Policy::default();
        policy.retention = Duration::from_secs(4);
        policy.name_retention = Duration::from_secs(1);
        policy.call_timeout = self.nodes[node].config.times().operation_timeout();
        policy.objects_max = 3;
        policy.statements_kept = 2;
        policy.statements_waiting_max = 5;
        policy.poll_interval = Duration::from_secs(1);
        policy.waiting_interval = Duration::from_secs(2);
        policy.running_interval = Duration::from_secs(4);
        policy.standby_delay = Duration::from_millis(200);
        let id = format!("{TRANSACTION_PREFIX}{}", self.new_id());
        Writer::new(layout, policy, TransactionId(id))
    }

    pub(super) fn start_reconciler(&mut self, pid: Pid, layout: Layout) {
        let reconciler = Box::new(Reconciler::new(self.livy_writer(pid.node, layout)));
        self.tasks(pid).livy = Some(Inbox::default());
        let task = Running::Livy(LivyTask::Reconciler(reconciler, false));
        self.start_task(pid, Duration::ZERO, task);
    }

    /// A notification reaches a process.
    pub(in crate::env) fn notify_reconciler(&mut self, pid: Pid, change: &Change) {
        let Some(inbox) = &mut self.tasks(pid).livy else {
            return;
        };
        inbox.changes.push(change.clone());
        if let Some(step) = inbox.awaiting.take() {
            self.plan_task_event(pid, TaskEvent::Resume(step, StepResult::Resumed));
        }
    }

    /// Handles a request of Livy's API. A server that cannot take it refuses it without an
    /// observation.
    pub(in crate::env) fn request_of_livy(
        &mut self,
        node: NodeId,
        what: &Request,
        user: String,
        settings: String,
    ) {
        let is_running = self.nodes[node].is_alive() && !self.nodes[node].is_paused();
        let view = is_running.then(|| X::published_view(self, node)).flatten();
        let Some(cluster) = view
            .filter(|view| view.takes_calls)
            .and_then(|view| view.cluster)
        else {
            return;
        };
        let layout = self.layout(cluster);
        let id = self.new_id();
        let timeout = self.nodes[node].config.times().operation_timeout();
        let writer = self.livy_writer(node, layout.clone());
        let mut account = self.schedule.account(&user);
        let (operation, object) = match self.new_livy_object(&layout, &id, what) {
            Some(mut object) => {
                if let NewContext::Own { settings: own, .. } = &mut object.context {
                    *own = settings;
                }
                object.owner = user;
                (Operation::create(writer, object, timeout), None)
            }
            None => {
                let Some((known, action)) = self.livy_action(&id, what) else {
                    return;
                };
                let object = known.id;
                let posts = matches!(action, Action::Post(_));
                account = self.schedule.account(&known.owner).filter(|_| posts);
                // A server may or may not have read the object before.
                let known = (self.nodes[node].random.client.below(2) == 0).then_some(known);
                (
                    Operation::on(writer, object, known, action, timeout),
                    Some(object),
                )
            }
        };
        let observation = TaskObservation::LivyRequested {
            id: &id,
            what,
            object,
        };
        self.sink.task_seen(self.now, &observation);
        let operation = self.charged(self.nodes[node].pid, operation, layout, account);
        let task = LivyTask::Operation(operation, id, what.clone());
        let way = self.nodes[node].random.client.micros(80, 500);
        self.start_task(self.nodes[node].pid, way, Running::Livy(task));
    }

    fn new_livy_object(&self, layout: &Layout, id: &str, what: &Request) -> Option<NewObject> {
        let millis = |time: &At| Some(time.0 / 1_000).filter(|millis| *millis > 0);
        match what {
            Request::CreateBatch {
                name, lasts, fails, ..
            } => Some(NewObject {
                job: Some(planned(id, *lasts, *fails)),
                ..new_object(Kind::Batch, id, name)
            }),
            Request::CreateSession {
                name,
                context,
                heartbeat_timeout,
                idle_timeout,
                ..
            } => {
                let mut session = new_object(Kind::Session, id, name);
                session.timeouts.heartbeat_ms = millis(heartbeat_timeout);
                session.timeouts.idle_ms = millis(idle_timeout);
                if !context.is_empty() {
                    let found: NameRecord = self.record(&layout.context_name(context))?;
                    session.job = Some(planned(id, At::from_millis(5), false));
                    session.context = NewContext::Existing {
                        id: found.context,
                        name: context.clone(),
                    };
                }
                Some(session)
            }
            _ => None,
        }
    }

    fn livy_action(&self, id: &str, what: &Request) -> Option<(ObjectRecord, Action)> {
        let clients = self.livy.as_ref()?;
        let (object, action) = match what {
            Request::PostStatement { session, lasts, .. } => {
                (session, Action::Post(planned(id, *lasts, false)))
            }
            Request::CancelStatement { session, statement } => {
                let number = clients
                    .statements
                    .get(&(session.clone(), statement.clone()))?;
                (session, Action::Cancel(*number))
            }
            Request::ReadLivy { object } => (object, Action::Get(0..Action::STATEMENTS_MAX)),
            Request::DeleteLivy { object } => (object, Action::Delete),
            _ => return None,
        };
        Some((clients.objects.get(object)?.clone(), action))
    }

    pub(super) fn resume_livy_task(&mut self, pid: Pid, task: LivyTask, result: StepResult) {
        let task = match task {
            LivyTask::Reconciler(mut reconciler, was_awaiting) => {
                let result = match was_awaiting {
                    true => StepResult::Notifications(self.take_notifications(pid)),
                    false => result,
                };
                let is_awaiting = match self.advance_task(pid, &mut *reconciler, result) {
                    Progress::Waits => false,
                    Progress::Requests(ReconcilerRequest::Await(wait)) => {
                        self.await_notifications(pid, wait);
                        true
                    }
                    Progress::Requests(other) => unreachable!("no record is damaged: {other:?}"),
                };
                LivyTask::Reconciler(reconciler, is_awaiting)
            }
            LivyTask::Operation(mut operation, id, what) => {
                if let Progress::Done(outcome) = self.advance_task(pid, &mut *operation, result) {
                    let outcome = outcome.unwrap_or_else(|refusal| match refusal.is_in_doubt {
                        true => Err(OperationError::Unknown),
                        false => Err(OperationError::Full("a quota".to_owned())),
                    });
                    return self.livy_answered(&id, what, &outcome);
                }
                LivyTask::Operation(operation, id, what)
            }
        };
        self.suspend(pid, Running::Livy(task));
    }

    fn await_notifications(&mut self, pid: Pid, wait: Duration) {
        let tasks = self.tasks(pid);
        let inbox = tasks.livy.get_or_insert_default();
        let wait = if inbox.changes.is_empty() {
            wait
        } else {
            Duration::ZERO
        };
        inbox.awaiting = Some(tasks.steps);
        self.respond_later(pid, wait, StepResult::Resumed);
    }

    fn take_notifications(&mut self, pid: Pid) -> Notifications {
        let inbox = take(self.tasks(pid).livy.get_or_insert_default());
        Notifications {
            changes: inbox.changes,
            is_holder: self.is_holder(pid),
        }
    }

    fn livy_answered(&mut self, id: &str, what: Request, outcome: &Result<Report, OperationError>) {
        let observation = TaskObservation::LivyAnswered {
            id,
            what: &what,
            outcome,
        };
        self.sink.task_seen(self.now, &observation);
        let (Some(clients), Ok(report)) = (&mut self.livy, outcome) else {
            return;
        };
        match what {
            Request::CreateBatch { batch: name, .. }
            | Request::CreateSession { session: name, .. } => {
                clients.objects.insert(name, report.object.clone());
            }
            Request::PostStatement {
                session, statement, ..
            } => {
                let number = report.statements.first().map(|posted| posted.number);
                clients
                    .statements
                    .extend(number.map(|number| ((session, statement), number)));
            }
            _ => {}
        }
    }
}
