//! Whether and when a context starts again after its attempt has ended (rule E12).
//!
//! | the context's record | the holder |
//! |---|---|
//! | `RUNNING` or `RESTARTING`; the attempt ends | clears the owner; `RESTARTING`, or `ERROR` at the limit |
//! | `RESTARTING`, no intent | awaits the back-off and a lost driver's kill; records a launch |
//! | `RESTARTING`, a launch | as for a new context; `RUNNING` once the driver is ready |
//!
//! # Rules
//!
//! **E12** When an attempt of a `RUNNING` or `RESTARTING` context fails and its policy has restarts
//! left, the transaction that clears the owner sets `RESTARTING` and counts the restart. The holder
//! requests the kill of a driver that it declared lost, waits out the back-off on its own clock,
//! and records a launch under a new intent. A new holder starts that wait again. A driver whose end
//! the policy does not cover says so in its status. The driver of a restart applies
//! `context-init-timeout` itself.

use super::Supervisor;
use super::contexts::ContextRecords;
use super::drains::conclude_move;
use super::progress::LostDriver;
use crate::identity::ContextId;
use crate::jobs::purpose::NodeHandle;
use crate::planted::planted;
use crate::records::context::{ContextRecord, ContextState, IntentNumber};
use crate::records::history::Stop;
use crate::records::job::JobError;
use crate::records::restart::{Lease, RestartPolicy, Restarts};
use crate::time::Stamp;
use std::time::Duration;

/// How much of the reason for a restart a context's record keeps.
const CAUSE_BYTES_MAX: usize = 1_024;

/// A restart waits for the proof of death, so a driver with a lease is checked this often.
const LEASED_VERIFY_INTERVAL: Duration = Duration::from_secs(1);

/// How long a restart waits for a reachable server to kill a driver that was declared lost.
const KILL_TIMEOUT: Duration = Duration::from_secs(15);

/// The decision after an attempt has ended.
#[derive(Debug, PartialEq, Eq)]
enum RestartDecision {
    Restart(Restarts),
    /// The policy's limit is reached, after this many consecutive restarts.
    GiveUp(u32),
}

/// Records in `context` what follows an attempt that ends in `state`: a restart, or the context's
/// end. Returns the reason for the log.
pub(super) fn conclude_attempt(
    context: &mut ContextRecord,
    records: &ContextRecords,
    state: ContextState,
    error: Option<JobError>,
    now: Stamp,
) -> String {
    let why = error
        .as_ref()
        .map_or_else(|| state.name().to_owned(), |error| error.message.clone());
    context.intent = None;
    if state == ContextState::Finished && context.state != ContextState::Stopping {
        context.set_stop(&Stop::BY_DRIVER);
    }
    let Some(policy) = applicable_policy(records, state) else {
        context.ending = Some(state);
        context.error = error.or(context.error.take());
        return why;
    };
    let past = context.restarts();
    let (next, why) = match conclude_move(context, records, error.as_ref(), now) {
        Some(cause) => (after_move(&policy, past, &cause, now), cause),
        None => (decide_restart(&policy, &past, &why, now), why),
    };
    match next {
        RestartDecision::Restart(mut restarts) => {
            restarts.application_id = context.application_id.take().or(restarts.application_id);
            context.state = ContextState::Restarting;
            context.add_past_attempt(now, &why);
            context.set_restarts(&restarts);
            context.given_up.clone_from(&records.owner.value.given_up);
            context.url = None;
            let attempt = context.attempt();
            let delay = backoff(context);
            format!("{why}; attempt {attempt} starts in {delay:?}")
        }
        RestartDecision::GiveUp(restarts) => {
            let message = format!(
                "Context failed after {restarts} consecutive restarts \
                 (doyen.restart.max-restarts): {why}"
            );
            context.ending = Some(ContextState::Error);
            context.error = Some(JobError {
                message: message.clone(),
                ..error.unwrap_or_default()
            });
            message
        }
    }
}

/// The restart policy, if it covers this end. A failed first start is reported to its client
/// instead.
fn applicable_policy(records: &ContextRecords, end: ContextState) -> Option<RestartPolicy> {
    let context = &records.context.value;
    let has_run = matches!(
        context.state,
        ContextState::Running | ContextState::Restarting
    );
    let declined = records.lease().is_some_and(|lease| lease.declines_restart);
    if !has_run || declined || end == ContextState::Finished {
        return None;
    }
    context.restart_policy()
}

fn decide_restart(
    policy: &RestartPolicy,
    past: &Restarts,
    why: &str,
    now: Stamp,
) -> RestartDecision {
    let consecutive = policy.counted(past, now);
    let is_spent = policy.is_spent(consecutive);
    planted!(RestartsForEver => let is_spent = false);
    if is_spent {
        return RestartDecision::GiveUp(consecutive);
    }
    let cause = why.get(..why.floor_char_boundary(CAUSE_BYTES_MAX));
    RestartDecision::Restart(Restarts {
        total: past.total.saturating_add(1),
        consecutive: consecutive.saturating_add(1),
        cause: cause.unwrap_or_default().to_owned(),
        ready: None,
        application_id: past.application_id.clone(),
    })
}

