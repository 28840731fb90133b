//! When gossip is sent: to every connected member soon after a change, else to one each second.
//!
//! A `Gossip` message carries the full state: roster, statuses, seen set, version, reachability and
//! tombstones. After a change it is sent at most every 20 ms. This suits up to 16 servers.
//!
//! A member whose state is outdated gets a reply, but only one between two periodic rounds, and none if
//! a change has gone to it since. On a slow link every state is outdated when it arrives, so replies to
//! replies would never end, and each change would add more of them.

use super::membership::Membership;
use super::state::State;
use crate::identity::Identity;
use crate::planted::planted;
use crate::time::Time;
use crate::wire::Message;
use std::collections::BTreeSet;
use std::time::Duration;

/// The minimum pause between two rounds.
const PAUSE: Duration = Duration::from_millis(20);
const INTERVAL: Duration = Duration::from_secs(1);

#[derive(Clone, Debug)]
pub(super) struct Gossiper {
    /// Whether the membership changed since the last round.
    pub(super) dirty: bool,
    sent: Time,
    /// The next round if nothing changes. It coincides with the slow heartbeats, to save a wake-up.
    next: Time,
    turn: usize,
    /// Which members have been sent a change or a reply since the last periodic round.
    informed: Informed,
    /// Those of them whose state has been outdated since. The next round goes to them too.
    behind: BTreeSet<Identity>,
    /// Our own entry in the version that last went to all members.
    #[cfg(debug_assertions)]
    spread: u64,
}

#[derive(Clone, Debug)]
enum Informed {
    All,
    Only(BTreeSet<Identity>),
}

impl Gossiper {
    pub(super) fn new(now: Time) -> Self {
        Self {
            dirty: false,
            sent: now,
            next: now.next(INTERVAL),
            turn: 0,
            informed: Informed::Only(BTreeSet::new()),
            behind: BTreeSet::new(),
            #[cfg(debug_assertions)]
            spread: 1,
        }
    }

    /// Sends a round if one is due.
    pub(super) fn step(
        &mut self,
        state: &mut State,
        membership: &Membership,
        connected: &BTreeSet<Identity>,
    ) {
        if state.now < self.due() {
            planted!(GossipForgotten => self.dirty = false);
            return;
        }
        #[cfg(debug_assertions)]
        self.check_invariants(state, membership);
        self.sent = state.now;
        self.next = state.now.next(INTERVAL);
        let mut behind = std::mem::take(&mut self.behind);
        let members = membership.members().keys();
        let mut peers: Vec<_> = members.filter(|peer| connected.contains(*peer)).collect();
        if std::mem::take(&mut self.dirty) {
            self.informed = Informed::All;
        } else {
            self.informed = Informed::Only(BTreeSet::new());
            if !peers.is_empty() {
                self.turn = self.turn.wrapping_add(1);
                behind.insert(peers[self.turn % peers.len()].clone());
            }
            peers.retain(|peer| behind.contains(*peer));
        }
        for peer in peers {
            send(state, membership, peer);
        }
    }

    /// Replies to a member whose state is outdated, at once or with the next round.
    pub(super) fn reply(&mut self, state: &mut State, membership: &Membership, to: &Identity) {
        planted!(AnswersAllGossip => return send(state, membership, to));
        if membership.status(to).is_none() {
            return;
        }
        if let Informed::Only(informed) = &mut self.informed
            && !self.dirty
            && informed.insert(to.clone())
        {
            send(state, membership, to);
        } else {
            self.behind.insert(to.clone());
        }
    }

    /// The next round after `now`; one that is due now is sent before the input ends.
    pub(super) fn deadline(&self, now: Time) -> Time {
        let due = self.due();
        if now < due { due } else { now.next(INTERVAL) }
    }

    fn due(&self) -> Time {
        if self.dirty {
            self.sent.after(PAUSE)
        } else {
            self.next
        }
    }
}

/// Sends our state: only to other members, and only once a cluster is known.
pub(super) fn send(state: &mut State, membership: &Membership, to: &Identity) {
    if membership.status(to).is_some() && state.records.cluster.is_some() && *to != state.me {
        let message = Message::Gossip {
            to: to.clone(),
            gossip: membership.gossip().clone(),
        };
        state.outbox.send(to, message);
    }
}

#[cfg(debug_assertions)]
impl Gossiper {
    /// Called before each round.
    fn check_invariants(&mut self, state: &State, membership: &Membership) {
        planted!(GossipForgotten => return);
        let own = membership.gossip().version.entries().get(&state.me);
        let before = std::mem::replace(&mut self.spread, own.copied().unwrap_or_default());
        assert!(
            self.dirty || self.spread <= before,
            "R2: our change goes to all members"
        );
    }
}
