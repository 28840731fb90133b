//! The oracle watches real runs by itself, so that no other oracle reports a bug first.

use super::*;
use crate::backend::direct::Direct;
use crate::oracle::Violation;
use crate::run::suite::read_schedule;
use crate::run::trial::recorded;
use crate::schedule::model::Schedule;
use crate::trace::observation::Sink;
use doyen_core::config::Config;
use doyen_core::store::transaction::Operation;
use std::path::Path;

const CHALLENGE: &str = "rule-s5-an-answer-saves-the-office";
const DOWNING: &str = "rule-r5-who-leaves-out-takes-the-office";

/// Changes a transaction before the oracle sees it.
type Edit = fn(&mut Vec<Operation>);

struct Watcher {
    oracle: ModelConformance,
    facts: Facts,
    edit: Edit,
    violation: Option<Violation>,
}

impl Sink for Watcher {
    fn seen(&mut self, at: Time, observation: &Observation<'_>) {
        self.facts.observe(at, observation);
        let verdict = if let Observation::Store(written) = observation {
            let mut transaction = written.transaction.clone();
            (self.edit)(&mut transaction.operations);
            let edited = Observation::Store(Written {
                transaction: &transaction,
                ..written.clone()
            });
            self.oracle.seen(at, &edited, &self.facts)
        } else {
            self.oracle.seen(at, observation, &self.facts)
        };
        self.violation = self.violation.take().or(verdict.err());
    }

    fn is_settled(&self) -> bool {
        true
    }
}

fn corpus(name: &str) -> Schedule {
    let file = format!("{}/../tests/corpus/{name}.toml", env!("CARGO_MANIFEST_DIR"));
    read_schedule(Path::new(&file)).unwrap()
}

/// The check that fails first.
fn failed_check(schedule: &Schedule, edit: Edit) -> Option<String> {
    let mut watcher = Watcher {
        oracle: ModelConformance::default(),
        facts: Facts::new(schedule, &Config::new(Vec::new())),
        edit,
        violation: None,
    };
    recorded(&Direct, schedule, &mut watcher).unwrap();
    Some(
        watcher
            .violation?
            .fingerprint
            .replace("model_conformance/", ""),
    )
}

#[test]
fn real_transactions_conform() {
    for name in [CHALLENGE, DOWNING] {
        assert_eq!(failed_check(&corpus(name), |_| {}), None, "{name}");
    }
}

#[test]
fn edited_transactions_do_not_conform() {
    let without_checks: Edit = |all| all.retain(|it| !matches!(it, Operation::Check { .. }));
    let without_heartbeat: Edit =
        |all| all.retain(|it| !matches!(it, Operation::Put { version: None, .. }));
    let twice: Edit = |all| all.extend(all.first().cloned());
    let deleting: Edit = |all| {
        all[0] = Operation::Delete {
            key: all[0].key().clone(),
            version: None,
        };
    };
    let from_the_future: Edit = |all| {
        if let Some(Operation::Check { version, .. }) = all.first_mut() {
            *version = version.next();
        }
    };
    for (edit, check) in [
        (without_checks, "guards"),
        (without_heartbeat, "writes"),
        (twice, "no such step"),
        (deleting, "no such step"),
        (from_the_future, "no such step"),
    ] {
        assert_eq!(failed_check(&corpus(DOWNING), edit).as_deref(), Some(check));
    }
}

#[cfg(feature = "planted")]
#[test]
fn planted_bugs_do_not_conform() {
    use doyen_core::planted::{Bug, plant};
    for (bug, name, check) in [
        (
            Bug::RefoundUnguarded,
            "rule-f4-founding-again-is-guarded",
            "guards",
        ),
        (
            Bug::LeavesOutUnguarded,
            "rule-r5-leaving-out-is-guarded-by-the-office",
            "guards",
        ),
        (Bug::ClaimSkipsCluster, CHALLENGE, "guards"),
        (Bug::ChallengeUnguarded, CHALLENGE, "guards"),
        (Bug::SupervisorUnfenced, CHALLENGE, "guards"),
        (Bug::ClaimIgnoresAnswer, CHALLENGE, "no such step"),
        (Bug::ClaimKeepsPulse, CHALLENGE, "no such step"),
        (
            Bug::JoinKeepsIncarnation,
            "rule-f2-an-incarnation-is-listed-once",
            "no such step",
        ),
        (Bug::EpochNotRaised, CHALLENGE, "writes"),
        (Bug::LeftOutKeepsOffice, DOWNING, "writes"),
    ] {
        plant(Some(bug));
        let failed = failed_check(&corpus(name), |_| {});
        plant(None);
        assert_eq!(failed.as_deref(), Some(check), "{bug:?}");
    }
}
