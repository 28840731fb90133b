//! The hand-over: a leaving holder gives the singleton to a successor (rule S3).
//!
//! `cluster::leave` calls [`Singleton::hand_over`] at each step after the drain.
//!
//! | [`HandOverState`] | on | next |
//! |---|---|---|
//! | `Idle` | there is a successor | `Committing` |
//! | `Idle` | there is none | done; the singleton moves with the holder's removal (R5) |
//! | `Committing` | committed | done; the new epoch makes this server a candidate |
//! | `Committing` | any other outcome | `Idle` after 100 ms; the successor is chosen again |
//!
//! The successor is not asked, and sends no acknowledgement. It becomes the holder when it reads the
//! record. If it is dead, the others take over from it as from any holder.
//!
//! # Rules
//!
//! **S3** *Hand-over.* A leaving holder turns readiness off and serves for `drain-delay` (2 s). It
//! then gives the singleton, with the next epoch, to its first candidate that is not leaving, and
//! leaves. All this happens within `shutdown-timeout` (10 s), without waiting for convergence. It
//! never hands over to the same server in two epochs; otherwise two leaving servers could pass the
//! singleton back and forth.

use super::succession::candidates;
use super::{Role, Singleton, commit_move};
use crate::cluster::reachability::connectivity::Peers;
use crate::cluster::state::{SingletonOp, State};
use crate::gossip::Status;
use crate::identity::Identity;
use crate::planted::planted;
use crate::records::singleton::Epoch;
use std::collections::BTreeMap;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum HandOverState {
    #[default]
    Idle,
    Committing,
}

/// What a leaving server learns from one step of the hand-over.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[must_use]
pub(crate) enum HandOver {
    /// A commit is in flight, or is about to be tried again.
    UnderWay,
    /// This server is not the holder, or has no successor.
    Done,
}

/// The epoch in which each member was first offered the singleton. The map is never pruned: the
/// process ends within `shutdown-timeout`.
#[derive(Clone, Debug, Default)]
pub(super) struct Offers(BTreeMap<Identity, Epoch>);

impl Singleton {
    /// Advances the hand-over.
    pub(crate) fn hand_over(&mut self, state: &mut State, peers: Peers<'_>) -> HandOver {
        let Role::Holder(holder) = &mut self.role else {
            return HandOver::Done;
        };
        if holder.hand_over == HandOverState::Committing || !holder.may_retry(state.now) {
            return HandOver::UnderWay;
        }
        planted!(LeavesWithoutGrant => return HandOver::Done);
        let Some(successor) = self.offers.successor(state, peers) else {
            return HandOver::Done;
        };
        let offer = self.offers.0.entry(successor.clone());
        offer.or_insert(state.epoch());
        holder.hand_over = HandOverState::Committing;
        commit_move(state, successor, SingletonOp::HandOver, None);
        HandOver::UnderWay
    }
}

impl Offers {
    /// The oldest candidate that is not leaving. Two leaving members would pass the singleton back
    /// and forth until one is gone. We may not know that a member is leaving, so none that was
    /// offered the singleton in an earlier epoch is chosen again.
    fn successor(&self, state: &State, peers: Peers<'_>) -> Option<Identity> {
        let is_eligible = |member: &&Identity| {
            let had_it = self
                .0
                .get(member)
                .is_some_and(|first| *first != state.epoch());
            planted!(HandsOverToLeaving => return !had_it);
            peers.membership.status(member) != Some(Status::Leaving) && !had_it
        };
        planted!(HandsOverToYoungest =>
            return candidates(state, peers).filter(is_eligible).last().cloned());
        candidates(state, peers).find(is_eligible).cloned()
    }
}
