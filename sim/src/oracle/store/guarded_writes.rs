//! `guarded_writes`: every transaction carries its writer's fence and the guards for the records
//! that it changes, committed or not. The race in which a missing guard does harm is rare, but the
//! missing guard shows in every run.
//!
//! Assumes nothing. Rules W2, W3, F3, F4, R4, R5, S2, S5, S9, C2 to C5, J1, J2, E2.

use crate::oracle::support::facts::Facts;
use crate::oracle::support::kinds;
use crate::oracle::support::records::Kind;
use crate::oracle::support::report::ensure;
use crate::oracle::support::shape::{Broken, Shape};
use crate::oracle::{CheckResult, Oracle};
use crate::trace::describe;
use crate::trace::observation::Observation;
use doyen_core::identity::{ContextId, Role};
use doyen_core::records::call::{CallOperation, CallOutcome, CallRecord, CallState};
use doyen_core::records::context::ContextRecord;
use doyen_core::records::job::JobRecord;
use doyen_core::store::transaction::{CommitOutcome, Operation};
use doyen_core::time::Time;

const NAME: &str = "guarded_writes";

/// The oracle `guarded_writes`.
#[derive(Debug, Default)]
pub(crate) struct GuardedWrites;

impl Oracle for GuardedWrites {
    fn name(&self) -> &'static str {
        NAME
    }

    fn listens(&self) -> u32 {
        kinds::STORE
    }

    fn seen(&mut self, at: Time, observation: &Observation<'_>, facts: &Facts) -> CheckResult {
        let Observation::Store(written) = observation else {
            return Ok(());
        };
        let Some(process) = facts.process(written.by.incarnation) else {
            return Ok(());
        };
        if let CommitOutcome::NotSent { reason } = written.outcome {
            ensure!(
                NAME,
                at,
                !reason.contains("over the bound"),
                "too large",
                "{} sent a transaction that is too large: {reason} (rule W6)",
                process.name
            );
        }
        let shape = Shape::new(written.transaction, facts);
        let broken = match process.role {
            Role::Driver => {
                let launched = facts.launched.get(&written.by.incarnation);
                driver(&shape, launched.map(|launch| &launch.context))
            }
            Role::Server => cluster(&shape).or_else(|| records(&shape)),
        };
        let broken = broken.or_else(|| {
            let bare = shape.unguarded();
            bare.map(|_| {
                (
                    "unguarded",
                    "wrote a record without a guard on its version (rule W3)",
                )
            })
        });
        if let Some((rule, what)) = broken {
            let text = format!(
                "{} {what}; it {}",
                process.name,
                describe::transaction(written)
            );
            return Err(crate::oracle::support::report::violation(
                NAME, at, rule, text,
            ));
        }
        Ok(())
    }
}

fn need(holds: bool, rule: &'static str, what: &'static str) -> Broken {
    (!holds).then_some((rule, what))
}

/// A driver writes only its own records, fenced by its context's `owner`.
fn driver(shape: &Shape<'_>, context: Option<&ContextId>) -> Broken {
    let fenced = shape.guards(Kind::Owner);
    if !fenced {
        return Some(("driver without fence", "wrote without its fence (rule W2)"));
    }
    if shape.puts(Kind::Owner) && !(shape.guards(Kind::Context) && shape.guards(Kind::Life)) {
        return Some((
            "taking",
            "took a context without guarding it and its driver status (rules E2, W3)",
        ));
    }
    let context = context?;
    let foreign = |(kind, operation): (Kind, &Operation)| match kind {
        Kind::Owner | Kind::Context | Kind::Life => operation.key().name() != context.as_str(),
        Kind::Job => !operation.key().as_str().contains(&format!("/{context}/")),
        Kind::Done | Kind::Place | Kind::Key => false,
        // This record names a job that ends in the same transaction.
        Kind::LongLived => !shape.creates(Kind::Done),
        _ => true,
    };
    let foreign = shape.operations().any(foreign);
    need(
        !foreign,
        "driver writes others'",
        "wrote a record that is not its own (rule W2)",
    )
}

