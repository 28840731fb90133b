//! The objects of the binary store that hold the rows of a query.
//!
//! The job's result names them all by two numbers, so it always fits into the job's record.

use crate::identity::JobId;
use crate::records::job::{JobRecord, Payload};
use crate::records::job_kind::JobKind;
use serde::{Deserialize, Serialize};

pub use super::job_kind::QUERY_CLASS;

/// The maximum number of pieces in one result.
pub const PIECES_MAX: u32 = 1 << 17;

/// Releases that know no queries leave objects of this name alone.
const OBJECT_PREFIX: &str = "rows-";

/// The pieces that one run of a query has stored, and their index.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct RowObjects {
    /// A random number. Objects are never replaced, so each run needs names of its own.
    pub run: u64,
    /// How many pieces there are.
    pub pieces: u32,
}

/// The part of a query's result that names objects.
#[derive(Deserialize)]
struct QueryResult {
    storage: Storage,
}

#[derive(Deserialize)]
struct Storage {
    objects: RowObjects,
}

impl RowObjects {
    /// The objects of this run.
    #[must_use]
    pub const fn new(run: u64, pieces: u32) -> Self {
        Self { run, pieces }
    }

    /// The objects that a query's result names.
    pub(crate) fn of_result(result: &str) -> Option<Self> {
        let result: QueryResult = serde_json::from_str(result).ok()?;
        Some(result.storage.objects)
    }

    /// The name of the index.
    #[must_use]
    pub fn index(self, job: &JobId) -> String {
        format!("{OBJECT_PREFIX}{job}_{}_index", self.run)
    }

    /// The name of a piece, counted from 0.
    #[must_use]
    pub fn piece(self, job: &JobId, number: u32) -> String {
        format!("{OBJECT_PREFIX}{job}_{}_{number}", self.run)
    }

    /// The names of index and pieces.
    pub fn names(self, job: &JobId) -> impl Iterator<Item = String> {
        let pieces = (0..self.pieces.min(PIECES_MAX)).map(move |number| self.piece(job, number));
        std::iter::once(self.index(job)).chain(pieces)
    }
}

/// The row objects that a job's record refers to. Their names contain the job's id, so a result
/// cannot refer to another job's objects.
pub fn row_objects(job: &JobRecord) -> impl Iterator<Item = String> {
    let result = match &job.result {
        Some(Payload::Inline(text)) if job.kind() == JobKind::Query => RowObjects::of_result(text),
        _ => None,
    };
    result
        .into_iter()
        .flat_map(|objects| objects.names(&job.id))
}

/// The job of an object, if that holds rows.
pub(super) fn job_of(object: &str) -> Option<&str> {
    Some(object.strip_prefix(OBJECT_PREFIX)?.split_once('_')?.0)
}
