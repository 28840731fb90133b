//! `single_effective_singleton`: the store never accepts writes from two holders in one epoch, and
//! epochs never go back. A new holder decides nothing before it has read all open records.
//!
//! Assumes nothing. Rules W1, W2, S2, S9.

use crate::oracle::support::facts::Facts;
use crate::oracle::support::kinds;
use crate::oracle::support::records::Change;
use crate::oracle::support::report::{ensure, or_none, writes};
use crate::oracle::{CheckResult, Oracle};
use crate::trace::observation::Observation;
use doyen_core::identity::{Identity, Incarnation, Role};
use doyen_core::output::{ClusterEvent, Output};
use doyen_core::records::call::{CallOutcome, CallState};
use doyen_core::records::job::JobState;
use doyen_core::records::singleton::Epoch;
use doyen_core::time::Time;
use std::collections::BTreeMap;

const NAME: &str = "single_effective_singleton";

/// The oracle `single_effective_singleton`.
#[derive(Debug, Default)]
pub(crate) struct SingleEffectiveSingleton {
    ready: BTreeMap<Incarnation, Epoch>,
}

/// The authority that a server's write needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Authority {
    /// None: requests and rosters.
    Nothing,
    /// It needs the singleton.
    Singleton,
    /// It decides on contexts or jobs: it needs the singleton, and to have read the open records.
    Decision,
}

/// The authority that a server needs for this change.
pub(crate) fn authority(change: &Change) -> Authority {
    let decides = match change {
        Change::Pulse(step) => {
            return if step.before.is_some() {
                Authority::Singleton
            } else {
                Authority::Nothing
            };
        }
        Change::Context(..)
        | Change::Ended(..)
        | Change::Name(..)
        | Change::LastName(..)
        | Change::Owner(..)
        | Change::Life(..)
        | Change::Done(..) => true,
        Change::Call(_, step) => step
            .now()
            .is_some_and(|call| matches!(call.progress, CallState::Accepted { .. })),
        Change::Settled(_, step) if step.only_reports() => false,
        Change::Settled(_, step) => step.now().is_none_or(|call| {
            !matches!(
                call.progress,
                CallState::Settled {
                    outcome: CallOutcome::Expired
                }
            )
        }),
        Change::Job(_, step) => step.now().is_some_and(|job| {
            !matches!(job.state, JobState::Submitted)
                && step.was().is_some_and(|old| old.state != job.state)
        }),
        _ => false,
    };
    if decides {
        Authority::Decision
    } else {
        Authority::Nothing
    }
}

impl Oracle for SingleEffectiveSingleton {
    fn name(&self) -> &'static str {
        NAME
    }

    fn listens(&self) -> u32 {
        kinds::EVENT | kinds::STORE
    }

    fn seen(&mut self, at: Time, observation: &Observation<'_>, facts: &Facts) -> CheckResult {
        match observation {
            Observation::Output {
                node,
                output: Output::Event(ClusterEvent::OfficeReady { epoch }),
            } => {
                if let Some(process) = facts.last_at_node(*node) {
                    self.ready.insert(process.identity.incarnation, *epoch);
                }
                Ok(())
            }
            Observation::Store(written) if !facts.changes.is_empty() => {
                self.written(at, written.by, facts)
            }
            _ => Ok(()),
        }
    }
}

impl SingleEffectiveSingleton {
    fn written(&self, at: Time, by: &Identity, facts: &Facts) -> CheckResult {
        let mut taken = None;
        for change in &facts.changes {
            if let Change::Singleton(step) = change {
                let before = step.was().map_or(Epoch(0), |old| old.epoch);
                let Some(new) = step.now() else {
                    ensure!(
                        NAME,
                        at,
                        false,
                        "deleted",
                        "{by} deleted the `singleton` record"
                    );
                    continue;
                };
                ensure!(
                    NAME,
                    at,
                    new.epoch == before.next(),
                    "epoch",
                    "{by} wrote epoch {} as the successor of epoch {before}",
                    new.epoch
                );
                taken = Some(step);
            }
        }
        let is_server = facts
            .process(by.incarnation)
            .is_some_and(|process| process.role == Role::Server);
        let authority = facts.changes.iter().map(authority).max();
        if !is_server || authority.is_none_or(|needed| needed == Authority::Nothing) {
            return Ok(());
        }
        let holds = facts.holder() == Some(by)
            || taken.is_some_and(|step| step.was().is_some_and(|old| old.holder == *by))
            // A take-over writes a store heartbeat in the same transaction.
            || (taken.is_some() && authority == Some(Authority::Singleton));
        ensure!(
            NAME,
            at,
            holds,
            "not the holder",
            "{by} wrote {}, but the singleton holder is {}",
            writes(&facts.changes),
            or_none(facts.holder())
        );
        let epoch = facts
            .records
            .singleton
            .as_ref()
            .map(|tenure| tenure.value.epoch);
        ensure!(
            NAME,
            at,
            authority != Some(Authority::Decision)
                || self.ready.get(&by.incarnation).copied() == epoch,
            "not ready",
            "{by} wrote {} in epoch {} before it had read the open records",
            writes(&facts.changes),
            epoch.unwrap_or_default()
        );
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::oracle::support::history::{History, layout, server, store_heartbeat};

    fn cluster() -> History {
        History::cluster(SingleEffectiveSingleton::default(), vec![])
    }

    #[test]
    fn ready_holder_decides_until_move() {
        let mut history = cluster();
        history.creates_context(&server(1, 1), "a");
        history.claims(&server(2, 1), &server(2, 1));
        history.event(2, ClusterEvent::OfficeReady { epoch: Epoch(2) });
        history.creates_context(&server(2, 1), "b");
        assert_eq!(history.verdict(), Ok(()));
    }

    #[test]
    fn only_holder_decides() {
        let mut history = cluster();
        history.creates_context(&server(2, 1), "a");
        assert_eq!(history.fails(), "single_effective_singleton/not the holder");
        let mut history = cluster();
        history.claims(&server(2, 1), &server(2, 1));
        let raised = history
            .transaction()
            .put_any(layout().pulse(), store_heartbeat(1, 9));
        history.writes(&server(1, 1), &raised);
        assert_eq!(history.fails(), "single_effective_singleton/not the holder");
    }

    #[test]
    fn holder_reads_before_deciding() {
        let mut history = cluster();
        history.claims(&server(2, 1), &server(2, 1));
        history.creates_context(&server(2, 1), "a");
        assert_eq!(history.fails(), "single_effective_singleton/not ready");
    }

    #[test]
    fn epochs_are_consecutive() {
        let mut history = cluster();
        let tenure = crate::oracle::support::history::singleton_record(3, &server(2, 1));
        let skipping = history.transaction().put_any(layout().singleton(), tenure);
        history.writes(&server(2, 1), &skipping);
        assert_eq!(history.fails(), "single_effective_singleton/epoch");
    }
}
