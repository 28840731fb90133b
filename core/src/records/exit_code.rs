//! The exit code of an application.
//!
//! Releases up to 0.3.0 write it only into the message of the job's error, and read it from there.
//! So the message keeps its form.

use super::job::{JobError, JobRecord, JobState};

const ERROR_CLASS: &str = "doyen.ApplicationFailed";
const MESSAGE_PREFIX: &str = "the application ended with exit code ";

impl JobError {
    /// The error of an application that has ended with this code.
    #[doc(hidden)]
    #[must_use]
    pub fn of_exit(code: i32, cause: Option<&str>, stack: String) -> Self {
        let cause = cause.map(|cause| format!(": {cause}")).unwrap_or_default();
        Self {
            stack,
            ..Self::new(ERROR_CLASS, format!("{MESSAGE_PREFIX}{code}{cause}"))
        }
    }
}

impl JobRecord {
    /// `None` unless the job is an application that has ended by itself.
    #[doc(hidden)]
    #[must_use]
    pub fn exit_code(&self) -> Option<i32> {
        if !self.kind().is_application() {
            return None;
        }
        if self.state == JobState::Finished {
            return Some(0);
        }
        Self::EXIT_CODE
            .get(self)
            .or_else(|| of_old_record(self.error.as_ref()?))
    }

    pub(crate) fn set_exit_code(&mut self, code: i32) {
        Self::EXIT_CODE.set(self, &code);
    }
}

fn of_old_record(error: &JobError) -> Option<i32> {
    if error.error_class != ERROR_CLASS {
        return None;
    }
    let rest = error.message.strip_prefix(MESSAGE_PREFIX)?;
    rest.split(':').next()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::identity::{ContextId, JobId};
    use crate::time::Stamp;

    fn failed(class: &str, error: JobError) -> JobRecord {
        JobRecord {
            state: JobState::Error,
            error: Some(error),
            ..JobRecord::new(JobId::new("j"), ContextId::new("c"), "n", class, Stamp(1))
        }
    }

    #[test]
    fn error_keeps_released_form() {
        let message = "the application ended with exit code 7: disk: full";
        let error = JobError::of_exit(7, Some("disk: full"), String::new());
        assert_eq!(error, JobError::new("doyen.ApplicationFailed", message));
    }

    #[test]
    fn field_wins_over_message() {
        let mut job = failed("main:a.py", JobError::of_exit(7, Some("x"), String::new()));
        assert_eq!(job.exit_code(), Some(7));
        job.set_exit_code(9);
        assert_eq!(job.exit_code(), Some(9));
    }

    #[test]
    fn similar_error_gives_no_code() {
        let exit = JobError::of_exit(7, None, String::new());
        let thrown = JobError::new("RuntimeError", exit.message.clone());
        assert_eq!(failed("main:a.py", thrown).exit_code(), None);
        assert_eq!(failed("a.Job", exit).exit_code(), None);
    }
}