/// Checks writes of the cluster's records.
fn cluster(shape: &Shape<'_>) -> Broken {
    let takes = shape.puts(Kind::Singleton);
    if takes && !(shape.guards(Kind::Cluster) && shape.guards(Kind::Singleton)) {
        return Some((
            "office",
            "took the singleton without guarding `singleton` and `cluster` (rule S2)",
        ));
    }
    if takes && !shape.puts(Kind::Pulse) {
        return Some((
            "pulse",
            "took the singleton without writing a store heartbeat (rule S9)",
        ));
    }
    if shape.puts(Kind::Pulse) && !shape.guards(Kind::Singleton) {
        return Some((
            "pulse fence",
            "wrote a store heartbeat without the holder's fence (rule W2)",
        ));
    }
    if shape.puts(Kind::Challenge) && !(shape.guards(Kind::Singleton) && shape.guards(Kind::Pulse))
    {
        return Some((
            "challenge",
            "challenged the holder without guarding `singleton` and `pulse` (rule S5)",
        ));
    }
    if shape.puts(Kind::Split) && !shape.guards(Kind::Cluster) {
        return Some((
            "split",
            "announced a partition without guarding `cluster` (rules R4, W3)",
        ));
    }
    let bootstraps = shape.creates(Kind::Cluster);
    let whole = [Kind::Singleton, Kind::Pulse, Kind::Challenge, Kind::Split];
    need(
        !bootstraps || whole.iter().all(|kind| shape.creates(*kind)),
        "founding",
        "bootstrapped the cluster without all of its records (rule F3)",
    )
}

/// Checks writes of context operations, contexts and jobs.
fn records(shape: &Shape<'_>) -> Broken {
    let decided = [
        Kind::Context,
        Kind::Ended,
        Kind::Name,
        Kind::LastName,
        Kind::Owner,
        Kind::Life,
        Kind::Done,
        Kind::LongLived,
    ];
    let decides = decided.iter().any(|kind| shape.writes(*kind))
        || shape.puts(Kind::Call)
        || shape.deletes(Kind::Settled)
        || (shape.creates(Kind::Settled) && !expires(shape));
    let fenced = shape.guards(Kind::Singleton);
    if decides && !fenced {
        return Some((
            "holder without fence",
            "wrote a decision without the holder's fence (rule W2)",
        ));
    }
    if shape.creates(Kind::Settled) && !shape.deletes(Kind::Call) {
        return Some((
            "settling",
            "settled a context operation without removing its open record (rule C1)",
        ));
    }
    if shape.creates(Kind::Call) && !shape.checks_absent(Kind::Settled) {
        return Some((
            "call",
            "wrote a context operation that may be settled already (rule W4)",
        ));
    }
    let call = || shape.content::<CallRecord>(Kind::Call);
    if shape.creates(Kind::Call)
        && !shape.checks_absent(Kind::Key)
        && call().is_some_and(|call| is_adhoc(&call) && call.key.is_some())
    {
        return Some((
            "own context",
            "requested an ad-hoc context, though the key may have a job already (rule C5)",
        ));
    }
    // Only a job that is written a second time can have ended already.
    let is_first = || {
        let job = shape.content::<JobRecord>(Kind::Job);
        job.is_some_and(|job| !job.rewritten)
    };
    if shape.creates(Kind::Job)
        && !(shape.guards(Kind::Owner) && (shape.checks_absent(Kind::Done) || is_first()))
    {
        return Some(("job", "wrote a job without its guards (rules J1, W3)"));
    }
    companions(shape)
}

/// Checks that records which belong together are written together.
fn companions(shape: &Shape<'_>) -> Broken {
    if shape.creates(Kind::Context) {
        let whole = [Kind::Name, Kind::Owner, Kind::Life];
        let whole = whole.iter().all(|kind| shape.creates(*kind));
        // The holder creates a spare without an operation (P1).
        let context = shape.content::<ContextRecord>(Kind::Context);
        return need(
            whole && (shape.guards(Kind::Call) || context.is_some_and(|new| new.is_spare())),
            "creation",
            "created a context without all its records or a guard on its operation (rules C2, C3)",
        );
    }
    if shape.deletes(Kind::Context) {
        let gone = [Kind::Name, Kind::Owner, Kind::Life];
        let gone = gone.iter().all(|kind| shape.deletes(*kind));
        return need(
            gone && shape.creates(Kind::Ended),
            "end of a context",
            "ended a context but left some of its records (rules C3, J5)",
        );
    }
    if shape.puts(Kind::Owner) && !shape.puts(Kind::Context) {
        return Some((
            "owner",
            "changed an owner without its context (rules E2, J5)",
        ));
    }
    let goes_with = shape.creates(Kind::Call) || shape.creates(Kind::Job);
    need(
        !shape.creates(Kind::Key) || goes_with,
        "key",
        "wrote an idempotency key without its operation or job (rule C5)",
    )
}

/// Whether the operation creates an ad-hoc context.
const fn is_adhoc(call: &CallRecord) -> bool {
    matches!(
        call.operation,
        CallOperation::CreateContext { adhoc: true, .. }
    )
}

