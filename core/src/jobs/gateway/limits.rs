//! Limits the requests that a gateway holds (rules C6, A8, A11). Beyond each limit there is a reserve
//! for users with few requests, so one user's requests never lock out another user or a kill.
//!
//! # Rules
//!
//! **C6** A gateway holds at most 1,000 requests and 1 MiB of context settings. Beyond that it
//! answers 503 at once and writes nothing. A creation whose client hung up counts against further
//! creations until it is settled or the gateway has expired it. The reserve is a quarter of each
//! limit. It serves kills, and users who hold at most a twentieth of the limit.

use super::{Gateway, HeldRequest, Next, Request};
use crate::jobs::purpose::NodeHandle;
use crate::output::Answer;
use crate::planted::planted;
use crate::records::call::CallOutcome;
use crate::records::job::JobRefusal;
use std::time::Duration;

/// The limit on the total context settings in held requests: the holder keeps the operations of all
/// gateways in memory.
const HELD_SETTINGS_MIB_MAX: usize = 1;
/// The reserve is the limit divided by this.
const RESERVE_DIVISOR: usize = 4;
/// A user may use the reserve while holding at most the limit divided by this.
const SHARE_DIVISOR: usize = 20;
/// A driver's acknowledgement of a job needs about as many store operations in sequence.
const PICKUP_ROUND_TRIPS: u32 = 4;
/// A seat lasts as long (A2).
const DECISION_ROUND_TRIPS: u32 = 8;

impl Gateway {
    /// Describes the limit that one more request would exceed, if any.
    pub(super) fn limit_against(
        &mut self,
        node: &NodeHandle<'_>,
        new: &HeldRequest,
    ) -> Option<String> {
        let max = node.limits().held_max;
        let limit = max;
        planted!(OneHeldTooMany => let limit = max.saturating_add(1));
        planted!(FullTooSoon => let limit = max.saturating_sub(1));
        let creates = new.settings_bytes > 0;
        // Abandoned creations count only against further creations.
        if !self.fits(new, limit, |held| usize::from(creates || !held.abandoned)) {
            return Some(format!("{max} requests held by this server"));
        }
        if let Some(name) = new.kind.shared_context() {
            let competes = |held: &&HeldRequest| {
                held.unacknowledged_since.is_some()
                    && held.kind.shared_context() == Some(name)
                    && held.kind.user() == new.kind.user()
            };
            let count = || self.held.values().filter(competes).count();
            let context = self.busy_contexts.entry(node.now(), name);
            context.note_store(node.now(), node.store_reachable_since());
            context.note_distance(round(node) > node.times().store_timeout());
            let waiting = self.held.values().filter(competes);
            let arrivals = waiting.filter_map(|held| held.unacknowledged_since);
            let slots = node.limits().jobs_per_context as usize;
            context.check_backlog(node.now(), round(node), slots, arrivals);
            let limit = context.refuse(node.now(), count)?;
            return Some(format!(
                "{limit} of your jobs wait for this context's driver"
            ));
        }
        if self.has_call_backlog(node, new) {
            return Some("too many of your context operations wait for a decision".to_owned());
        }
        let max = HELD_SETTINGS_MIB_MAX;
        (creates && !self.fits(new, max << 20, |held| held.settings_bytes))
            .then(|| format!("{max} MiB of contexts' settings in requests held by this server"))
    }

    /// Notes a heartbeat of the driver that owns this context.
    pub(crate) fn note_heartbeat(&mut self, node: &NodeHandle<'_>, context_name: &str) {
        let until = node.now().after(node.times().driver_heartbeat_interval());
        self.busy_contexts.driver_is_alive(context_name, until);
    }

