//! Costs, limits and rare launches, on the model of a store. The simulator checks races and faults.

use super::*;
use crate::identity::{CallId, ClusterId, ContextId, JobId};
use crate::jobs::gateway::settle;
use crate::jobs::task::{Reply, Step, Task};
use crate::records::call::{CallOutcome, CallRecord};
use crate::records::job::{JobError, JobRecord, JobState, Payload};
use crate::records::layout::Layout;
use crate::records::livy::{
    Kind, ObjectId, ObjectRecord, Outcome, PlannedJob, SESSION_LOST, Timeouts,
};
use crate::store::content::Record;
use crate::store::encode;
use crate::store::key::Key;
use crate::store::model::StoreModel;
use crate::store::transaction::{CommitOutcome, ReadOutcome, Transaction, TransactionId, Version};
use crate::time::{Stamp, Time};
use serde_json::json;
use std::sync::Arc;

const TIMEOUT: Duration = Duration::from_secs(1);

struct Site {
    store: StoreModel,
    layout: Layout,
    policy: Policy,
    millis: u64,
    ids: u32,
    /// Reads and commits of tasks.
    calls: (u32, u32),
}

impl Site {
    fn new() -> Self {
        Self {
            store: StoreModel::new(),
            layout: Layout::new(&ClusterId::new("c")),
            policy: Policy::default(),
            millis: 0,
            ids: 0,
            calls: (0, 0),
        }
    }

    fn id(&mut self) -> String {
        self.ids += 1;
        format!("id-{}", self.ids)
    }

    fn writer(&mut self) -> Writer {
        Writer::new(self.layout.clone(), self.policy, TransactionId(self.id()))
    }

    fn commit(&mut self, build: impl FnOnce(Transaction, &Layout) -> Transaction) {
        let transaction = build(Transaction::new(TransactionId(self.id())), &self.layout);
        let (outcome, _) = self.store.commit(&transaction, Stamp(self.millis));
        assert!(matches!(outcome, CommitOutcome::Committed { .. }));
    }

    fn get<T: Record>(&self, key: &Key) -> Option<T> {
        Some(self.store.get(key)?.value.read().unwrap())
    }

    fn object(&self, id: ObjectId) -> Option<ObjectRecord> {
        self.get(&self.layout.livy_object(id))
    }

    /// Runs a task until it ends, or `respond` has no response.
    fn run<T: Task>(
        &mut self,
        task: &mut T,
        mut respond: impl FnMut(&mut u64, T::Request) -> Option<T::Response>,
    ) -> Option<T::Outcome> {
        let mut reply = Reply::Resumed;
        loop {
            let stamp = Stamp(self.millis);
            reply = match task.next(Time::from_millis(self.millis), reply) {
                Step::Wait(wait) => {
                    self.millis = stamp.after(wait).0;
                    Reply::Resumed
                }
                Step::Read(query) => {
                    self.calls.0 += 1;
                    Reply::Read(ReadOutcome::Snapshot(self.store.read(&query, stamp)))
                }
                Step::Commit(transaction) => {
                    self.calls.1 += 1;
                    Reply::Committed(self.store.commit(&transaction, stamp).0)
                }
                Step::Request(request) => Reply::Response(respond(&mut self.millis, request)?),
                Step::Done(outcome) => return Some(outcome),
            };
        }
    }

    /// Runs a new reconciler as the singleton holder for this long.
    fn reconcile(&mut self, seconds: u64) {
        let mut reconciler = Reconciler::new(self.writer());
        let until = self.millis + seconds * 1_000;
        self.run(&mut reconciler, |millis, request| {
            let ReconcilerRequest::Await(wait) = request else {
                panic!("{request:?}");
            };
            let due = Stamp(*millis).after(wait).0;
            *millis = due.min(until);
            let changes = Vec::new();
            let is_holder = true;
            (due <= until).then_some(Notifications { changes, is_holder })
        });
    }

    fn create(&mut self, object: NewObject) -> Result<ObjectRecord, OperationError> {
        let mut operation = Operation::create(self.writer(), object, TIMEOUT);
        let report = self.run(&mut operation, |_, _| None).unwrap();
        report.map(|report| report.object)
    }

