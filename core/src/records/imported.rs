//! Jobs that `doyen import` copied from spark-jobserver.
//!
//! History is stored by the hour of an id (C1), but the ids of these jobs are random. So such a job
//! keeps its id in its record, and is stored under a name made from its start time. A pointer under
//! the id leads to the record, and is deleted with it.

use crate::identity::JobId;
use crate::records::Rest;
use crate::records::job::JobRecord;
use crate::records::kind::RecordKind;
use crate::records::layout::Layout;
use crate::store::key::{Key, escape};
use serde::{Deserialize, Serialize};

/// The pointer from an imported job's id to its record.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ImportedRecord {
    /// The key of the job's record.
    pub record: Key,
    /// What a newer release added.
    #[serde(flatten)]
    pub rest: Rest,
}

impl ImportedRecord {
    /// A pointer to this record.
    #[must_use]
    pub const fn new(record: Key) -> Self {
        let rest = Rest::new();
        Self { record, rest }
    }
}

/// How much of a job was imported.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Completeness {
    /// All of it.
    Whole,
    /// It had not ended, or its configuration or result could not be read. A later import may
    /// rewrite it.
    Partial,
}

impl JobRecord {
    /// `None` for a job that was submitted to Doyen.
    #[must_use]
    pub fn imported(&self) -> Option<Completeness> {
        Self::IMPORTED.text(self).map(|word| match word {
            "partial" => Completeness::Partial,
            _ => Completeness::Whole,
        })
    }

    /// Marks the job as imported.
    pub fn set_imported(&mut self, completeness: Completeness) {
        let word = match completeness {
            Completeness::Whole => "whole",
            Completeness::Partial => "partial",
        };
        Self::IMPORTED.set(self, &word.to_owned());
    }
}

impl Layout {
    /// The pointer to an imported job: in one of 256 folders, for a UUID.
    #[must_use]
    pub fn imported(&self, id: &JobId) -> Key {
        let shard: String = id.as_str().chars().chain(['-']).take(2).collect();
        let folder = self.key_of(RecordKind::Imported).child(&escape(&shard));
        folder.child(&escape(id.as_str()))
    }
}
