//! Where drivers publish logs, progress and named objects, and what deletion needs to know of them.
//!
//! Reports are spread over 256 folders by the random end of their owner's id, which is that of a job
//! or context. Within a folder they sort by the owner's age.

use crate::identity::hour_of;
use crate::records::context::IntentNumber;
use crate::records::kind::RecordKind;
use crate::records::layout::Layout;
use crate::store::key::{Key, escape};
use serde::{Deserialize, Serialize};

const OBJECT_PREFIX: &str = "log-";

/// A part of a log that is an object of the binary store.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Segment {
    /// The launch of the driver that wrote it.
    pub attempt: IntentNumber,
    /// The offset of its first byte.
    pub start: u64,
    /// The offset after its last byte.
    pub end: u64,
}

/// The part of a log's record that names objects.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct LogSegments {
    pub(crate) segments: Vec<Segment>,
}

impl Segment {
    /// The bytes from `start` to `end`.
    #[must_use]
    pub const fn new(attempt: IntentNumber, start: u64, end: u64) -> Self {
        Self {
            attempt,
            start,
            end,
        }
    }

    /// The name determines the content, since objects are never replaced.
    #[must_use]
    pub fn object(&self, owner: &str) -> String {
        let attempt = self.attempt.0;
        let start = self.start;
        let end = self.end;
        format!("{OBJECT_PREFIX}{owner}_{attempt}_{start}_{end}")
    }

    /// The job or context of an object, if that is a segment.
    pub(crate) fn owner_of(object: &str) -> Option<&str> {
        let (owner, _) = object.strip_prefix(OBJECT_PREFIX)?.split_once('_')?;
        hour_of(owner).map(|_| owner)
    }
}

/// The job or context of the report under this key.
pub(crate) fn owner_of_report(key: &Key) -> &str {
    key.name().rsplit_once('-').map_or("", |(owner, _)| owner)
}

impl Layout {
    /// The report of this kind about a job or context.
    #[must_use]
    pub fn report(&self, owner: &str, kind: &str) -> Key {
        let owner = escape(owner);
        let shard = owner
            .get(owner.len().saturating_sub(2)..)
            .unwrap_or_default();
        self.report_folder(shard).child(&format!("{owner}-{kind}"))
    }

    /// The record of the log of a job or context.
    #[must_use]
    pub fn log(&self, owner: &str) -> Key {
        self.report(owner, "log")
    }

    /// The record of the summary of a job's stages.
    #[doc(hidden)]
    #[must_use]
    pub fn summary(&self, job: &str) -> Key {
        self.report(job, "summary")
    }

    /// One of the folders of reports.
    pub(crate) fn reports(&self, shard: u8) -> Key {
        self.report_folder(&format!("{shard:02x}"))
    }

    fn report_folder(&self, shard: &str) -> Key {
        self.key_of(RecordKind::Observe).child(shard)
    }
}