    fn act(&mut self, id: ObjectId, action: Action) -> Result<Report, OperationError> {
        let mut operation = Operation::on(self.writer(), id, self.object(id), action, TIMEOUT);
        self.run(&mut operation, |_, _| None).unwrap()
    }

    fn job(&mut self) -> PlannedJob {
        PlannedJob {
            id: JobId::new(self.id()),
            main_class: "M".to_owned(),
            class_path: Vec::new(),
            config: Payload::Inline("{}".to_owned()),
        }
    }

    fn batch(&mut self, name: Option<&str>) -> NewObject {
        NewObject {
            kind: Kind::Batch,
            token: self.id(),
            name: name.map(str::to_owned),
            owner: "u".to_owned(),
            proxy_user: None,
            details: json!(null),
            context: NewContext::Own {
                prefix: String::new(),
                settings: "{\"a\":1}".to_owned(),
            },
            job: Some(self.job()),
            timeouts: Timeouts::default(),
        }
    }

    /// An idle session in a context that runs.
    fn session(&mut self, timeouts: Timeouts) -> ObjectId {
        let id = ContextId::new("shared");
        let context = json!({"id": id, "name": "etl", "settings": "{}", "adhoc": false, "user": "u",
            "state": "RUNNING", "started": 0});
        let process = json!({"host": "h", "boot": "b", "pid": 1, "start_time": 1});
        let owner = json!({"intent": 1, "owner": {"driver": "1", "process": process}});
        self.commit(|transaction, layout| {
            transaction
                .create(layout.context(&id), encode(&context))
                .create(layout.owner(&id), encode(&owner))
        });
        let name = "etl".to_owned();
        let session = NewObject {
            kind: Kind::Session,
            context: NewContext::Existing { id, name },
            job: None,
            timeouts,
            ..self.batch(Some("n"))
        };
        let id = self.create(session).unwrap().id;
        self.reconcile(0);
        id
    }

    fn post(&mut self, id: ObjectId) -> Result<u32, OperationError> {
        let job = self.job();
        Ok(self.act(id, Action::Post(job))?.statements[0].number)
    }

    fn finish_job(&mut self, id: ObjectId) {
        let object = self.object(id).unwrap();
        let key = self.layout.job(&object.context, &object.job.unwrap());
        let mut job: JobRecord = self.get(&key).unwrap();
        (job.state, job.ended) = (JobState::Finished, Some(Stamp(self.millis)));
        self.commit(|transaction, layout| {
            transaction
                .delete_any(key)
                .create(layout.done(&job.id), encode(&job))
        });
    }

    fn settle_creation(&mut self, object: &ObjectRecord, outcome: CallOutcome) -> CallRecord {
        let key = self.layout.call(&CallId::new(object.context.as_str()));
        let call: CallRecord = self.get(&key).unwrap();
        self.commit(|transaction, layout| settle(transaction, layout, &call, Version(0), outcome));
        call
    }
}

#[test]
fn idle_site_reads_every_ten_seconds() {
    let mut site = Site::new();
    site.reconcile(595);
    assert_eq!(site.calls, (60, 0));
}

#[test]
fn statement_and_poll_costs() {
    let mut site = Site::new();
    let heartbeat_ms = Some(60_000);
    let id = site.session(Timeouts {
        heartbeat_ms,
        ..Timeouts::default()
    });
    for number in 0..3 {
        site.calls = (0, 0);
        assert_eq!((site.post(id), site.calls), (Ok(number), (1, 1)));
        site.finish_job(id);
        let report = site.act(id, Action::Get(number..number + 1)).unwrap();
        let found = (report.state, report.statements[0].state, site.calls);
        assert_eq!(found, (State::Idle, StatementState::Ended, (2, 1)));
    }
}