    /// Notes that a driver has acknowledged or refused this request's job, once that is known.
    pub(super) fn note_pickup(
        &mut self,
        node: &NodeHandle<'_>,
        held: &mut HeldRequest,
        next: &Next,
    ) {
        let (Some(_), Request::Job(job)) = (held.unacknowledged_since, &held.kind) else {
            return;
        };
        let is_taken = job.is_acknowledged()
            || matches!(
                next,
                Next::Answer(Answer::JobAccepted(_) | Answer::JobDone(_))
            );
        let has_no_slot = matches!(
            next,
            Next::Answer(Answer::JobRefused(JobRefusal::NoSlots { .. }))
        );
        let Some(name) = job.shared_context().filter(|_| is_taken || has_no_slot) else {
            return;
        };
        held.unacknowledged_since = None;
        // The driver may have taken that job long ago, and be unreachable now.
        if job.is_repeat() && is_taken {
            return;
        }
        let slots = node.limits().jobs_per_context as usize;
        let context = self.busy_contexts.entry(node.now(), name);
        if has_no_slot {
            return context.mark_busy(node.now(), slots);
        }
        context.acknowledged(node.now(), round(node), slots, |time| {
            let others = self
                .held
                .values()
                .filter(|other| other.wrote && other.kind.shared_context() == Some(name));
            let arrivals = others.filter_map(|other| other.unacknowledged_since);
            arrivals.filter(|arrived| *arrived < time).count()
        });
    }

    /// Notes that the holder has decided this request's context operation, once that is known.
    pub(super) fn note_decision(
        &mut self,
        node: &NodeHandle<'_>,
        held: &mut HeldRequest,
        next: &Next,
    ) {
        if held.undecided_since.is_none() {
            return;
        }
        let is_settled = matches!(
            next,
            Next::Answer(Answer::Call(outcome)) if *outcome != CallOutcome::Expired
        );
        if !is_settled && held.kind.is_undecided() {
            return;
        }
        held.undecided_since = None;
        // The holder may have decided an earlier request's operation long ago, and be gone now.
        if held.wrote && !held.kind.is_repeat() {
            self.call_backlog.decided(node.now(), decision_time(node));
        }
    }

    fn has_call_backlog(&mut self, node: &NodeHandle<'_>, new: &HeldRequest) -> bool {
        let Some(user) = new.undecided_since.and(new.kind.user()) else {
            return false;
        };
        // An operation that waits for its quota has not reached the holder.
        let written = self.held.values().filter(|held| held.wrote);
        let own = written.filter(|held| held.kind.user() == Some(user));
        let undecided = own.filter_map(|held| held.undecided_since);
        let wait = decision_time(node);
        self.call_backlog.refuses(node.now(), wait, user, undecided)
    }

    fn fits(&self, new: &HeldRequest, limit: usize, size: impl Fn(&HeldRequest) -> usize) -> bool {
        let all = self.held.values().chain([new]);
        let total: usize = all.clone().map(&size).sum();
        let own = all.filter(|held| held.kind.user() == new.kind.user());
        total <= limit
            || (total - limit <= limit / RESERVE_DIVISOR
                && own.map(&size).sum::<usize>() <= limit / SHARE_DIVISOR)
    }
}

/// The time over which a driver's backlog is judged. Jobs on their way through a distant store are
/// no backlog.
fn round(node: &NodeHandle<'_>) -> Duration {
    let pickup = node.store_distance() * PICKUP_ROUND_TRIPS;
    pickup.max(node.times().store_timeout())
}

/// The time within which a holder that keeps up decides a context operation.
fn decision_time(node: &NodeHandle<'_>) -> Duration {
    let travel = node.store_round_trip() * DECISION_ROUND_TRIPS;
    travel.max(node.times().store_timeout())
}

impl Request {
    /// Whether it has a context operation that the holder has not been seen to accept.
    pub(super) fn is_undecided(&self) -> bool {
        match self {
            Self::Call(call) => !call.is_accepted(),
            Self::Job(job) => job.has_undecided_creation(),
            Self::Kill(_) => false,
        }
    }

    /// Whether it follows an earlier request with its idempotency key.
    fn is_repeat(&self) -> bool {
        match self {
            Self::Call(call) => !call.is_own(),
            Self::Job(job) => job.is_repeat(),
            Self::Kill(_) => false,
        }
    }

    pub(super) fn shared_context(&self) -> Option<&str> {
        match self {
            Self::Job(job) => job.shared_context(),
            Self::Call(_) | Self::Kill(_) => None,
        }
    }

    /// The request's user. All kills together count as one separate user.
    fn user(&self) -> Option<&str> {
        match self {
            Self::Call(call) => Some(call.user()),
            Self::Job(job) => Some(job.user()),
            Self::Kill(_) => None,
        }
    }
}
