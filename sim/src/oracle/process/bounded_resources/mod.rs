//! `bounded_resources`: nothing grows without limit: the messages, commits, reads and effects of a
//! process per second, the size of a gossiped state, and its tombstones. No effect is repeated at
//! once.
//!
//! Assumes nothing; the limits are tighter in a quiet period. They are several times what correct
//! processes were measured to need. Rule E5.

mod repeated_effects;

use crate::oracle::support::facts::Facts;
use crate::oracle::support::report::ensure;
use crate::oracle::support::{kinds, liveness};
use crate::oracle::{CheckResult, Oracle};
use crate::trace::observation::{NodeId, Observation};
use doyen_core::gossip::{Gossip, MEMBERS_MAX, TOMBSTONES_MAX};
use doyen_core::input::Input;
use doyen_core::output::{ClusterEvent, Output};
use doyen_core::time::Time;
use doyen_core::wire::Message;
use repeated_effects::RecentEffects;
use std::collections::BTreeMap;
use std::fmt;

pub(super) const NAME: &str = "bounded_resources";
/// The limits per second under faults.
const BUSY: Counts = Counts {
    sends: 2_000,
    commits: 300,
    reads: 600,
    effects: 200,
};
/// The limits per second in a quiet period.
const QUIET: Counts = Counts {
    sends: 200,
    commits: 60,
    reads: 120,
    effects: 40,
};
/// The limits of messages are for so many peers: a round of gossip goes to each.
const PEERS: u32 = 15;
/// What each request of a load adds to each limit.
const PER_REQUEST: u64 = 8;

/// The oracle `bounded_resources`.
#[derive(Debug, Default)]
pub(crate) struct BoundedResources {
    since: Time,
    nodes: BTreeMap<NodeId, Counts>,
    repeats: RecentEffects,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Counts {
    sends: u32,
    commits: u32,
    reads: u32,
    effects: u32,
}

impl Counts {
    /// The limits in a cluster of this size: the same for each peer beyond [`PEERS`].
    fn among(self, servers: usize) -> Self {
        let peers = u32::try_from(servers.saturating_sub(1)).unwrap_or(PEERS);
        let sends = self.sends * peers.max(PEERS) / PEERS;
        Self { sends, ..self }
    }

    /// The limits while clients send so many more requests a second.
    fn with_load(self, rate: u64) -> Self {
        let more = u32::try_from(rate * PER_REQUEST).unwrap_or(u32::MAX);
        Self {
            sends: self.sends.saturating_add(more),
            commits: self.commits.saturating_add(more),
            reads: self.reads.saturating_add(more),
            effects: self.effects.saturating_add(more),
        }
    }

    const fn within(self, other: Self) -> bool {
        self.sends <= other.sends
            && self.commits <= other.commits
            && self.reads <= other.reads
            && self.effects <= other.effects
    }
}

impl fmt::Display for Counts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{} messages, {} commits, {} reads and {} effects",
            self.sends, self.commits, self.reads, self.effects
        )
    }
}

impl Oracle for BoundedResources {
    fn name(&self) -> &'static str {
        NAME
    }

    fn listens(&self) -> u32 {
        let outputs = kinds::SEND | kinds::COMMIT | kinds::READ | kinds::EFFECT;
        outputs | kinds::MESSAGE | kinds::EVENT | kinds::VIEWS
    }

    fn seen(&mut self, at: Time, observation: &Observation<'_>, facts: &Facts) -> CheckResult {
        match observation {
            Observation::Output {
                node,
                output: Output::Event(event),
            } => {
                if let ClusterEvent::OfficeTaken { .. } = event
                    && let Some(process) = facts.last_at_node(*node)
                {
                    self.repeats.forget(process);
                }
                Ok(())
            }
            Observation::Output { node, output } => {
                let counts = self.nodes.entry(*node).or_default();
                match output {
                    Output::Send { message, .. } => {
                        counts.sends += 1;
                        if let Message::Gossip { gossip, .. } = message {
                            return check_size(at, gossip);
                        }
                    }
                    Output::Commit { .. } => counts.commits += 1,
                    Output::Read { .. } => counts.reads += 1,
                    Output::Effect(effect) => {
                        counts.effects += 1;
                        if let Some(process) = facts.last_at_node(*node) {
                            return self.repeats.wants(at, process, effect);
                        }
                    }
                    _ => {}
                }
                Ok(())
            }
            Observation::Input {
                node,
                input:
                    Input::Message {
                        message: Message::Placement(request),
                        ..
                    },
                ..
            } => {
                if let Some(process) = facts.last_at_node(*node) {
                    self.repeats.requested(&process.identity, request);
                }
                Ok(())
            }
            Observation::Views { .. } => self.check_rates(at, facts),
            _ => Ok(()),
        }
    }
}

impl BoundedResources {
    fn check_rates(&mut self, at: Time, facts: &Facts) -> CheckResult {
        let seconds = u32::try_from(at.since(self.since).as_secs())
            .unwrap_or(1)
            .max(1);
        self.since = at;
        let quiet = facts.calm_for(liveness::membership_limit(facts));
        let limit = if quiet { QUIET } else { BUSY };
        let limit = limit
            .among(facts.seeds.len())
            .with_load(facts.load.total_rate());
        for (node, counts) in std::mem::take(&mut self.nodes) {
            let each = Counts {
                sends: counts.sends / seconds,
                commits: counts.commits / seconds,
                reads: counts.reads / seconds,
                effects: counts.effects / seconds,
            };
            ensure!(
                NAME,
                at,
                each.within(limit),
                "too much",
                "{} exceeded a limit per second: {each}; the limits are {limit}",
                facts.name_at(node)
            );
        }
        Ok(())
    }
}

fn check_size(at: Time, gossip: &Gossip) -> CheckResult {
    let members = gossip.members.len();
    let removed = gossip.tombstones.entries().len();
    let observed = gossip.version.entries().len();
    ensure!(
        NAME,
        at,
        members <= MEMBERS_MAX && removed <= TOMBSTONES_MAX && observed <= MEMBERS_MAX,
        "too large",
        "a gossiped state is too large: {members} members, {removed} tombstones and {observed} \
         vector clock entries"
    );
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::oracle::support::history::{History, server};
    use doyen_core::store::transaction::Query;

    #[test]
    fn excessive_rate_is_reported() {
        for (reads, good) in [(500, true), (5_000, false)] {
            let mut history = History::cluster(BoundedResources::default(), vec![]);
            history.looks().wait(1_000);
            for ticket in 0..reads {
                let ticket = doyen_core::input::Ticket(ticket);
                let query = Query::default();
                history.output(2, &Output::Read { ticket, query });
            }
            history.looks();
            assert_eq!(history.verdict().is_ok(), good, "{reads} reads");
        }
    }

    #[test]
    fn oversized_gossip_is_reported() {
        let mut gossip = Gossip::default();
        for number in 0..80 {
            gossip.version.increment(&server(number, 1));
        }
        let gossip = std::sync::Arc::new(gossip);
        let to = server(2, 1);
        let message = Message::Gossip {
            to: to.clone(),
            gossip,
        };
        let mut history = History::cluster(BoundedResources::default(), vec![]);
        history.output(1, &Output::Send { to, message });
        assert_eq!(history.fails(), "bounded_resources/too large");
    }
}
