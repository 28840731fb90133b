//! The stored form of a context's progress and named objects.

use doyen_core::identity::{ContextId, JobId};
use doyen_core::records::context::IntentNumber;
use doyen_core::records::layout::Layout;
use doyen_core::store::key::Key;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use utoipa::ToSchema;

pub fn progress_key(layout: &Layout, context: &ContextId) -> Key {
    layout.report(context.as_str(), "progress")
}

pub fn objects_key(layout: &Layout, context: &ContextId) -> Key {
    layout.report(context.as_str(), "objects")
}

/// The progress of a context's running jobs; absent while none has used Spark.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ProgressRecord {
    pub attempt: IntentNumber,
    pub jobs: BTreeMap<JobId, Progress>,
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
}
