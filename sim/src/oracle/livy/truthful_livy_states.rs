//! `truthful_livy_states`: the reported state of a batch, a session or a statement was true at
//! some time during its request.
//!
//! | check | assumes |
//! | --- | --- |
//! | a session with its own context fails only if that context has lost the session's driver, or stops | nothing |
//! | an object that exists is found | nothing |
//! | an idle session has no statement to run; a busy object had one, or its job | nothing |
//! | a statement has ended only if its job has, and otherwise that had not ended before the request | nothing |
//!
//! Rules L4, L5.

use super::objects::Objects;
use crate::oracle::support::facts::Facts;
use crate::oracle::support::kinds;
use crate::oracle::support::report::ensure;
use crate::oracle::{CheckResult, Oracle};
use crate::schedule::model::Request;
use crate::trace::observation::{Observation, TaskObservation};
use doyen_core::identity::JobId;
use doyen_core::jobs::livy::{OperationError, Report, State, StatementState};
use doyen_core::records::context::ContextState;
use doyen_core::records::job::JobState;
use doyen_core::records::livy::{Kind, ObjectId, ObjectRecord, Outcome};
use doyen_core::time::Time;
use std::collections::BTreeMap;

const NAME: &str = "truthful_livy_states";

/// The oracle `truthful_livy_states`.
#[derive(Debug, Default)]
pub(crate) struct TruthfulLivyStates {
    objects: Objects,
    /// The unanswered requests about an object, with their times.
    requests: BTreeMap<String, (ObjectId, Time)>,
}

impl Oracle for TruthfulLivyStates {
    fn name(&self) -> &'static str {
        NAME
    }

    fn listens(&self) -> u32 {
        kinds::STORE
    }

    fn seen(&mut self, at: Time, observation: &Observation<'_>, facts: &Facts) -> CheckResult {
        if let Observation::Store(written) = observation
            && let Some(change) = self.objects.apply(written)
            && let Some(object) = &change.after
        {
            let has_failed = object
                .end
                .as_ref()
                .is_some_and(|end| end.outcome == Outcome::Failure);
            let is_session = object.id.kind == Kind::Session && object.owns_context;
            ensure!(
                NAME,
                at,
                !(is_session && has_failed && has_its_driver(object, facts)),
                "failure",
                "{} failed, though its driver is still running",
                object.id
            );
        }
        Ok(())
    }

    fn task_seen(
        &mut self,
        at: Time,
        observation: &TaskObservation<'_>,
        facts: &Facts,
    ) -> CheckResult {
        match *observation {
            TaskObservation::LivyRequested {
                id,
                object: Some(object),
                ..
            } => _ = self.requests.insert(id.to_owned(), (object, at)),
            TaskObservation::LivyAnswered { id, what, outcome } => {
                match (self.requests.remove(id), outcome) {
                    (Some((object, _)), Err(OperationError::NotFound)) => ensure!(
                        NAME,
                        at,
                        !self.objects.0.contains_key(&object),
                        "not found",
                        "{object} exists, and was not found"
                    ),
                    (Some((_, sent)), Ok(report)) if matches!(what, Request::ReadLivy { .. }) => {
                        check_report(at, sent, report, facts)?;
                    }
                    _ => {}
                }
            }
            _ => {}
        }
        Ok(())
    }
}

fn has_its_driver(session: &ObjectRecord, facts: &Facts) -> bool {
    let context = facts.records.contexts.get(&session.context);
    context.is_some_and(|context| context.value.state == ContextState::Running)
        && session
            .driver
            .is_some_and(|driver| facts.is_current(driver))
}

