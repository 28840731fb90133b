//! The stored form of a context's progress and named objects.

use doyen_core::identity::{ContextId, JobId};
use doyen_core::records::context::IntentNumber;
use doyen_core::records::layout::Layout;
use doyen_core::store::key::Key;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use utoipa::ToSchema;

pub(crate) fn progress_key(layout: &Layout, context: &ContextId) -> Key {
    layout.report(context.as_str(), "progress")
}

pub(crate) fn objects_key(layout: &Layout, context: &ContextId) -> Key {
    layout.report(context.as_str(), "objects")
}

/// The progress of a context's running jobs; absent while none has used Spark.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct ProgressRecord {
    pub(crate) attempt: IntentNumber,
    pub(crate) jobs: BTreeMap<JobId, Progress>,
}

/// What a job has submitted to Spark so far, without the stages that Spark skipped.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub(crate) struct Progress {
    pub(crate) stages: Counts,
    pub(crate) tasks: Counts,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub(crate) struct Counts {
    pub(crate) total: u64,
    active: u64,
    pub(crate) completed: u64,
    pub(crate) failed: u64,
}

/// The named objects of a context; absent while it has none.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct ObjectsRecord {
    pub(crate) attempt: IntentNumber,
    pub(crate) list: ObjectList,
    /// Names that clients asked to drop. The driver takes them off when it has.
    pub(crate) to_drop: BTreeSet<String>,
}

/// The first named objects by name, and how many there are.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub(crate) struct ObjectList {
    pub(crate) objects: Vec<NamedObject>,
    pub(crate) total: usize,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub(crate) struct NamedObject {
    pub(crate) name: String,
    #[serde(rename = "type")]
    pub(crate) kind: String,
}

/// What the JVM of a context says when it is asked.
#[derive(Clone, Debug, Default, Deserialize)]
pub(crate) struct Inspection {
    pub(crate) progress: BTreeMap<JobId, Progress>,
    pub(crate) named: ObjectList,
}
