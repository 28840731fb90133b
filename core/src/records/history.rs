//! What records keep only for people to read: why a context was stopped, how its earlier attempts
//! ended, which context had its name before, when a job got its slot, and who killed it.
//!
//! No decision depends on any of it. Releases up to 0.3 keep these fields and write none of them.

use super::call::{CallRecord, Origin};
use super::context::ContextRecord;
use super::job::{JobRecord, JobState};
use super::livy::ObjectRecord;
use crate::identity::ContextId;
use crate::time::Stamp;
use serde::{Deserialize, Serialize};

/// How many attempts of a context or a job are kept.
const ATTEMPTS_MAX: usize = 10;
const CAUSE_BYTES_MAX: usize = 200;

/// Why a context was stopped. One that failed has an error instead.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum StopCause {
    /// A user deleted it.
    Deleted,
    /// A user deleted it without waiting for its driver.
    Forced,
    /// A user reset all contexts.
    Reset,
    /// The Livy session or batch that it was created for has ended.
    Livy,
    /// Its driver stopped it: it was ad hoc, or reached its idle timeout or its maximum age.
    Driver,
    /// A cause of a newer release.
    #[serde(other)]
    Other,
}

/// The stop of a context.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Stop {
    /// Why it was stopped.
    pub cause: StopCause,
    /// The user who requested the stop.
    pub user: Option<String>,
}

impl Stop {
    /// The route of a deletion that is part of a reset.
    pub const RESET_ROUTE: &str = Origin::Reset.route();
    pub(crate) const BY_DRIVER: Self = Self {
        cause: StopCause::Driver,
        user: None,
    };

    pub(crate) fn requested_by(call: &CallRecord) -> Self {
        let cause = match call.origin() {
            Some(Origin::ForcedDeletion) => StopCause::Forced,
            Some(Origin::Reset) => StopCause::Reset,
            Some(Origin::LivyStop) => StopCause::Livy,
            Some(Origin::Deletion | Origin::LivyBatch | Origin::LivySession) | None => {
                StopCause::Deleted
            }
        };
        let user = match cause {
            StopCause::Livy => CallRecord::STOPPED_BY.get(call),
            _ => Some(call.user.clone()),
        };
        Self { cause, user }
    }
}

/// An attempt of a context that was followed by a restart.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct PastAttempt {
    /// Its number, from 1.
    pub attempt: u32,
    /// When it ended.
    pub ended: Stamp,
    /// The beginning of its error's message.
    pub cause: String,
}

impl ContextRecord {
    /// Why it is being stopped, or was.
    #[must_use]
    pub fn stop(&self) -> Option<Stop> {
        Self::STOP.get(self)
    }

    /// Its last attempts that were followed by a restart, oldest first.
    #[must_use]
    pub fn past_attempts(&self) -> Vec<PastAttempt> {
        Self::PAST_ATTEMPTS.get(self).unwrap_or_default()
    }

    /// For an ended context: the previous context of the same name.
    #[must_use]
    pub fn previous(&self) -> Option<ContextId> {
        Self::PREVIOUS.get(self)
    }

    pub(crate) fn set_stop(&mut self, stop: &Stop) {
        Self::STOP.set(self, stop);
    }

    /// Notes the end of the current attempt.
    pub(crate) fn add_past_attempt(&mut self, ended: Stamp, cause: &str) {
        let cause = cause.get(..cause.floor_char_boundary(CAUSE_BYTES_MAX));
        let attempt = PastAttempt {
            attempt: self.attempt(),
            ended,
            cause: cause.unwrap_or_default().to_owned(),
        };
        let attempts = with_last(self.past_attempts(), attempt);
        Self::PAST_ATTEMPTS.set(self, &attempts);
    }

    pub(crate) fn clear_past_attempts(&mut self) {
        Self::PAST_ATTEMPTS.clear(self);
    }

    pub(crate) fn set_previous(&mut self, context: &ContextId) {
        Self::PREVIOUS.set(self, context);
    }
}

impl ObjectRecord {
    /// The user who stopped or deleted it.
    pub(crate) fn stopped_by(&self) -> Option<&str> {
        Self::STOPPED_BY.text(self)
    }

    pub(crate) fn set_stopped_by(&mut self, user: &str) {
        Self::STOPPED_BY.set(self, &user.to_owned());
    }
}

impl CallRecord {
    pub(crate) fn set_stopped_by(&mut self, user: &str) {
        Self::STOPPED_BY.set(self, &user.to_owned());
    }
}

impl JobRecord {
    /// The first user who asked for its kill, or else the one who stopped its context before it ended.
    /// `None` if it has finished all the same.
    #[must_use]
    pub fn killed_by(&self) -> Option<&str> {
        Self::KILLED_BY
            .text(self)
            .filter(|_| self.state != JobState::Finished)
    }

    /// Asks the driver to kill it. It must not have been asked before.
    pub(crate) fn request_kill(&mut self, user: Option<&str>) {
        self.kill = true;
        if let Some(user) = user {
            Self::KILLED_BY.set(self, &user.to_owned());
        }
    }

    /// Notes the user who has stopped the context in which this job has just failed, if any.
    pub(crate) fn note_stop(&mut self, context: &ContextRecord) {
        if self.state == JobState::Error
            && !self.kill
            && let Some(user) = context.stop().and_then(|stop| stop.user)
        {
            Self::KILLED_BY.set(self, &user);
        }
    }

    /// The number of each of its last attempts and the time at which it got a slot, oldest first.
    #[must_use]
    pub fn starts(&self) -> Vec<(u32, Stamp)> {
        Self::STARTS.get(self).unwrap_or_default()
    }

    pub(crate) fn set_start(&mut self, attempt: u32, at: Stamp) {
        let mut starts = self.starts();
        starts.retain(|(earlier, _)| *earlier < attempt);
        Self::STARTS.set(self, &with_last(starts, (attempt, at)));
    }
}

fn with_last<T>(mut attempts: Vec<T>, last: T) -> Vec<T> {
    attempts.push(last);
    attempts.split_off(attempts.len().saturating_sub(ATTEMPTS_MAX))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::identity::JobId;

    #[test]
    fn one_start_per_recent_attempt() {
        let mut job = JobRecord::new(JobId::new("j"), ContextId::new("c"), "n", "Main", Stamp(1));
        for attempt in 1..=12 {
            job.set_start(attempt, Stamp(1));
            job.set_start(attempt, Stamp(2));
        }
        let expected: Vec<_> = (3..=12).map(|attempt| (attempt, Stamp(2))).collect();
        assert_eq!(job.starts(), expected);
    }

    #[test]
    fn newer_cause_is_readable() {
        let stop: Stop = serde_json::from_str(r#"{"cause":"evicted"}"#).unwrap();
        assert_eq!((stop.cause, stop.user), (StopCause::Other, None));
    }
}