fn check_report(at: Time, sent: Time, report: &Report, facts: &Facts) -> CheckResult {
    let records = &facts.records;
    let is_live = |job: &JobId| {
        records
            .jobs
            .get(job)
            .is_some_and(|job| !job.value.state.is_final())
    };
    let had_ended = |job: &JobId| records.done.get(job).is_some_and(|job| job.since < sent);
    let object = &report.object;
    let has_more = object.statements.upcoming().is_some();
    let is_true = match report.state {
        State::Idle => {
            object.driver.is_some() && !has_more && !object.job.as_ref().is_some_and(is_live)
        }
        State::Busy => has_more || object.job.as_ref().is_some_and(|job| !had_ended(job)),
        State::Starting => object.id.kind == Kind::Batch || object.driver.is_none(),
        State::Stopping | State::Ended(_) => true,
    };
    ensure!(
        NAME,
        at,
        is_true,
        "state",
        "{} was reported as {:?}, which the store contradicts",
        object.id,
        report.state
    );
    for statement in &report.statements {
        let job = &statement.planned.id;
        let was_killed = records
            .done
            .get(job)
            .map(|job| job.value.state == JobState::Killed);
        let is_true = match statement.state {
            StatementState::Waiting | StatementState::Running | StatementState::Cancelling => {
                !had_ended(job)
            }
            StatementState::Cancelled => !is_live(job) && was_killed != Some(false),
            StatementState::Ended => !is_live(job) && was_killed != Some(true),
        };
        ensure!(
            NAME,
            at,
            is_true,
            "statement",
            "statement {} of {} was reported as {:?}, which its job contradicts",
            statement.number,
            object.id,
            statement.state
        );
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::oracle::support::history::{History, context_record, driver, layout, owner, server};
    use doyen_core::jobs::livy::{Action, Operation, Policy, Writer};
    use doyen_core::jobs::task::{Reply, Step, Task};
    use doyen_core::records::job::Payload;
    use doyen_core::records::livy::PlannedJob;
    use doyen_core::store::encode;
    use doyen_core::store::model::StoreModel;
    use doyen_core::store::transaction::{ReadOutcome, Transaction, TransactionId};
    use doyen_core::time::Stamp;
    use serde_json::json;
    use std::time::Duration;

    const SESSION: ObjectId = Kind::Session.id(0);

    fn transaction() -> Transaction {
        Transaction::new(TransactionId("livy/t".into()))
    }

    fn session() -> ObjectRecord {
        let record = json!({
            "id": SESSION, "token": "t", "holds_name": false, "owner": "ann", "details": null,
            "context": "a", "context_name": "a", "owns_context": true, "starting_bytes": 0,
            "idle_contexts": 0, "driver": driver(1).incarnation, "job": "j", "timeouts": {},
            "statements": {"first": 0, "submitted": 1, "next": 1, "cancelled": []},
            "created": 1, "heartbeat": 1, "active": 1, "deleted": false,
        });
        serde_json::from_value(record).unwrap()
    }

    fn creation() -> Transaction {
        let statement = PlannedJob {
            id: JobId::new("j"),
            main_class: "m".into(),
            class_path: Vec::new(),
            config: Payload::Inline("{}".into()),
        };
        transaction()
            .create(layout().livy_object(SESSION), encode(&session()))
            .create(layout().livy_statement(0, 0), encode(&statement))
    }

    /// A session whose only statement has the live job `j`.
    fn busy_session() -> History {
        let mut history = History::cluster(TruthfulLivyStates::default(), Vec::new());
        history
            .creates_context(&server(1, 1), "a")
            .launches(1, "a", 1, 1);
        let running = context_record("a", ContextState::Running, None);
        let ready = creation().put_any(layout().context(&running.id), encode(&running));
        history
            .takes_context(1, "a")
            .writes(&server(1, 1), &ready)
            .creates_job(&server(1, 1), "a", "j");
        history
    }

    /// Only core can construct a report, so this reads one and replaces its states.
    fn report(state: State, statement: StatementState) -> Report {
        let mut store = StoreModel::new();
        store.commit(&creation(), Stamp(1));
        let writer = Writer::new(layout(), Policy::default(), transaction().id);
        let mut read = Operation::on(
            writer,
            SESSION,
            None,
            Action::Inspect(0..1),
            Duration::from_secs(1),
        );
        let mut step = read.next(Time::ZERO, Reply::Resumed);
        while let Step::Read(query) = &step {
            let found = ReadOutcome::Snapshot(store.read(query, Stamp(1)));
            step = read.next(Time::ZERO, Reply::Read(found));
        }
        let Step::Done(Ok(mut report)) = step else {
            panic!("{step:?}")
        };
        report.state = state;
        report.statements[0].state = statement;
        report
    }

    fn request(history: &mut History) -> &mut History {
        let what = &Request::ReadLivy { object: "s".into() };
        history.wait(1).sees_task(&TaskObservation::LivyRequested {
            id: "r",
            what,
            object: Some(SESSION),
        });
        history.wait(1)
    }

    fn answer(history: &mut History, outcome: &Result<Report, OperationError>) {
        let what = &Request::ReadLivy { object: "s".into() };
        history.wait(1).sees_task(&TaskObservation::LivyAnswered {
            id: "r",
            what,
            outcome,
        });
    }

    #[test]
    fn state_was_true_during_request() {
        let busy = Ok(report(State::Busy, StatementState::Running));
        let idle = Ok(report(State::Idle, StatementState::Ended));
        let mut history = busy_session();
        answer(request(&mut history), &idle);
        assert_eq!(history.fails(), "truthful_livy_states/state");
        request(&mut history).moves_job(1, "a", "j", JobState::Finished);
        answer(&mut history, &busy);
        answer(request(&mut history), &idle);
        assert_eq!(history.verdict(), Ok(()));
        answer(request(&mut history), &busy);
        assert_eq!(history.fails(), "truthful_livy_states/state");
    }

    #[test]
    fn statement_ends_like_its_job() {
        use StatementState::{Cancelled, Ended, Running};
        for (job, right, wrong) in [
            (JobState::Running, Running, Ended),
            (JobState::Finished, Ended, Running),
            (JobState::Finished, Ended, Cancelled),
            (JobState::Killed, Cancelled, Ended),
        ] {
            let mut history = busy_session();
            history.moves_job(1, "a", "j", job);
            answer(request(&mut history), &Ok(report(State::Stopping, right)));
            assert_eq!(history.verdict(), Ok(()));
            answer(request(&mut history), &Ok(report(State::Stopping, wrong)));
            assert_eq!(history.fails(), "truthful_livy_states/statement");
        }
    }

    #[test]
    fn object_found_until_deleted() {
        let mut history = busy_session();
        answer(request(&mut history), &Err(OperationError::NotFound));
        assert_eq!(history.fails(), "truthful_livy_states/not found");
        let deletion = transaction().delete_any(layout().livy_object(SESSION));
        history.writes(&server(1, 1), &deletion);
        answer(request(&mut history), &Err(OperationError::NotFound));
        assert_eq!(history.verdict(), Ok(()));
    }

    #[test]
    fn session_fails_only_without_driver() {
        let mut failed = session();
        failed.end = serde_json::from_value(json!({"outcome": "failure", "cause": ""})).unwrap();
        let failure = transaction().put_any(layout().livy_object(SESSION), encode(&failed));
        let mut history = busy_session();
        history.writes(&server(1, 1), &failure);
        assert_eq!(history.fails(), "truthful_livy_states/failure");
        let loss = history
            .fenced()
            .put_any(layout().owner(&failed.context), owner(2, None));
        history
            .writes(&server(1, 1), &loss)
            .writes(&server(1, 1), &failure);
        assert_eq!(history.verdict(), Ok(()));
    }
}
