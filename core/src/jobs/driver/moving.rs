//! A driver's part of a move off a drained server (rule E20): it starts no more jobs, and ends its
//! attempt when the running ones have ended, or at the deadline.

use super::attempt::Attempt;
use super::ending::Reason;
use super::env::Env;
use crate::planted::planted;
use crate::records::context::ContextRecord;
use crate::records::drain::MOVE_ERROR_CLASS;
use crate::records::job::JobError;

/// Whether new jobs are left to the next attempt. An ad-hoc context runs its one job where it is.
pub(super) fn holds_jobs(env: &Env) -> bool {
    let context = env.context().filter(|context| !context.adhoc);
    let request = context.and_then(ContextRecord::current_move);
    request.is_some_and(|request| request.deadline.is_some())
}

impl Attempt {
    /// The deadline has no timer: it is noticed with the next heartbeat.
    pub(super) fn move_if_due(&mut self, env: &mut Env) {
        let Some(request) = env.context().and_then(ContextRecord::current_move) else {
            return;
        };
        let is_idle = self.jobs.slots_in_use() == 0 && !self.has_clients;
        planted!(MovesWhileBusy => let is_idle = true);
        let is_late = request
            .deadline
            .is_some_and(|deadline| env.stamp() >= deadline);
        if self.reason.is_none() && (is_late || (is_idle && holds_jobs(env))) {
            self.status.moving = Some(request.attempt);
            let message = format!(
                "Context was moved, because server {} was drained",
                request.from
            );
            self.stop(
                Reason::Terminated(JobError::new(MOVE_ERROR_CLASS, message)),
                env,
            );
        }
    }
}
