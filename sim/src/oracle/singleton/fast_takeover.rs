//! `fast_takeover`: a candidate with proof that the holder is dead claims the singleton in its
//! turn, without waiting for the failure detector.
//!
//! Assumes that it runs, reaches the store, has an accurate clock and has no other claim in flight.
//! Rules S4, S8.

use crate::oracle::support::facts::{Facts, Process};
use crate::oracle::support::records::Kind;
use crate::oracle::support::report::{ensure_unless, excused};
use crate::oracle::support::shape::Shape;
use crate::oracle::support::{envelope, kinds};
use crate::oracle::{CheckResult, Oracle};
use crate::trace::observation::{NodeId, Observation};
use doyen_core::input::{Input, Ticket};
use doyen_core::output::{ClusterEvent, Output};
use doyen_core::time::Time;
use std::collections::BTreeMap;
use std::time::Duration;

const NAME: &str = "fast_takeover";
/// The back-off of 100 ms after a failed claim or challenge, with slack.
const PAUSE: Duration = Duration::from_millis(150);

/// The oracle `fast_takeover`.
#[derive(Debug, Default)]
pub(crate) struct FastTakeover {
    nodes: BTreeMap<NodeId, Candidate>,
}

/// A server's progress towards taking the singleton.
#[derive(Debug, Default)]
struct Candidate {
    /// Since when it could act on a proof of death, by its own clock.
    since: Option<Time>,
    /// Its challenge or claim in flight.
    busy: Option<Ticket>,
    /// The size of the last roster that it read, which determines its turn.
    members: usize,
}

impl Oracle for FastTakeover {
    fn name(&self) -> &'static str {
        NAME
    }

    fn listens(&self) -> u32 {
        kinds::LIFECYCLE | kinds::EVENT | kinds::COMMIT | kinds::COMMITTED
    }

    fn seen(&mut self, at: Time, observation: &Observation<'_>, facts: &Facts) -> CheckResult {
        match observation {
            Observation::Began { node, .. } => {
                self.nodes.remove(node);
            }
            Observation::Input {
                node,
                input: Input::Committed { ticket, .. },
                ..
            } => {
                if let Some(candidate) = self.nodes.get_mut(node) {
                    candidate.busy.take_if(|busy| busy == ticket);
                }
            }
            Observation::Output {
                node,
                output: Output::Event(event),
            } => {
                let candidate = self.nodes.entry(*node).or_default();
                let clock = facts.at_node(*node).map(|process| process.clock);
                match event {
                    ClusterEvent::ProofOfDeath { .. } => {
                        candidate.since = clock.filter(|_| candidate.busy.is_none());
                    }
                    // The order of candidates may have changed.
                    ClusterEvent::RosterChanged { listed, .. } => {
                        (candidate.since, candidate.members) = (None, listed.len());
                    }
                    ClusterEvent::SingletonMoved { .. } => candidate.since = None,
                    ClusterEvent::StoreReachable { .. } if candidate.since.is_some() => {
                        candidate.since = None;
                        excused!(NAME, "late");
                    }
                    _ => {}
                }
            }
            Observation::Output {
                node,
                output:
                    Output::Commit {
                        ticket,
                        transaction,
                    },
            } => {
                let shape = Shape::new(transaction, facts);
                let claims = shape.puts(Kind::Singleton);
                if !claims && !shape.puts(Kind::Challenge) {
                    return Ok(());
                }
                let candidate = self.nodes.entry(*node).or_default();
                candidate.busy = Some(*ticket);
                let since = candidate.since.take();
                // A take-over with a roster change has other reasons (F4, R5).
                let since = since.filter(|_| claims && !shape.puts(Kind::Cluster));
                if let (Some(since), Some(process)) = (since, facts.at_node(*node)) {
                    in_turn(at, since, candidate.members, process, facts)?;
                }
            }
            _ => {}
        }
        Ok(())
    }
}

/// Checks a claim by a candidate that has had its proof since `since`.
fn in_turn(at: Time, since: Time, members: usize, process: &Process, facts: &Facts) -> CheckResult {
    // The holder is no candidate, and the first candidate does not wait.
    let others = u32::try_from(members.saturating_sub(2)).unwrap_or(u32::MAX);
    let turn = facts.times.candidate_delay().saturating_mul(others);
    let waited = process.clock.since(since);
    let span = facts.times.store_unreachable_after().saturating_add(waited);
    let leaves = facts.servers().any(|server| server.leaves);
    let classes = envelope::STOPPED | envelope::CLOCK | envelope::STORE;
    ensure_unless!(
        facts.mixed || leaves || !facts.envelope.spared(at, span, classes, process.node),
        NAME,
        at,
        waited <= turn.saturating_add(PAUSE),
        "late",
        "{} claimed the singleton only {waited:.3?} after it had proof that the holder was dead",
        process.name
    );
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::oracle::support::history::{History, server};
    use doyen_core::records::cluster::Generation;

    #[test]
    fn proof_leads_to_timely_claim() {
        for (known, waits, good) in [(3, 250, true), (3, 550, false), (5, 550, true)] {
            let mut history = History::cluster(FastTakeover::default(), vec![]);
            let generation = Generation(3);
            let listed = (1..=known).map(|number| server(number, 1)).collect();
            history.event(2, ClusterEvent::RosterChanged { generation, listed });
            history.wait(60_000).input(2, &Input::Timeout);
            let member = server(1, 1);
            let how = "refused";
            history.event(2, ClusterEvent::ProofOfDeath { member, how });
            history.wait(waits).input(2, &Input::Timeout);
            history.claims(&server(2, 1), &server(2, 1));
            assert_eq!(history.verdict().is_ok(), good, "{waits} ms");
        }
    }
}
