//! When gossip is sent: to every connected member soon after a change, else to one each second.
//!
//! A `Gossip` message carries the full state: roster, statuses, seen set, version, reachability and
//! tombstones. After a change it is sent at most every 20 ms. This suits up to 16 servers.

use super::membership::Membership;
use super::state::State;
use crate::identity::Identity;
use crate::planted::planted;
use crate::time::Time;
use crate::wire::Message;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The minimum pause between two rounds.
const PAUSE: Duration = Duration::from_millis(20);
const INTERVAL: Duration = Duration::from_secs(1);
/// At most this many outdated states of one member get an immediate reply between two rounds.
const REPLIES_MAX: u32 = 16;

#[derive(Clone, Debug)]
pub(super) struct Gossiper {
    /// Whether the membership changed since the last round.
    pub(super) dirty: bool,
    sent: Time,
    /// The next round if nothing changes. It coincides with the slow heartbeats, to save a wake-up.
    next: Time,
    turn: usize,
    /// Replies to each member since the last round.
    replies: BTreeMap<Identity, u32>,
    /// Our own entry in the version that last went to all members.
    #[cfg(debug_assertions)]
    spread: u64,
}

impl Gossiper {
    pub(super) fn new(now: Time) -> Self {
        Self {
            dirty: false,
            sent: now,
            next: now.next(INTERVAL),
            turn: 0,
            replies: BTreeMap::new(),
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
        self.replies.clear();
        let members = membership.members().keys();
        let peers: Vec<_> = members.filter(|peer| connected.contains(*peer)).collect();
        if std::mem::take(&mut self.dirty) {
            for peer in peers {
                send(state, membership, peer);
            }
        } else if !peers.is_empty() {
            self.turn = self.turn.wrapping_add(1);
            send(state, membership, peers[self.turn % peers.len()]);
        }
    }

    /// Replies to a member whose state is outdated. A node that was paused may find a thousand old
    /// states of each peer in its queue, so beyond a limit the reply waits for the next round.
    pub(super) fn reply(&mut self, state: &mut State, membership: &Membership, to: &Identity) {
        let replies = self.replies.entry(to.clone()).or_default();
        *replies = replies.saturating_add(1);
        planted!(AnswersAllGossip => return send(state, membership, to));
        if *replies <= REPLIES_MAX {
            send(state, membership, to);
        } else {
            self.dirty = true;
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
