//! The stored form of a context's progress, named objects and Spark Connect sessions.

use doyen_core::identity::{ContextId, JobId};
use doyen_core::records::context::IntentNumber;
use doyen_core::records::layout::Layout;
use doyen_core::store::key::Key;
use doyen_core::time::Stamp;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use utoipa::ToSchema;

pub fn progress_key(layout: &Layout, context: &ContextId) -> Key {
    layout.report(context.as_str(), "progress")
}

pub fn objects_key(layout: &Layout, context: &ContextId) -> Key {
    layout.report(context.as_str(), "objects")
}

/// The progress of a context's running jobs; absent while none has used Spark and no session is open.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ProgressRecord {
    pub attempt: IntentNumber,
    pub jobs: BTreeMap<JobId, Progress>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub sessions: Vec<ConnectSession>,
}

/// An open session of Spark Connect.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConnectSession {
    pub id: String,
    /// The login; without logins, the name that the client has given.
    pub user: String,
    pub started: Stamp,
    /// Those that run, and the last that have ended, newest first.
    pub queries: Vec<ConnectQuery>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConnectQuery {
    pub id: String,
    /// As that of a job.
    pub status: String,
    /// The beginning of its SQL, or the operators of its data frame.
    pub text: String,
    pub started: Stamp,
    pub ended: Option<Stamp>,
}

/// What a job has submitted to Spark so far, without the stages that Spark skipped.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Progress {
    pub stages: Counts,
    pub tasks: Counts,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Counts {
    pub total: u64,
    active: u64,
    pub completed: u64,
    pub failed: u64,
}

/// The named objects of a context; absent while it has none.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ObjectsRecord {
    pub attempt: IntentNumber,
    pub list: ObjectList,
    /// Names that clients asked to drop. The driver takes them off when it has.
    pub to_drop: BTreeSet<String>,
}

/// The first named objects by name, and how many there are.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ObjectList {
    pub objects: Vec<NamedObject>,
    pub total: usize,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct NamedObject {
    pub name: String,
    #[serde(rename = "type")]
    pub kind: String,
}

/// What the JVM of a context says when it is asked.
#[derive(Clone, Debug, Default, Deserialize)]
pub struct Inspection {
    pub progress: BTreeMap<JobId, Progress>,
    pub named: ObjectList,
    #[serde(default)]
    pub sessions: Vec<ConnectSession>,
}
