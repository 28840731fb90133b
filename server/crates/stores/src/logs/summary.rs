//! The stored summary of what a job ran in Spark. `doyen.host.Summaries` creates it and limits its
//! size.

use doyen_core::records::context::IntentNumber;
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct SummaryRecord {
    pub attempt: IntentNumber,
    pub summary: Summary,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Summary {
    /// Spark's application id; on YARN in cluster mode, with a slash and its attempt.
    pub application: String,
    pub spark_jobs: Latest,
    /// SQL executions.
    pub queries: Latest,
    /// Each attempt of a stage counts.
    pub stage_count: u64,
    /// From the first stage's start to the last one's end.
    pub millis: u64,
    pub total: Work,
    /// Those that matter most, in the order of their start.
    pub stages: Vec<Stage>,
}

/// How many there were, and the ids of the last few.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Latest {
    pub count: u64,
    pub ids: Vec<u64>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Stage {
    pub id: u64,
    #[serde(default, skip_serializing_if = "is_zero")]
    pub attempt: u64,
    pub name: String,
    /// The beginning of its Spark job's description, or of its statement in a query.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub description: Option<String>,
    pub state: StageState,
    /// Milliseconds after the first stage's start.
    pub start: u64,
    pub millis: u64,
    /// The number of its tasks.
    pub planned: u64,
    /// The run time of its successful tasks, in milliseconds.
    pub median: u64,
    /// Of all its tasks, also those that failed or still run.
    pub slowest: u64,
    pub work: Work,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum StageState {
    Running,
    Done,
    Failed,
    Cancelled,
}

/// Sums over tasks; sizes are in bytes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Work {
    /// Those that succeeded.
    pub tasks: u64,
    #[serde(skip_serializing_if = "is_zero")]
    pub failed: u64,
    #[serde(skip_serializing_if = "is_zero")]
    pub input: u64,
    #[serde(skip_serializing_if = "is_zero")]
    pub shuffle_read: u64,
    #[serde(skip_serializing_if = "is_zero")]
    pub shuffle_write: u64,
    /// To disk.
    #[serde(skip_serializing_if = "is_zero")]
    pub spill: u64,
}

const fn is_zero(number: &u64) -> bool {
    *number == 0
}
