//! Jobs and binaries (rules J).

use crate::identity::{ContextId, JobId};
use crate::records::Rest;
use crate::time::Stamp;
use serde::{Deserialize, Serialize};

/// The maximum size of a configuration or result inside a record; a larger one is spilled to the
/// binary store.
pub const INLINE_BYTES_MAX: usize = 16 * 1024;

/// An error as responses show it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct JobError {
    /// What went wrong.
    pub message: String,
    /// The class of the exception.
    pub error_class: String,
    /// Its stack trace, or the last output of the process.
    #[serde(default)]
    pub stack: String,
}

impl JobError {
    /// The error of a killed job; `rung` is the step of the escalation that ended it.
    pub(crate) fn of_kill(id: &JobId, rung: &str) -> Self {
        Self {
            message: format!("Job {id} killed"),
            error_class: "spark.jobserver.JobManagerActor$JobKilledException".to_owned(),
            stack: format!("rung: {rung}"),
        }
    }

    /// An error with a class and no stack.
    #[must_use]
    pub fn new(error_class: impl Into<String>, message: impl Into<String>) -> Self {
        Self {
            message: message.into(),
            error_class: error_class.into(),
            stack: String::new(),
        }
    }
}

/// Text that is stored in the record if it is small, and in the binary store otherwise.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Payload {
    /// The text itself, at most [`INLINE_BYTES_MAX`] bytes.
    Inline(String),
    /// The name of an object of the binary store that holds the text.
    Object(String),
}

/// The type of a binary, and `Executable` for the engine `process`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum BinaryType {
    /// A jar.
    Jar,
    /// A Python egg.
    Egg,
    /// A Python wheel.
    Wheel,
    /// A class-path entry that was given as a URI.
    Uri,
    /// A program of its own.
    Executable,
}

/// One version of a binary.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BinaryVersion {
    /// The SHA-256 of its bytes, 64 hexadecimal digits: its name in the binary store.
    pub hash: String,
    /// Its type.
    pub binary_type: BinaryType,
    /// When it was uploaded.
    pub uploaded: Stamp,
    /// Its size in bytes.
    pub bytes: u64,
}

/// The versions of a binary, newest first.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BinaryRecord {
    /// Its name.
    pub name: String,
    /// Newest first, at most [`BINARY_VERSIONS_MAX`].
    pub versions: Vec<BinaryVersion>,
    /// What a newer release added.
    #[serde(flatten, deserialize_with = "BinaryRecord::decode_rest")]
    pub rest: Rest,
}

/// How many versions of one binary are remembered.
pub const BINARY_VERSIONS_MAX: usize = 50;

/// A class-path entry of a job, fixed when the job was submitted.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClassPathEntry {
    /// The binary's name, or the URI.
    pub name: String,
    /// Its type.
    pub binary_type: BinaryType,
    /// The object in the binary store; `None` for a URI.
    pub hash: Option<String>,
}

/// The state of a job.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "state", rename_all = "UPPERCASE")]
pub enum JobState {
    /// Written by a server; the driver has not admitted it. Visible by its id only (J3).
    Submitted,
    /// Refused before it ran; it appears in no list (J3).
    Refused {
        /// The reason, for the response to its client.
        refusal: JobRefusal,
    },
    /// Admitted to a slot; validation has passed.
    Running,
    /// It returned.
    Finished,
    /// It failed, or its attempt ended.
    Error,
    /// It was killed.
    Killed,
}

impl JobState {
    /// Whether this is a terminal state.
    #[must_use]
    pub const fn is_final(&self) -> bool {
        match self {
            Self::Submitted | Self::Running => false,
            Self::Refused { .. } | Self::Finished | Self::Error | Self::Killed => true,
        }
    }

    /// The name in responses and lists.
    #[must_use]
    pub const fn name(&self) -> &'static str {
        match self {
            Self::Submitted => "STARTED",
            Self::Refused { .. } | Self::Error => "ERROR",
            Self::Running => "RUNNING",
            Self::Finished => "FINISHED",
            Self::Killed => "KILLED",
        }
    }
}

/// Why a job was refused before it ran.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "reason", rename_all = "kebab-case")]
pub enum JobRefusal {
    /// All slots of the context are taken: 503.
    NoSlots {
        /// How many the context has.
        max: u32,
    },
    /// The job's own validation failed: 400.
    ValidationFailed {
        /// Its problems.
        error: JobError,
    },
    /// The class was not found: 404.
    ClassNotFound,
    /// The job could not be loaded: 400.
    LoadingFailed {
        /// The error, as responses show it.
        error: JobError,
    },
    /// The class is of the wrong kind for the context: 400.
    WrongType,
    /// The context is stopping: 409.
    ContextStopping,
    /// The context ended before the job was admitted: 404.
    ContextGone,
}

