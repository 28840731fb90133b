//! Livy's numbered objects: batches, sessions and statements (rules L).
//!
//! Releases before these records ignore them. The contexts and jobs that they name are ordinary ones.

use crate::identity::{CallId, ContextId, Incarnation, JobId};
use crate::records::Rest;
use crate::records::job::{ClassPathEntry, Payload};
use crate::records::kind::RecordKind;
use crate::records::layout::Layout;
use crate::store::key::{Key, escape};
use crate::time::Stamp;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::fmt;

/// The highest id: Livy's clients read ids as signed 32-bit numbers.
pub const NUMBER_MAX: u32 = i32::MAX.unsigned_abs();

/// The error class of a statement's job whose session has lost its variables. That ends the session.
pub const SESSION_LOST: &str = "doyen.SessionLost";

/// Batches and sessions have separate numbers and names.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Kind {
    /// One job in an ad-hoc context.
    Batch,
    /// Statements in a context.
    Session,
}

impl Kind {
    /// Both kinds.
    pub const ALL: [Self; 2] = [Self::Batch, Self::Session];

    /// The word in keys and messages.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Batch => "batch",
            Self::Session => "session",
        }
    }

    /// The object of this kind with this number.
    #[must_use]
    pub const fn id(self, number: u32) -> ObjectId {
        ObjectId { kind: self, number }
    }
}

/// A batch or a session.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ObjectId {
    /// Which of the two.
    pub kind: Kind,
    /// Livy's id.
    pub number: u32,
}

impl fmt::Display for ObjectId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.kind.name(), self.number)
    }
}

/// The numbers and totals of one kind. It is never deleted, so its version guards a creation (L1).
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct CounterRecord {
    /// The number of the next object.
    pub next: u32,
    /// How many objects exist.
    pub objects: usize,
    /// The sum of their [`ObjectRecord::starting_bytes`].
    pub starting_bytes: usize,
    /// What a newer release added.
    #[serde(flatten)]
    pub rest: Rest,
}

/// The object that has a name.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct NumberRecord {
    /// Its number.
    pub number: u32,
}

/// A job before it is submitted. It is also the record of a statement, which never changes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlannedJob {
    /// The fresh id that it will have.
    pub id: JobId,
    /// As in the job's record.
    pub main_class: String,
    /// As in the job's record.
    pub class_path: Vec<ClassPathEntry>,
    /// As in the job's record.
    pub config: Payload,
}

/// After how many milliseconds a session expires (L7).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Timeouts {
    /// Without a request that names it.
    pub heartbeat_ms: Option<u64>,
    /// Without a statement that runs or waits.
    pub idle_ms: Option<u64>,
    /// From its creation.
    pub ttl_ms: Option<u64>,
}

/// The numbers of a session's statements: `first <= submitted <= next`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Statements {
    /// The oldest one that is kept.
    pub first: u32,
    /// One more than the last one whose job was submitted.
    pub submitted: u32,
    /// The number of the next one.
    pub next: u32,
    /// Those that were cancelled before their jobs were submitted.
    pub cancelled: BTreeSet<u32>,
}

impl Statements {
    /// The one whose job is submitted next.
    #[must_use]
    pub fn upcoming(&self) -> Option<u32> {
        (self.submitted..self.next).find(|number| !self.cancelled.contains(number))
    }
}

/// How an object ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Outcome {
    /// A batch's job has finished.
    Success,
    /// A batch's job has failed, or a session has lost its driver.
    Failure,
    /// Its context did not start.
    StartFailure,
    /// A batch's job was killed as a job.
    Killed,
    /// A client has stopped or deleted it.
    Stopped,
    /// A session has reached one of its timeouts.
    Expired,
}

/// The end of an object. It never changes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct End {
    /// How it ended.
    pub outcome: Outcome,
    /// Why, for its user; empty after a success.
    pub cause: String,
}

impl End {
    const CAUSE_BYTES_MAX: usize = 2_000;

    pub(crate) fn new(outcome: Outcome, cause: impl Into<String>) -> Self {
        let mut cause = cause.into();
        cause.truncate(cause.floor_char_boundary(Self::CAUSE_BYTES_MAX));
        Self { outcome, cause }
    }
}

/// A batch or a session. Its version guards everything that is done for it (L2).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ObjectRecord {
    /// Its kind and number.
    pub id: ObjectId,
    /// The unique id of the request that created it.
    pub token: String,
    /// The name that its client gave.
    pub name: Option<String>,
    /// Whether the record of that name still points to it.
    pub holds_name: bool,
    /// The user who created it and owns its jobs.
    pub owner: String,
    /// The user that it runs as.
    pub proxy_user: Option<String>,
    /// Data that the service stores with it.
    pub details: serde_json::Value,
    /// When it was created.
    pub created: Stamp,
    /// Its context, which may not exist yet. Its own one has the id of the call that creates it.
    pub context: ContextId,
    /// That context's stored name.
    pub context_name: String,
    /// False for a session that is attached to a context.
    pub owns_context: bool,
    /// The size of its own context's settings until that context runs or is abandoned; then 0.
    pub starting_bytes: usize,
    /// How often a batch's context stopped because no server was there to submit the job.
    pub idle_contexts: u32,
    /// The driver that it was launched with. A session ends with that driver.
    pub driver: Option<Incarnation>,
    /// The job of a batch until it is submitted, or the closing job of an attached session.
    pub planned: Option<PlannedJob>,
    /// The job that was submitted last.
    pub job: Option<JobId>,
    /// Its statements, if it is a session.
    pub statements: Statements,
    /// Its timeouts, if it is a session.
    pub timeouts: Timeouts,
    /// The last heartbeat that was stored.
    pub heartbeat: Stamp,
    /// When it was launched, or last got a statement.
    pub active: Stamp,
    /// How it ended. Its context or job may still be stopping.
    pub end: Option<End>,
    /// The last call that was to stop its context.
    pub stop_call: Option<CallId>,
    /// The time since which none of its work is running.
    pub released: Option<Stamp>,
    /// Spark's application id, once it is released.
    pub application_id: Option<String>,
    /// It is removed as soon as it is released.
    pub deleted: bool,
    /// What a newer release added.
    #[serde(flatten, deserialize_with = "ObjectRecord::decode_rest")]
    pub rest: Rest,
}

impl Layout {
    /// The counter of a kind.
    #[must_use]
    pub fn livy_counter(&self, kind: Kind) -> Key {
        self.key_of(RecordKind::LivyCounter).child(kind.name())
    }

    /// The folder of all batches, or of all sessions. Their keys sort by number.
    #[must_use]
    pub fn livy_objects(&self, kind: Kind) -> Key {
        self.key_of(match kind {
            Kind::Batch => RecordKind::LivyBatch,
            Kind::Session => RecordKind::LivySession,
        })
    }

    /// A batch or a session.
    #[must_use]
    pub fn livy_object(&self, id: ObjectId) -> Key {
        self.livy_objects(id.kind).child(&padded(id.number))
    }

    /// The name of a batch or a session.
    #[must_use]
    pub fn livy_name(&self, kind: Kind, name: &str) -> Key {
        let folder = self.key_of(RecordKind::LivyName).child(kind.name());
        folder.child(&escape(name))
    }

    /// A statement of a session.
    #[must_use]
    pub fn livy_statement(&self, session: u32, number: u32) -> Key {
        let folder = self
            .key_of(RecordKind::LivyStatement)
            .child(&padded(session));
        folder.child(&padded(number))
    }
}

fn padded(number: u32) -> String {
    format!("{number:010}")
}
