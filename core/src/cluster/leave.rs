//! Graceful leaving: stop being ready, drain, hand the singleton over, exit. It ends within
//! `leave-bound` whatever the others do (rules S3, R1).
//!
//! | state | until |
//! |---|---|
//! | draining | `drain-delay` is over; or nothing is held and nobody else is there or joining |
//! | granting | the singleton is another's, or nobody stays who can take it and did not give it back |
//! | exiting | the roster does not list us any more |

use crate::cluster::membership::Membership;
use crate::cluster::singleton::Singleton;
use crate::cluster::state::State;
use crate::gossip::Status;
use crate::identity::Identity;
use crate::planted::planted;
use crate::records::singleton::Epoch;
use crate::time::Time;
use std::collections::BTreeMap;

/// What a step of leaving came to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Departure {
    /// Nothing that others must know.
    Quiet,
    /// Membership says from now on that we exit.
    Exiting,
    /// It is over, whatever the roster says.
    Over,
}

/// A server's way out.
#[derive(Clone, Debug, Default)]
pub(super) struct Leave {
    since: Option<Time>,
    exiting: bool,
    /// In which epoch the singleton was first offered to whom. It ends with the process, which is
    /// over within `leave-bound`.
    offered: BTreeMap<Identity, Epoch>,
}

impl Leave {
    pub(super) fn begin(&mut self, state: &mut State, membership: &mut Membership) {
        if self.since.is_none() {
            self.since = Some(state.now);
            state.leaving = true;
            let me = state.me.clone();
            membership.set_leaving(&me);
        }
    }

    /// Whether the singleton may be given to it (S3). Two that leave would give it to each
    /// other until one is gone, so nobody gets it who is known to leave; and nobody gets it twice, for
    /// the leaving may not be known. A grant that failed is made again.
    pub(super) fn may_hand_over(
        &self,
        epoch: Epoch,
        membership: &Membership,
        successor: &Identity,
    ) -> bool {
        let came_back = self
            .offered
            .get(successor)
            .is_some_and(|first| *first != epoch);
        planted!(HandsOverToLeaving => return !came_back);
        membership.status(successor) != Some(Status::Leaving) && !came_back
    }

    /// Goes on leaving.
    pub(super) fn step(
        &mut self,
        state: &mut State,
        membership: &mut Membership,
        singleton: &mut Singleton,
        successor: Option<Identity>,
        idle: bool,
    ) -> Departure {
        let Some(since) = self.since else {
            return Departure::Quiet;
        };
        if state.joined_in.is_none() || state.now >= since.after(state.times().leave_bound) {
            return Departure::Over;
        }
        // The commit that admits a joiner may have succeeded before our roster shows it.
        let stays = |member: &Identity| {
            *member != state.me && membership.status(member) < Some(Status::Leaving)
        };
        let alone = state.roster().is_none_or(|roster| roster.listed.len() <= 1)
            && !membership.members().keys().any(stays);
        let waited = state.now >= since.after(state.times().drain_delay);
        let drained = waited || (alone && idle);
        planted!(LeavesUndrained => let drained = true);
        if !drained || (state.holds_singleton() && self.hands_over(state, singleton, successor)) {
            return Departure::Quiet;
        }
        planted!(ExitsUntold => return Departure::Quiet);
        if self.exiting {
            return Departure::Quiet;
        }
        self.exiting = true;
        let me = state.me.clone();
        membership.set_exiting(&me);
        Departure::Exiting
    }

    /// Gives the singleton away; `false` when there is nobody to give it to.
    fn hands_over(
        &mut self,
        state: &mut State,
        singleton: &mut Singleton,
        successor: Option<Identity>,
    ) -> bool {
        if !singleton.can_hand_over(state.now) {
            return true;
        }
        planted!(LeavesWithoutGrant => return false);
        let Some(successor) = successor else {
            return false;
        };
        let epoch = state.epoch();
        self.offered.entry(successor.clone()).or_insert(epoch);
        singleton.hand_over(state, successor);
        true
    }

    pub(super) fn deadline(&self, state: &State) -> Option<Time> {
        let since = self.since?;
        let drained = since.after(state.times().drain_delay);
        let bound = since.after(state.times().leave_bound);
        Some(if state.now < drained { drained } else { bound })
    }
}
