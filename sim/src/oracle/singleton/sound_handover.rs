//! `sound_handover`: a leaving holder gives the singleton to the oldest member that can keep it, so
//! that it serves at once and does not move again.
//!
//! | check | assumes |
//! | --- | --- |
//! | the successor's last heartbeat came within `unreachable-after` and said that it has the store | it is among the holder's first five candidates |
//! | the holder does not show the successor as leaving | nothing |
//! | no older member is passed over that stays, and has just reported the store | the first hand-over; no network fault so far |
//!
//! Only the holder's knowledge counts, by its own clock. A hand-over that rests on an old roster is
//! not judged, since the store refuses it. Assumes equal settings. Rules S2, S3, S8.

use crate::oracle::support::facts::{Facts, Process};
use crate::oracle::support::records::Kind;
use crate::oracle::support::report::{ensure, ensure_unless, excused, or_none};
use crate::oracle::support::{envelope, kinds};
use crate::oracle::{CheckResult, Oracle};
use crate::trace::observation::{NodeId, Observation};
use doyen_core::gossip::Status;
use doyen_core::identity::{Identity, Incarnation};
use doyen_core::input::Input;
use doyen_core::output::{ClusterEvent, Output};
use doyen_core::records::cluster::Generation;
use doyen_core::records::singleton::SingletonRecord;
use doyen_core::store::transaction::{Operation, Transaction};
use doyen_core::time::Time;
use doyen_core::wire::Beat;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

const NAME: &str = "sound_handover";
/// The holder exchanges heartbeats with so many candidates in a cluster of any size.
const CANDIDATES: usize = 5;

/// The oracle `sound_handover`.
#[derive(Debug, Default)]
pub(crate) struct SoundHandover {
    servers: BTreeMap<NodeId, Knowledge>,
}

/// What one server incarnation knows of the others.
#[derive(Debug, Default)]
struct Knowledge {
    generation: Option<Generation>,
    /// The other members, oldest first.
    members: Vec<Identity>,
    /// When the roster or the holder last changed. Earlier heartbeats may be forgotten.
    changed: Time,
    peers: Vec<Peer>,
    /// The members that it has shown as leaving while it was not ready itself.
    leaving: BTreeSet<Incarnation>,
    has_offered: bool,
}

#[derive(Debug)]
struct Peer {
    incarnation: Incarnation,
    sequence: u64,
    /// When a heartbeat last reported the store, unless a newer one has denied it.
    had_store: Option<Time>,
    /// When the newest heartbeat came, if it reported the store and no older one followed.
    has_store: Option<Time>,
}

impl Oracle for SoundHandover {
    fn name(&self) -> &'static str {
        NAME
    }

    fn listens(&self) -> u32 {
        kinds::LIFECYCLE | kinds::HEARTBEAT | kinds::EVENT | kinds::COMMIT | kinds::VIEWS
    }

    fn seen(&mut self, at: Time, observation: &Observation<'_>, facts: &Facts) -> CheckResult {
        match observation {
            Observation::Began { node, .. } => {
                self.servers.remove(node);
            }
            Observation::Input {
                node,
                clock,
                input: Input::Beat(heartbeat),
            } => self.of(*node).on_heartbeat(*clock, heartbeat, facts),
            Observation::Views { views } => {
                for (node, view) in views.iter().filter(|(_, view)| !view.ready) {
                    let members = view.members.iter();
                    let leaving = members.filter(|member| member.status == Status::Leaving);
                    let leaving = leaving.map(|member| member.identity.incarnation);
                    self.of(*node).leaving.extend(leaving);
                }
            }
            Observation::Output { node, output } => {
                let Some(server) = facts.last_at_node(*node) else {
                    return Ok(());
                };
                match output {
                    Output::Event(event) => self.of(*node).on_event(server, event),
                    Output::Commit { transaction, .. } if server.leaves => {
                        let holder = new_holder(transaction, facts);
                        if let Some(successor) = holder.filter(|holder| *holder != server.identity)
                        {
                            self.of(*node).check(at, server, &successor, facts)?;
                        }
                    }
                    _ => {}
                }
            }
            _ => {}
        }
        Ok(())
    }
}

impl SoundHandover {
    fn of(&mut self, node: NodeId) -> &mut Knowledge {
        self.servers.entry(node).or_default()
    }
}

/// The holder that a transaction records, unless it changes the roster too (R5).
fn new_holder(transaction: &Transaction, facts: &Facts) -> Option<Identity> {
    let put = |wanted: Kind| {
        let mut operations = transaction.operations.iter().zip(&facts.kinds);
        operations.find_map(|(operation, kind)| match operation {
            Operation::Put { value, .. } if *kind == wanted => Some(value),
            _ => None,
        })
    };
    let text = put(Kind::Singleton).filter(|_| put(Kind::Cluster).is_none())?;
    let record: SingletonRecord = serde_json::from_str(text).ok()?;
    Some(record.holder)
}

impl Knowledge {
    fn on_heartbeat(&mut self, clock: Time, heartbeat: &Beat, facts: &Facts) {
        let incarnation = heartbeat.from.incarnation;
        let known = self
            .peers
            .iter()
            .position(|peer| peer.incarnation == incarnation);
        let index = known.unwrap_or_else(|| {
            self.peers.push(Peer {
                incarnation,
                sequence: 0,
                had_store: None,
                has_store: None,
            });
            self.peers.len() - 1
        });
        let peer = &mut self.peers[index];
        let limit = facts
            .times
            .store_unreachable_after()
            .saturating_add(facts.times.member_heartbeat_interval());
        let store = (Duration::from_millis(heartbeat.store_age_ms) < limit).then_some(clock);
        if heartbeat.sequence > peer.sequence {
            (peer.sequence, peer.had_store, peer.has_store) = (heartbeat.sequence, store, store);
        } else {
            // A receiver that has forgotten the sender takes an old heartbeat for new.
            (peer.had_store, peer.has_store) = (store.or(peer.had_store), None);
        }
    }