/// Whether the transaction expires an operation, which any server may do (C4).
fn expires(shape: &Shape<'_>) -> bool {
    shape.any(Kind::Settled, |operation| {
        let Operation::Create { value, .. } = operation else {
            return false;
        };
        let record: Option<CallRecord> = value.read().ok();
        record.is_some_and(|record| {
            matches!(
                record.progress,
                CallState::Settled {
                    outcome: CallOutcome::Expired
                }
            )
        })
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::oracle::support::history::{
        History, call_record, driver, job_record, layout, owner, server, singleton_record,
        store_heartbeat,
    };
    use doyen_core::identity::{CallId, JobId};
    use doyen_core::records::job::JobState;
    use doyen_core::records::layout::cluster_key;
    use doyen_core::store::encode;
    use doyen_core::store::transaction::{Transaction, Version};

    #[test]
    fn guarded_transactions_pass() {
        let mut history = History::cluster(GuardedWrites, vec![]);
        history.creates_call(&server(2, 1), "c");
        history.claims(&server(2, 1), &server(2, 1));
        history.challenges(&server(3, 1)).announces(&server(3, 1));
        assert_eq!(history.verdict(), Ok(()));
    }

    #[test]
    fn missing_guard_detected_despite_refusal() {
        let none = || doyen_core::store::transaction::TransactionId("t".into());
        let bare = || Transaction::new(none());
        let two = server(2, 1);
        let id = ContextId::new("a");
        let call = CallId::new("c");
        let mut own = call_record("c", CallState::Open);
        own.key = Some("k-context".into());
        own.operation = CallOperation::CreateContext {
            name: "a".into(),
            settings: "{}".into(),
            adhoc: true,
        };
        for (transaction, rule) in [
            (
                bare()
                    .put(layout().singleton(), singleton_record(2, &two), Version(9))
                    .put_any(layout().pulse(), store_heartbeat(2, 0)),
                "office",
            ),
            (
                bare()
                    .put(layout().singleton(), singleton_record(2, &two), Version(9))
                    .check(cluster_key(), Version(3)),
                "pulse",
            ),
            (
                bare().put_any(layout().pulse(), store_heartbeat(1, 1)),
                "pulse fence",
            ),
            (
                bare().put(layout().split(), "{}".into(), Version(0)),
                "split",
            ),
            (
                bare().put(layout().context(&id), "{}".into(), Version(0)),
                "holder without fence",
            ),
            (
                bare()
                    .check(layout().singleton(), Version(0))
                    .put_any(layout().context(&id), "{}".into()),
                "unguarded",
            ),
            (
                bare().create(layout().job(&id, &JobId::new("j")), "{}".into()),
                "job",
            ),
            (
                bare()
                    .check_absent(layout().settled(&call))
                    .create(layout().call(&call), encode(&own)),
                "own context",
            ),
        ] {
            let mut history = History::cluster(GuardedWrites, vec![]);
            history.commits(&two, &transaction);
            assert_eq!(history.fails(), format!("guarded_writes/{rule}"));
        }
    }

    #[test]
    fn driver_writes_own_records_fenced() {
        let id = ContextId::new("a");
        let job = encode(&job_record("a", "j", JobState::Running));
        let first = layout().job(&id, &JobId::new("j"));
        let other = ContextId::new("b");
        let none = || doyen_core::store::transaction::TransactionId("t".into());
        for (transaction, rule) in [
            (
                Transaction::new(none()).put(first.clone(), job.clone(), Version(0)),
                Some("driver without fence"),
            ),
            (
                Transaction::new(none()).put(layout().owner(&id), owner(1, Some(1)), Version(0)),
                Some("taking"),
            ),
            (
                Transaction::new(none()).check(layout().owner(&other), Version(0)),
                Some("driver writes others'"),
            ),
            (
                Transaction::new(none())
                    .check(layout().owner(&id), Version(0))
                    .create(layout().long_lived(7).child("j"), "{}".into()),
                Some("driver writes others'"),
            ),
            (
                Transaction::new(none())
                    .check(layout().owner(&id), Version(0))
                    .put(first, job, Version(0)),
                None,
            ),
        ] {
            let mut history = History::cluster(GuardedWrites, vec![]);
            history.launches(1, "a", 1, 1);
            history.commits(&driver(1), &transaction);
            let found = history
                .verdict()
                .err()
                .map(|violation| violation.fingerprint);
            assert_eq!(found, rule.map(|rule| format!("guarded_writes/{rule}")));
        }
    }
}
