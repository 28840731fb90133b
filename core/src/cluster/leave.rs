//! A graceful leave: stop being ready, drain, hand the singleton over, exit (rules S3, R1).
//!
//! | [`Leave`] | on | next |
//! |---|---|---|
//! | `Staying` | the command to leave | `Draining`; our status becomes `Leaving` |
//! | `Draining` | [drained](is_drained), and a hand-over is under way | `HandingOver` |
//! | `Draining`, `HandingOver` | drained, and no hand-over is left to do | `Exiting`, as our status |
//! | `HandingOver` | the last server, drained early, gets work or a joiner | `Draining` |
//! | `Exiting` | the singleton comes to this server | `Exiting`; it is handed over again |
//! | any but `Staying` | a roster without this server is read | the node stops |
//! | any but `Staying` | `shutdown-timeout` (10 s) is over, or we never joined | the node stops |
//!
//! The hand-over is in `singleton::hand_over`. An `Exiting` member is removed from the roster by the
//! leader or by itself, in `downing::roster`.

use crate::cluster::membership::Membership;
use crate::cluster::reachability::connectivity::Peers;
use crate::cluster::singleton::{HandOver, Singleton};
use crate::cluster::state::State;
use crate::gossip::Status;
use crate::identity::Identity;
use crate::planted::planted;
use crate::time::Time;

/// Each state but the first has the time at which the leave began.
#[derive(Clone, Copy, Debug, Default)]
pub(super) enum Leave {
    #[default]
    Staying,
    Draining(Time),
    HandingOver(Time),
    Exiting(Time),
}

/// What the node must do after one step of leaving.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[must_use]
pub(super) enum LeaveStep {
    Continue,
    /// Set our status to `Exiting`, and spread it.
    Exit,
    /// Stop, whether or not we are still in the roster.
    Stop,
}

impl Leave {
    pub(super) fn begin(&mut self, state: &mut State, membership: &mut Membership) {
        if matches!(self, Self::Staying) {
            *self = Self::Draining(state.now);
            state.leaving = true;
            membership.set_leaving(&state.me);
        }
    }

    /// `is_idle` says that the service has nothing to drain.
    pub(super) fn step(
        &mut self,
        state: &mut State,
        peers: Peers<'_>,
        singleton: &mut Singleton,
        is_idle: bool,
    ) -> LeaveStep {
        let Some(began) = self.began() else {
            return LeaveStep::Continue;
        };
        if state.joined_in.is_none() || state.now >= began.after(state.times().shutdown_timeout()) {
            return LeaveStep::Stop;
        }
        let next = if is_drained(state, peers.membership, began, is_idle) {
            match singleton.hand_over(state, peers) {
                HandOver::UnderWay => Self::HandingOver(began),
                HandOver::Done => Self::Exiting(began),
            }
        } else {
            Self::Draining(began)
        };
        planted!(ExitsUntold => return LeaveStep::Continue);
        if matches!(self, Self::Exiting(_)) {
            // A member's status never goes back.
            return LeaveStep::Continue;
        }
        *self = next;
        match next {
            Self::Exiting(_) => LeaveStep::Exit,
            Self::Staying | Self::Draining(_) | Self::HandingOver(_) => LeaveStep::Continue,
        }
    }

    pub(super) fn deadline(self, state: &State) -> Option<Time> {
        let began = self.began()?;
        let drained = began.after(state.times().drain_delay);
        let timeout = began.after(state.times().shutdown_timeout());
        Some(if state.now < drained {
            drained
        } else {
            timeout
        })
    }

    const fn began(self) -> Option<Time> {
        match self {
            Self::Staying => None,
            Self::Draining(began) | Self::HandingOver(began) | Self::Exiting(began) => Some(began),
        }
    }
}

/// Whether `drain-delay` (2 s) is over. The last server need not wait for it if its service is idle.
fn is_drained(state: &State, membership: &Membership, began: Time, is_idle: bool) -> bool {
    planted!(LeavesUndrained => return true);
    // The commit that admits a joiner may have succeeded before our roster shows it.
    let stays = |member: &Identity| {
        *member != state.me && membership.status(member) < Some(Status::Leaving)
    };
    let is_alone = state.members().len() <= 1 && !membership.members().keys().any(stays);
    state.now >= began.after(state.times().drain_delay) || (is_alone && is_idle)
}