/// A job.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct JobRecord {
    /// Its id.
    pub id: JobId,
    /// The context that it runs in.
    pub context: ContextId,
    /// That context's name.
    pub context_name: String,
    /// The class to run, or the first argument of an executable.
    pub main_class: String,
    /// The class path, in order.
    pub class_path: Vec<ClassPathEntry>,
    /// The configuration that the client posted: JSON text.
    pub config: Payload,
    /// Whether the client waits for the result (its configuration is not shown then).
    pub sync: bool,
    /// The user who submitted it.
    pub user: String,
    /// Its state.
    pub state: JobState,
    /// Whether a kill was requested.
    pub kill: bool,
    /// When it was submitted.
    pub started: Stamp,
    /// When it reached a terminal state.
    pub ended: Option<Stamp>,
    /// It ended before it was reported as running, for example because its validation threw (J2). A
    /// record without this field, such as any of an older release, is of a job that ran.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub never_ran: bool,
    /// It was acknowledged while it waited for a slot, and cannot be refused after that (J2, J3).
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub queued: bool,
    /// It was written again because the outcome of the first write was unknown. That write may
    /// still arrive, so its `job-context` record stays after it ends, to keep the job from being
    /// created twice.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub rewritten: bool,
    /// Why it failed.
    pub error: Option<JobError>,
    /// What it returned: JSON text.
    pub result: Option<Payload>,
    /// The digest under which its idempotency key is stored, if it has one.
    pub key: Option<String>,
    /// What a newer release added.
    #[serde(flatten, deserialize_with = "JobRecord::decode_rest")]
    pub rest: Rest,
}

impl JobRecord {
    /// A job as it is submitted.
    #[must_use]
    pub fn new(
        id: JobId,
        context: ContextId,
        context_name: impl Into<String>,
        main_class: impl Into<String>,
        started: Stamp,
    ) -> Self {
        Self {
            id,
            context,
            context_name: context_name.into(),
            main_class: main_class.into(),
            class_path: Vec::new(),
            config: Payload::Inline("{}".into()),
            sync: false,
            user: String::new(),
            state: JobState::Submitted,
            kill: false,
            started,
            ended: None,
            never_ran: false,
            queued: false,
            rewritten: false,
            error: None,
            result: None,
            key: None,
            rest: Rest::new(),
        }
    }

    /// Whether it appears in lists (J3): it was acknowledged, or has ended.
    #[must_use]
    pub const fn is_listed(&self) -> bool {
        match self.state {
            JobState::Submitted => self.queued,
            JobState::Refused { .. } => false,
            JobState::Running | JobState::Finished | JobState::Error | JobState::Killed => true,
        }
    }

    /// This refusal as the job's error, for a client that got only the job's id (J3).
    #[must_use]
    pub fn refused(&self, refusal: &JobRefusal) -> JobError {
        let name = &self.context_name;
        let text = match refusal {
            JobRefusal::ValidationFailed { error } | JobRefusal::LoadingFailed { error } => {
                return error.clone();
            }
            JobRefusal::ContextGone => {
                format!("Unexpected termination of context {}", self.context)
            }
            JobRefusal::ContextStopping => format!("Context ({name}) for this job was terminated"),
            JobRefusal::ClassNotFound => format!("classPath {} not found", self.main_class),
            JobRefusal::WrongType => "Invalid job type for this context".to_owned(),
            JobRefusal::NoSlots { max } => {
                format!("Too many running jobs ({max}) for job context '{name}'")
            }
        };
        JobError::new("", text)
    }

    /// The approximate size of the client's input: configuration and class path.
    #[must_use]
    pub fn given_bytes(&self) -> usize {
        let config = match &self.config {
            Payload::Inline(text) => text.len(),
            Payload::Object(name) => name.len(),
        };
        let entries = self.class_path.iter().map(|entry| entry.name.len());
        entries.fold(config, usize::saturating_add)
    }

    /// The status in responses and lists.
    #[must_use]
    pub fn status(&self) -> &'static str {
        if self.queued && self.state == JobState::Submitted {
            "QUEUED"
        } else {
            self.state.name()
        }
    }
}

/// Points from a job's id to its context.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct JobContextRecord {
    /// The context.
    pub context: ContextId,
}

#[cfg(test)]
mod tests {
    use super::*;

    /// W7: an older release's record keeps its meaning, and is written back in a form it can read.
    #[test]
    fn older_record_counts_as_run() {
        let old = r#"{"id":"j","context":"c","context_name":"etl","main_class":"M","class_path":[],
            "config":{"inline":"{}"},"sync":false,"user":"u","state":{"state":"ERROR"},
            "kill":false,"started":1,"ended":2,"error":null,"result":null,"key":null,"new":7}"#;
        let mut job: JobRecord = serde_json::from_str(old).unwrap();
        assert!(!job.never_ran);
        let again = serde_json::to_value(&job).unwrap();
        let before: serde_json::Value = serde_json::from_str(old).unwrap();
        assert_eq!(
            again, before,
            "the field is left out, what is unknown is kept"
        );
        job.never_ran = true;
        let text = serde_json::to_string(&job).unwrap();
        assert_eq!(serde_json::from_str::<JobRecord>(&text).unwrap(), job);
    }
}