    fn on_event(&mut self, server: &Process, event: &ClusterEvent) {
        match event {
            ClusterEvent::RosterChanged { generation, listed } => {
                self.generation = Some(*generation);
                self.members.clone_from(listed);
                self.members.retain(|member| *member != server.identity);
                self.changed = server.clock;
            }
            ClusterEvent::SingletonMoved { .. } | ClusterEvent::Unreachable { .. } => {
                self.changed = server.clock;
            }
            _ => {}
        }
    }

    fn peer(&self, member: &Identity) -> Option<&Peer> {
        let mut peers = self.peers.iter();
        peers.find(|peer| peer.incarnation == member.incarnation)
    }

    fn check(
        &mut self,
        at: Time,
        holder: &Process,
        successor: &Identity,
        facts: &Facts,
    ) -> CheckResult {
        let is_first = !std::mem::replace(&mut self.has_offered, true);
        if self.generation != facts.roster().map(|roster| roster.generation) {
            return Ok(());
        }
        if facts.mixed {
            excused!(NAME, "unfit", "leaving", "passed over");
            return Ok(());
        }
        let is_recent =
            |received: Time| holder.clock.since(received) < facts.times.unreachable_after();
        let mut candidates = self.members.iter().take(CANDIDATES);
        let had_store = self.peer(successor).and_then(|peer| peer.had_store);
        ensure_unless!(
            !candidates.any(|member| member == successor),
            NAME,
            at,
            had_store.is_some_and(is_recent),
            "unfit",
            "{} hands the singleton to {successor}, which is silent or has no store",
            holder.name
        );
        ensure!(
            NAME,
            at,
            !self.leaving.contains(&successor.incarnation),
            "leaving",
            "{} hands the singleton to {successor}, which it shows as leaving",
            holder.name
        );
        let is_fit = |member: &&Identity| {
            let received = self.peer(member).and_then(|peer| peer.has_store);
            let process = facts.process(member.incarnation);
            received.is_some_and(|received| received > self.changed && is_recent(received))
                && process.is_some_and(|process| process.is_alive() && !process.leaves)
        };
        let candidates = self.members.iter().take(CANDIDATES);
        let older = candidates
            .take_while(|member| *member != successor)
            .find(is_fit);
        let elapsed = at.since(Time::ZERO);
        ensure_unless!(
            !is_first || !facts.envelope.free_of(at, elapsed, envelope::NET),
            NAME,
            at,
            older.is_none(),
            "passed over",
            "{} hands the singleton to {successor}, though the older member {} could take it",
            holder.name,
            or_none(older)
        );
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::oracle::support::history::{History, member, server, view};
    use doyen_core::input::Command;
    use doyen_core::records::singleton::Epoch;

    /// The first server leaves. The others' heartbeats report these ages of their last store
    /// operation.
    fn leaving_holder(store_ages_ms: [u64; 2]) -> History {
        let mut history = History::cluster(SoundHandover::default(), vec![]);
        let generation = Generation(3);
        let listed = (1..=3).map(|n| server(n, 1)).collect();
        history.event(1, ClusterEvent::RosterChanged { generation, listed });
        history
            .wait(1_000)
            .input(1, &Input::Command(Command::Leave));
        for (number, store_age_ms) in (2..).zip(store_ages_ms) {
            let heartbeat = Beat {
                from: server(number, 1),
                sequence: 1,
                generation,
                epoch: Epoch(1),
                holder: None,
                hears: Default::default(),
                store_age_ms,
                vacant: false,
            };
            history.input(1, &Input::Beat(heartbeat));
        }
        history
    }

    fn hand_over(history: &mut History, successor: u16) -> Option<String> {
        history.input(1, &Input::Timeout);
        history.claims(&server(1, 1), &server(successor, 1));
        let violation = history.verdict().err()?;
        Some(violation.fingerprint.replace("sound_handover/", ""))
    }

    #[test]
    fn oldest_fit_member_succeeds() {
        for (store_ages_ms, silence, successor, expected) in [
            ([0, 0], 0, 2, None),
            ([0, 0], 0, 3, Some("passed over")),
            ([0, 0], 5_000, 2, Some("unfit")),
            ([2_000, 0], 0, 2, Some("unfit")),
            ([2_000, 0], 0, 3, None),
        ] {
            let mut history = leaving_holder(store_ages_ms);
            let found = hand_over(history.wait(silence), successor);
            assert_eq!(found.as_deref(), expected, "{store_ages_ms:?} {successor}");
        }
    }

    #[test]
    fn old_roster_is_not_judged() {
        let mut history = leaving_holder([0, 0]);
        history.rosters(&server(3, 1), 4, vec![server(1, 1), server(3, 1)]);
        assert_eq!(hand_over(&mut history, 3), None);
    }

    #[test]
    fn leaving_member_is_no_successor() {
        for (successor, expected) in [(2, Some("leaving")), (3, None)] {
            let mut history = leaving_holder([0, 0]);
            history.input(2, &Input::Command(Command::Leave));
            let mut second = member(2, Some(1));
            second.status = Status::Leaving;
            let mut view = view(1, 3, vec![second]);
            view.ready = false;
            history.sees(&Observation::Views {
                views: &[(NodeId(1), view)],
            });
            assert_eq!(hand_over(&mut history, successor).as_deref(), expected);
        }
    }
}