#[test]
fn statements_are_limited_and_pruned() {
    let mut site = Site::new();
    (
        site.policy.statements_kept,
        site.policy.statements_waiting_max,
    ) = (2, 4);
    let id = site.session(Timeouts::default());
    for number in 0..5 {
        assert_eq!(site.post(id), Ok(number));
    }
    assert!(matches!(site.post(id), Err(OperationError::Full(_))));
    site.act(id, Action::Cancel(3)).unwrap();
    for _ in 0..4 {
        site.finish_job(id);
        site.reconcile(0);
    }
    assert_eq!(site.post(id), Ok(5));
    let statements = site.act(id, Action::Get(0..10)).unwrap().statements;
    let found: Vec<_> = statements.iter().map(|s| (s.number, s.state)).collect();
    use StatementState::{Cancelled, Ended, Waiting};
    assert_eq!(found, [(3, Cancelled), (4, Ended), (5, Waiting)]);
    site.finish_job(id);
    site.act(id, Action::Delete).unwrap();
    let left = site.store.records().map(|(key, _)| key.as_str());
    let left: Vec<_> = left.filter(|key| key.contains("livy")).collect();
    assert_eq!(left, ["c/c/livy-counter/session"]);
}

#[test]
fn expiry_needs_observed_timeout() {
    let mut site = Site::new();
    let heartbeat_ms = Some(60_000);
    let id = site.session(Timeouts {
        heartbeat_ms,
        ..Timeouts::default()
    });
    site.millis += 3_600_000;
    site.reconcile(59);
    assert_eq!(site.object(id).unwrap().end, None);
    site.reconcile(61);
    let session = site.object(id).unwrap();
    let outcome = session.end.map(|end| end.outcome);
    assert_eq!(
        (outcome, session.holds_name),
        (Some(Outcome::Expired), false)
    );
}

#[test]
fn ttl_kills_running_statement() {
    let mut site = Site::new();
    let id = site.session(Timeouts {
        idle_ms: Some(1_000),
        ttl_ms: Some(100_000),
        ..Timeouts::default()
    });
    site.post(id).unwrap();
    site.reconcile(99);
    assert_eq!(site.act(id, Action::Look).unwrap().state, State::Busy);
    site.reconcile(2);
    let report = site.act(id, Action::Look).unwrap();
    assert_eq!(
        (report.state, report.job.unwrap().kill),
        (State::Stopping, true)
    );
}

#[test]
fn statement_records_its_killer() {
    for action in [Action::Cancel(0), Action::Stop, Action::Delete] {
        let mut site = Site::new();
        let id = site.session(Timeouts::default());
        site.post(id).unwrap();
        let object = site.object(id).unwrap();
        for user in ["ann", "bob"] {
            let writer = site.writer().for_user(user);
            let mut operation = Operation::on(writer, id, None, action.clone(), TIMEOUT);
            site.run(&mut operation, |_, _| None);
        }
        let key = site.layout.job(&object.context, &object.job.unwrap());
        let job: JobRecord = site.get(&key).unwrap();
        assert_eq!(job.killed_by(), Some("ann"), "{action:?}");
    }
}

#[test]
fn only_expired_creation_is_repeated() {
    let mut site = Site::new();
    let batch = site.batch(Some("nightly"));
    let first = site.create(batch).unwrap();
    let expired = site.settle_creation(&first, CallOutcome::Expired);
    site.reconcile(1);
    let second = site.object(first.id).unwrap();
    assert_ne!(second.context, first.context);
    let limit = "2 live contexts".to_owned();
    let refused = site.settle_creation(&second, CallOutcome::TooMany { limit });
    assert_eq!(refused.operation, expired.operation);
    site.reconcile(590);
    let end = site.object(first.id).unwrap().end.unwrap();
    assert!(end.outcome == Outcome::StartFailure && end.cause.contains("2 live contexts"));

    let again = site.batch(Some("nightly"));
    assert_eq!(site.create(again.clone()), Err(OperationError::NameTaken));
    site.reconcile(20);
    assert_eq!(site.create(again).map(|batch| batch.id.number), Ok(1));
    assert!(site.object(first.id).is_some());
    site.reconcile(6 * 3_600);
    assert_eq!(site.object(first.id), None);
}

#[test]
fn creation_beyond_limit_is_refused() {
    for (objects_max, starting_bytes_max) in [(1, 100), (100, 10)] {
        let mut site = Site::new();
        (site.policy.objects_max, site.policy.starting_bytes_max) =
            (objects_max, starting_bytes_max);
        let first = site.batch(None);
        let second = site.batch(None);
        site.create(first).unwrap();
        assert!(matches!(site.create(second), Err(OperationError::Full(_))));
    }
    let mut site = Site::new();
    let details = json!("x".repeat(230 * 1024));
    let large = NewObject {
        details,
        ..site.batch(None)
    };
    assert_eq!(site.create(large), Err(OperationError::TooLarge));
}

