//! Derives from a context's record why the context ended.

use super::settings::ContextSettings;
use crate::records::context::{ContextRecord, ContextState};
use crate::records::history::StopCause;
use std::time::Duration;

/// The cause of a context's end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EndCause {
    /// A user deleted it.
    Deleted,
    /// A user deleted it without waiting for its driver.
    Forced,
    /// A user reset all contexts.
    Reset,
    /// Its Livy session or batch has ended.
    Livy,
    /// It was ad hoc, and its job has ended or never came.
    AdHoc,
    /// It had no job for this long.
    IdleTimeout(Duration),
    /// It was idle and older than this maximum age.
    MaxAge(Duration),
    /// It was never ready. Its error says why.
    StartFailed,
    /// Its driver or engine died or was lost, or a job's error ended it. Its error says which.
    Failed,
    /// It was stopped under a release that records no cause, or one that this release does not
    /// know.
    Unknown,
}

impl EndCause {
    /// `None` if the context has not ended.
    #[must_use]
    pub fn of(context: &ContextRecord) -> Option<Self> {
        context.ended?;
        if context.state != ContextState::Finished {
            // A context that exhausts its restart policy also ends in `ERROR`.
            let policy = context.restart_policy();
            let gave_up =
                context.attempt() > 1 || policy.is_some_and(|p| p.max_restarts == Some(0));
            let never_ran = context.state == ContextState::Error && !gave_up;
            return Some(if never_ran {
                Self::StartFailed
            } else {
                Self::Failed
            });
        }
        Some(match context.stop().map(|stop| stop.cause) {
            Some(StopCause::Deleted) => Self::Deleted,
            Some(StopCause::Forced) => Self::Forced,
            Some(StopCause::Reset) => Self::Reset,
            Some(StopCause::Livy) => Self::Livy,
            Some(StopCause::Driver) | None if context.adhoc => Self::AdHoc,
            Some(StopCause::Driver) => reached_limit(context),
            Some(StopCause::Other) | None => Self::Unknown,
        })
    }
}

/// A driver does not report which limit it reached. Past its maximum age a context ends as soon as
/// it is idle, so that limit comes first (E11).
fn reached_limit(context: &ContextRecord) -> EndCause {
    let settings = ContextSettings::parse(&context.settings);
    let is_past = |age: Duration| context.ended >= Some(context.started.after(age));
    let idle = settings.duration("doyen.idle-timeout");
    match (settings.duration("doyen.max-age"), idle) {
        (Some(age), _) if idle.is_none() || is_past(age) => EndCause::MaxAge(age),
        (_, Some(idle)) => EndCause::IdleTimeout(idle),
        (_, None) => EndCause::Unknown,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    #[test]
    fn cause_follows_from_record() {
        let idle = Duration::from_secs(1);
        let age = Duration::from_secs(5);
        let both = r#"{"doyen":{"idle-timeout":"1s","max-age":"5s"}}"#;
        let by = |cause: &str| json!({ "cause": cause });
        let expired = |ended: u64| json!({"stop": by("driver"), "settings": both, "ended": ended});
        for (fields, expected) in [
            (json!({"state": "STOPPING", "ended": null}), None),
            (json!({}), Some(EndCause::Unknown)),
            (json!({"adhoc": true}), Some(EndCause::AdHoc)),
            (
                json!({"adhoc": true, "stop": by("reset")}),
                Some(EndCause::Reset),
            ),
            (expired(4_999), Some(EndCause::IdleTimeout(idle))),
            (expired(5_000), Some(EndCause::MaxAge(age))),
            (json!({"state": "KILLED"}), Some(EndCause::Failed)),
            (
                json!({"state": "ERROR", "stop": by("forced")}),
                Some(EndCause::StartFailed),
            ),
            (
                json!({"state": "ERROR", "restarts": {"total": 2}}),
                Some(EndCause::Failed),
            ),
        ] {
            let mut record = json!({
                "id": "c", "name": "etl", "settings": "{}", "adhoc": false, "user": "u",
                "state": "FINISHED", "started": 0, "ended": 9,
            });
            for (name, value) in fields.as_object().unwrap() {
                record[name] = Value::clone(value);
            }
            let record = serde_json::from_value(record).unwrap();
            assert_eq!(EndCause::of(&record), expected, "{fields}");
        }
    }
}
