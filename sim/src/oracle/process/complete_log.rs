//! `complete_log`: a server's log events add up to its state, so operators can alert on them.
//!
//! | the events of a server show | assumes |
//! | --- | --- |
//! | its generation, its epoch, and whether it is a member and the holder | it is not paused |
//! | that it cannot reach a member, before it gossips that | nothing |
//! | the proof of the holder's death, once its connection broke and a dial is refused (S4) | nothing |

use crate::oracle::support::envelope;
use crate::oracle::support::facts::Facts;
use crate::oracle::support::kinds;
use crate::oracle::support::report::ensure;
use crate::oracle::{CheckResult, Oracle};
use crate::trace::observation::{NodeId, Observation};
use doyen_core::identity::{Identity, Role};
use doyen_core::input::{Input, LinkEvent};
use doyen_core::output::{ClusterEvent, Output};
use doyen_core::records::cluster::Generation;
use doyen_core::records::singleton::Epoch;
use doyen_core::time::Time;
use doyen_core::view::ClusterView;
use doyen_core::wire::Message;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

const NAME: &str = "complete_log";

/// The oracle `complete_log`.
#[derive(Debug, Default)]
pub(crate) struct CompleteLog {
    servers: BTreeMap<NodeId, Log>,
}

#[derive(Debug, Default)]
struct Log {
    standing: Standing,
    unreachable: BTreeSet<Identity>,
    members: Vec<Identity>,
    holder: Option<Identity>,
    /// The holder, while its connection is broken, and after a refused dial.
    broken: Option<Identity>,
    dead: Option<Identity>,
    proved_dead: BTreeSet<Identity>,
    /// The log and the view at the last sample. One sample may fall between a change and its event.
    sampled: (Standing, Standing),
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Standing {
    generation: Generation,
    epoch: Epoch,
    is_member: bool,
    is_holder: bool,
}

impl Standing {
    fn of(view: &ClusterView) -> Self {
        Self {
            generation: view.generation,
            epoch: view.epoch,
            is_member: view.takes_calls,
            is_holder: view.holder.as_ref() == Some(&view.identity),
        }
    }
}

impl Oracle for CompleteLog {
    fn name(&self) -> &'static str {
        NAME
    }

    fn listens(&self) -> u32 {
        kinds::LIFECYCLE | kinds::LINK | kinds::SNAPSHOT | kinds::EVENT | kinds::SEND | kinds::VIEWS
    }

    fn seen(&mut self, at: Time, observation: &Observation<'_>, facts: &Facts) -> CheckResult {
        match observation {
            Observation::Began {
                node,
                role: Role::Server,
                ..
            } => _ = self.servers.insert(*node, Log::default()),
            Observation::Output {
                node,
                output: Output::Event(event),
            } => {
                if let Some(log) = self.servers.get_mut(node) {
                    log.add(event);
                }
            }
            Observation::Output {
                node,
                output:
                    Output::Send {
                        message: Message::Gossip { gossip, .. },
                        ..
                    },
            } => {
                let sender = facts.last_at_node(*node);
                let row =
                    sender.and_then(|sender| gossip.reachability.rows().get(&sender.identity));
                if let (Some(row), Some(log)) = (row, self.servers.get(node)) {
                    ensure!(
                        NAME,
                        at,
                        row.unreachable.is_subset(&log.unreachable),
                        "unreachable",
                        "{} gossips that a member is unreachable, and has not logged that",
                        facts.name_at(*node)
                    );
                }
            }
            Observation::Input { node, input, .. } => {
                let log = self.servers.get_mut(node);
                ensure!(
                    NAME,
                    at,
                    log.is_none_or(|log| log.takes(input)),
                    "proof",
                    "{} has a proof of the holder's death, and has not logged it",
                    facts.name_at(*node)
                );
            }
            Observation::Views { views } => self.check_views(at, views, facts)?,
            _ => {}
        }
        Ok(())
    }
}

impl CompleteLog {
    fn check_views(
        &mut self,
        at: Time,
        views: &[(NodeId, ClusterView)],
        facts: &Facts,
    ) -> CheckResult {
        for (node, view) in views {
            let Some(log) = self.servers.get_mut(node) else {
                continue;
            };
            let sample @ (logged, shown) = (log.standing, Standing::of(view));
            let is_lasting = std::mem::replace(&mut log.sampled, sample) == sample;
            let runs = || {
                facts.envelope.spared(
                    at,
                    Duration::from_secs(2),
                    envelope::STOPPED | envelope::CLOCK,
                    *node,
                )
            };
            ensure!(
                NAME,
                at,
                logged == shown || !is_lasting || !runs(),
                "standing",
                "the log of {} says {logged:?}, and its view {shown:?}",
                facts.name_at(*node)
            );
        }
        Ok(())
    }
}