/// E20: a move is no failure, so it does not count against the policy's limit.
fn after_move(policy: &RestartPolicy, past: Restarts, cause: &str, now: Stamp) -> RestartDecision {
    planted!(MoveIsCounted => return decide_restart(policy, &past, cause, now));
    let cause = cause.get(..cause.floor_char_boundary(CAUSE_BYTES_MAX));
    RestartDecision::Restart(Restarts {
        total: past.total.saturating_add(1),
        consecutive: policy.counted(&past, now),
        cause: cause.unwrap_or_default().to_owned(),
        ready: None,
        ..past
    })
}

/// The delay before the launch of a restarting context.
fn backoff(context: &ContextRecord) -> Duration {
    let nth = match context.last_move().filter(|_| context.has_just_moved()) {
        Some(request) => request.retries.saturating_add(1),
        None => context.restarts().consecutive,
    };
    context
        .restart_policy()
        .map_or(Duration::ZERO, |policy| policy.backoff(nth))
}

/// Notes that the driver of a restarting context is ready.
pub(super) fn note_ready(context: &mut ContextRecord, now: Stamp) {
    if context.state == ContextState::Restarting {
        let mut restarts = context.restarts();
        restarts.ready = Some(now);
        context.set_restarts(&restarts);
    }
}

impl Supervisor {
    /// How often a driver without a connection is checked.
    pub(super) fn verify_interval(&self, id: &ContextId) -> Duration {
        let lease = self
            .view
            .statuses
            .get(id)
            .and_then(|status| status.value.lease());
        lease.map_or(super::VERIFY_EVERY, |_| LEASED_VERIFY_INTERVAL)
    }

    /// Names the lease in the error of a driver that was found dead at its expiry: such a driver
    /// cannot store why it exits (E7). The store's timestamps affect only the message.
    pub(super) fn explain_death(
        &mut self,
        node: &NodeHandle<'_>,
        records: &ContextRecords,
        mut error: JobError,
    ) -> JobError {
        let progress = self.progress(&records.context.value.id);
        let proven = *progress
            .attempt
            .dead_since
            .get_or_insert_with(|| node.store_time());
        let Some(lease) = records.lease().map(|lease| lease.duration()) else {
            return error;
        };
        // If the response to the last renewal was lost, the driver counts from the one before.
        let unconfirmed =
            Lease::renewal_interval(lease).saturating_add(node.times().store_timeout());
        if proven.after(unconfirmed) >= records.status.modified.after(lease) {
            error.message = format!(
                "Context's driver did not renew its lease of {} s and was found dead: it could not \
                 reach the store, or its host was down",
                lease.as_secs()
            );
        }
        error
    }

    /// Launches the next attempt once the back-off is over, and after a repair the old lease (F11). A
    /// new holder restarts that wait.
    pub(super) fn relaunch(
        &mut self,
        node: &mut NodeHandle<'_>,
        id: &ContextId,
        records: &ContextRecords,
    ) {
        let context = &records.context.value;
        let mut delay = backoff(context);
        if self.awaits_kill(node, records) {
            delay = delay.max(KILL_TIMEOUT);
        }
        let is_first_launch = records.owner.value.intent == IntentNumber(0);
        let inherited = records.status.value.inherited_lease();
        planted!(OldLeaseIgnored => let inherited = None);
        if let Some(lease) = inherited.filter(|_| is_first_launch) {
            delay = delay.max(lease.duration().saturating_add(Lease::MARGIN));
        }
        let due = self.progress(id).attempt.since.after(delay);
        if node.now() < due {
            self.wake(due);
        } else if self.awaits_disk(node, context) {
            self.wake(node.now().after(super::VERIFY_EVERY));
        } else if !self.drains.forbids_launch(&context.settings) {
            self.supersede(node, id, records, None);
        }
    }

    /// E8: whether the last attempt was declared lost, and its server can still report the kill.
    fn awaits_kill(&mut self, node: &NodeHandle<'_>, records: &ContextRecords) -> bool {
        let context = &records.context.value;
        let owner = &records.owner.value;
        let (Some(lost), Some(server)) = (&owner.given_up, context.server()) else {
            return false;
        };
        // The owner record keeps a lost driver through later attempts.
        let is_last = owner.intent.0 <= lost.intent.0.saturating_add(1);
        let is_reachable = node
            .members()
            .iter()
            .any(|member| node.is_alive(member) && member.address.to_string() == server);
        is_last
            && is_reachable
            && self.progress(&context.id).lost_driver != LostDriver::Dead(lost.owner.driver)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::records::restart::RestartWhen;

    #[test]
    fn only_consecutive_restarts_count() {
        let policy = RestartPolicy {
            max_restarts: Some(2),
            reset_after_ms: 1_000,
            ..RestartPolicy::new(RestartWhen::OnFailure)
        };
        let after = |consecutive, ready: Option<u64>| {
            let past = Restarts {
                total: 7,
                consecutive,
                ready: ready.map(Stamp),
                ..Restarts::default()
            };
            match decide_restart(&policy, &past, "died", Stamp(5_000)) {
                RestartDecision::Restart(next) => Ok((next.total, next.consecutive)),
                RestartDecision::GiveUp(restarts) => Err(restarts),
            }
        };
        assert_eq!(after(1, None), Ok((8, 2)));
        assert_eq!(after(2, None), Err(2));
        assert_eq!(after(2, Some(4_001)), Err(2));
        assert_eq!(after(2, Some(4_000)), Ok((8, 1)));
    }
}