#[test]
fn only_lost_variables_end_session() {
    for (class, ends) in [("doyen.EngineFailed", false), (SESSION_LOST, true)] {
        let mut site = Site::new();
        let id = site.session(Timeouts::default());
        site.post(id).unwrap();
        site.post(id).unwrap();
        site.finish_job(id);
        let key = site.layout.done(&site.object(id).unwrap().job.unwrap());
        let mut job: JobRecord = site.get(&key).unwrap();
        (job.state, job.error) = (JobState::Error, Some(JobError::new(class, "why")));
        site.commit(|transaction, _| transaction.delete_any(key.clone()));
        site.commit(|transaction, _| transaction.create(key, encode(&job)));
        site.reconcile(0);
        let session = site.object(id).unwrap();
        assert_eq!(session.end.map(|end| end.cause), ends.then(|| "why".into()));
        assert_eq!(session.statements.submitted, if ends { 1 } else { 2 });
    }
}

#[test]
fn revoked_right_ends_session() {
    for (grants, ends) in [
        (json!({}), true),
        (json!({"users": {"bob": "see"}}), true),
        (
            json!({"users": {"Bob": "use"}, "roles": {"bi": "use"}}),
            true,
        ),
        (json!({"users": {"bob": "use"}}), false),
        (
            json!({"users": {"bob": "see"}, "roles": {"etl": "use"}}),
            false,
        ),
    ] {
        let mut site = Site::new();
        let id = site.session(Timeouts::default());
        site.post(id).unwrap();
        site.post(id).unwrap();
        site.reconcile(1);
        let mut session = site.object(id).unwrap();
        session.details =
            json!({"login": {"user": "bob", "ignores_case": false, "roles": ["etl"]}});
        let key = site.layout.livy_object(id);
        let version = site.store.get(&key).unwrap().version;
        let shared = json!({"context": "shared", "owner": "ann", "grants": grants});
        site.commit(|transaction, layout| {
            transaction
                .put(key, encode(&session), version)
                .create(layout.context_grants(&session.context), encode(&shared))
        });
        site.reconcile(1);
        assert_eq!(site.object(id).unwrap().end.is_some(), ends, "{grants}");
        let job = site.layout.job(&session.context, &session.job.unwrap());
        assert_eq!(site.get::<JobRecord>(&job).unwrap().kill, ends, "{grants}");
    }
}

#[test]
fn damaged_login_ends_session() {
    let mut site = Site::new();
    let id = site.session(Timeouts::default());
    site.post(id).unwrap();
    site.reconcile(1);
    let mut session = site.object(id).unwrap();
    session.details = json!({"login": {"user": 1}});
    let key = site.layout.livy_object(id);
    let version = site.store.get(&key).unwrap().version;
    site.commit(|transaction, _| transaction.put(key, encode(&session), version));
    site.reconcile(1);
    assert!(site.object(id).unwrap().end.is_some());
}

#[test]
fn report_includes_context() {
    let mut site = Site::new();
    let id = site.session(Timeouts::default());
    assert_eq!(
        site.act(id, Action::Look).unwrap().context.unwrap().name,
        "etl"
    );
}

/// Both reads must have missed the same job.
#[test]
fn gone_job_needs_two_misses() {
    let mut site = Site::new();
    let id = site.session(Timeouts::default());
    site.post(id).unwrap();
    let mut reader = view::Reader::new(id, site.object(id));
    let mut completes_without_job = |site: &Site| {
        let mut found = site.store.read(&reader.query(&site.layout), Stamp(0));
        let session = site.object(id).unwrap();
        let job = site.layout.job(&session.context, &session.job.unwrap());
        Arc::make_mut(&mut found.records).remove(&job);
        matches!(
            reader.see(&site.layout, &found),
            Ok(view::ReadResult::Complete(_))
        )
    };
    assert!(!completes_without_job(&site));
    site.finish_job(id);
    site.post(id).unwrap();
    // The first of these reads only learns the id of the next job.
    assert_eq!(
        [(); 3].map(|()| completes_without_job(&site)),
        [false, false, true]
    );
}
