//! `stability`: without faults nothing changes. No member is unreachable, challenged, proved dead
//! or downed, the singleton stays where it is, and no process reports a store outage.
//!
//! Assumes a quiet period as long as membership may take to converge. Starts and graceful leaves
//! end a quiet period. A driver whose own context floods the servers is exempt.
//! Rules R, S1, S5.

use crate::oracle::support::facts::Facts;
use crate::oracle::support::records::Change;
use crate::oracle::support::report::{ensure_unless, judged};
use crate::oracle::support::{kinds, liveness};
use crate::oracle::{CheckResult, Oracle};
use crate::trace::describe;
use crate::trace::observation::Observation;
use doyen_core::identity::Role;
use doyen_core::output::{ClusterEvent, Output, StopReason};
use doyen_core::time::Time;

const NAME: &str = "stability";

/// The oracle `stability`.
#[derive(Debug, Default)]
pub(crate) struct Stability {
    /// When the cluster was bootstrapped. The others join after that.
    bootstrapped: Option<Time>,
}

impl Oracle for Stability {
    fn name(&self) -> &'static str {
        NAME
    }

    fn listens(&self) -> u32 {
        kinds::EVENT | kinds::STORE | kinds::STOP
    }

    fn seen(&mut self, at: Time, observation: &Observation<'_>, facts: &Facts) -> CheckResult {
        let name = |node| facts.name_at(node);
        match observation {
            Observation::Output {
                node,
                output: Output::Event(event),
            } => {
                ensure_unless!(
                    facts.flooding.contains(node) || !self.is_quiet(at, facts),
                    NAME,
                    at,
                    !moves(event),
                    "event",
                    "{} {}, though there is no fault",
                    name(*node),
                    describe::event(event)
                );
            }
            Observation::Output {
                node,
                output: Output::Stop(reason),
            } => {
                let server = facts
                    .last_at_node(*node)
                    .filter(|process| process.role == Role::Server);
                let goes = server.is_some() && *reason != StopReason::Left;
                ensure_unless!(
                    !self.is_quiet(at, facts),
                    NAME,
                    at,
                    !goes,
                    "stop",
                    "{} stops ({}), though there is no fault",
                    name(*node),
                    describe::stop_reason(reason)
                );
            }
            Observation::Store(written) => {
                // The bootstrap waits for its seed node's turn, however quiet it is.
                let bootstraps = facts
                    .changes
                    .iter()
                    .any(|change| matches!(change, Change::Cluster(step) if step.before.is_none()));
                if bootstraps {
                    self.bootstrapped = Some(at);
                }
                let moves = facts.changes.iter().any(|change| match change {
                    Change::Cluster(step) => step.before.is_some(),
                    Change::Singleton(step) => step.before.is_some(),
                    _ => false,
                });
                let is_quiet = self.is_quiet(at, facts);
                if is_quiet {
                    // A quiet cluster has neither events nor stops, so its commits stand in.
                    judged!(NAME, "event", "stop");
                }
                ensure_unless!(
                    !is_quiet,
                    NAME,
                    at,
                    !moves,
                    "move",
                    "{} changed the members or the singleton holder, though there is no fault",
                    written.by
                );
            }
            _ => {}
        }
        Ok(())
    }
}

/// Whether an event must not occur in a quiet period.
const fn moves(event: &ClusterEvent) -> bool {
    match event {
        ClusterEvent::Unreachable { .. }
        | ClusterEvent::Reachable { .. }
        | ClusterEvent::Challenged { .. }
        | ClusterEvent::ProofOfDeath { .. }
        | ClusterEvent::SteppedDown { .. }
        | ClusterEvent::Refounded { .. }
        | ClusterEvent::StoreReachable { reachable: false } => true,
        ClusterEvent::Founded { .. }
        | ClusterEvent::Listed { .. }
        | ClusterEvent::RosterChanged { .. }
        | ClusterEvent::SingletonMoved { .. }
        | ClusterEvent::OfficeTaken { .. }
        | ClusterEvent::OfficeReady { .. }
        | ClusterEvent::Warning { .. }
        | ClusterEvent::StoreReachable { reachable: true }
        | ClusterEvent::HostBroken { .. }
        | ClusterEvent::HostRecovered { .. }
        | ClusterEvent::AttemptEnded { .. }
        | ClusterEvent::SpareTaken { .. }
        | ClusterEvent::SpareMissed { .. } => false,
    }
}

impl Stability {
    fn is_quiet(&self, at: Time, facts: &Facts) -> bool {
        let limit = liveness::membership_limit(facts);
        let settled = self
            .bootstrapped
            .is_some_and(|then| at.since(then) >= limit);
        !facts.mixed && settled && facts.calm_for(limit)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::oracle::support::history::{History, server};

    fn after(millis: u64) -> History {
        let mut history = History::cluster(Stability::default(), vec![]);
        history.wait(millis);
        history
    }

    #[test]
    fn quiet_period_has_no_changes() {
        let member = server(3, 1);
        for (millis, good) in [(10_000, true), (100_000, false)] {
            let mut history = after(millis);
            let member = member.clone();
            history.event(1, ClusterEvent::Unreachable { member });
            assert_eq!(history.verdict().is_ok(), good, "{millis} ms");
        }
        let two = server(2, 1);
        let mut history = after(100_000);
        history.claims(&two, &two);
        assert_eq!(history.fails(), "stability/move");
        let mut history = after(100_000);
        history.output(3, &Output::Stop(StopReason::Reincarnate));
        assert_eq!(history.fails(), "stability/stop");
    }

    #[test]
    fn late_bootstrap_delays_quiet_period() {
        let first = server(1, 1);
        let two = server(2, 1);
        for (millis, good) in [(10_000, true), (100_000, false)] {
            let mut history = History::new(Stability::default(), vec![]);
            history
                .begins(1, 1)
                .begins(2, 1)
                .wait(100_000)
                .bootstraps(&first);
            history.wait(millis);
            history.rosters(&first, 2, vec![first.clone(), two.clone()]);
            assert_eq!(history.verdict().is_ok(), good, "{millis} ms");
        }
    }

    #[test]
    fn death_ends_quiet_period() {
        let mut history = after(100_000);
        history.dies(&server(3, 1));
        let member = server(3, 1);
        history.event(1, ClusterEvent::Unreachable { member });
        assert_eq!(history.verdict(), Ok(()));
    }
}
