//! Graceful leaving: stop being ready, drain, hand the singleton over, exit. It ends within
//! `leave-bound` whatever the others do (rules S3, R1).
//!
//! | state | until |
//! |---|---|
//! | draining | `drain-delay` is over; or the service is idle and no other node stays or joins |
//! | handing over | the singleton has moved, or there is no eligible successor |
//! | exiting | we are removed from the roster |

use crate::cluster::membership::Membership;
use crate::cluster::singleton::Singleton;
use crate::cluster::state::State;
use crate::gossip::Status;
use crate::identity::Identity;
use crate::planted::planted;
use crate::records::singleton::Epoch;
use crate::time::Time;
use std::collections::BTreeMap;

/// The result of one step of leaving.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Departure {
    /// There is nothing to report to other members.
    Quiet,
    /// Our status has just become `Exiting`.
    Exiting,
    /// The node must stop, whether or not it is still in the roster.
    Over,
}

/// The state of a server's graceful leave.
#[derive(Clone, Debug, Default)]
pub(super) struct Leave {
    since: Option<Time>,
    exiting: bool,
    /// The epoch in which each member was first offered the singleton. The map is never pruned: the
    /// process ends within `leave-bound`.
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

    /// Whether the singleton may be handed over to `successor` (S3). Two leaving members would pass
    /// it back and forth until one is gone. So a member known to be leaving never gets it, and no
    /// member gets it twice, because we may not know that it is leaving. A failed hand-over is
    /// retried.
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

    /// Advances the leave.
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
        if state.joined_in.is_none() || state.now >= since.after(state.times().shutdown_timeout()) {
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

    /// Hands the singleton over; `false` if there is no successor.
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
        let bound = since.after(state.times().shutdown_timeout());
        Some(if state.now < drained { drained } else { bound })
    }
}