impl Log {
    /// Notes an input. False if an earlier one was a proof of death that is not logged.
    fn takes(&mut self, input: &Input) -> bool {
        let is_logged = self
            .dead
            .take()
            .is_none_or(|dead| self.proved_dead.contains(&dead));
        match input {
            Input::Link(LinkEvent::Down { peer })
                if self.holder.as_ref() == Some(peer) && self.members.contains(peer) =>
            {
                self.broken = Some(peer.clone());
            }
            Input::Link(LinkEvent::Up { peer }) => _ = self.broken.take_if(|broken| broken == peer),
            Input::Link(LinkEvent::Refused { address }) => {
                self.dead = self.broken.take_if(|broken| broken.address == *address);
            }
            _ => {}
        }
        is_logged
    }

    fn add(&mut self, event: &ClusterEvent) {
        match event {
            ClusterEvent::RosterChanged { generation, listed } => {
                self.standing.generation = *generation;
                self.members.clone_from(listed);
                self.broken = None;
            }
            ClusterEvent::SingletonMoved { epoch, holder } => {
                self.standing.epoch = *epoch;
                self.holder = Some(holder.clone());
                self.broken = None;
            }
            ClusterEvent::ProofOfDeath { member, .. } => {
                _ = self.proved_dead.insert(member.clone());
            }
            ClusterEvent::Listed { .. } => self.standing.is_member = true,
            ClusterEvent::OfficeTaken { .. } => self.standing.is_holder = true,
            ClusterEvent::SteppedDown { .. } => self.standing.is_holder = false,
            ClusterEvent::Unreachable { member } => _ = self.unreachable.insert(member.clone()),
            ClusterEvent::Reachable { member } => _ = self.unreachable.remove(member),
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::oracle::support::history::{History, server, view};
    use doyen_core::gossip::Gossip;
    use std::sync::Arc;

    #[test]
    fn events_catch_up_with_view() {
        let mut history = History::cluster(CompleteLog::default(), Vec::new());
        let generation = Generation(3);
        history.event(
            2,
            ClusterEvent::RosterChanged {
                generation,
                listed: Vec::new(),
            },
        );
        history.event(
            2,
            ClusterEvent::SingletonMoved {
                epoch: Epoch(1),
                holder: server(1, 1),
            },
        );
        let sample = Observation::Views {
            views: &[(NodeId(2), view(2, 3, Vec::new()))],
        };
        assert_eq!(history.sees(&sample).verdict(), Ok(()));
        assert_eq!(history.sees(&sample).fails(), "complete_log/standing");
        history.event(2, ClusterEvent::Listed { generation });
        assert_eq!(history.sees(&sample).sees(&sample).verdict(), Ok(()));
    }

    #[test]
    fn proof_of_death_is_logged() {
        let mut history = History::cluster(CompleteLog::default(), Vec::new());
        let holder = || server(1, 1);
        history.event(
            2,
            ClusterEvent::RosterChanged {
                generation: Generation(3),
                listed: vec![holder()],
            },
        );
        history.event(
            2,
            ClusterEvent::SingletonMoved {
                epoch: Epoch(1),
                holder: holder(),
            },
        );
        let refused = Input::Link(LinkEvent::Refused {
            address: holder().address,
        });
        assert_eq!(history.input(2, &refused).reads(2).verdict(), Ok(()));
        history.input(2, &Input::Link(LinkEvent::Down { peer: holder() }));
        assert_eq!(
            history.input(2, &refused).reads(2).fails(),
            "complete_log/proof"
        );
    }

    #[test]
    fn unreachable_logged_before_gossip() {
        let mut history = History::cluster(CompleteLog::default(), Vec::new());
        let member = server(3, 1);
        let mut gossip = Gossip::default();
        gossip.reachability.observe(&server(1, 1), &member, false);
        let message = Message::Gossip {
            to: server(2, 1),
            gossip: Arc::new(gossip),
        };
        let sent = Output::Send {
            to: server(2, 1),
            message,
        };
        assert_eq!(history.output(1, &sent).fails(), "complete_log/unreachable");
        history.event(1, ClusterEvent::Unreachable { member });
        assert_eq!(history.output(1, &sent).verdict(), Ok(()));
    }
}
