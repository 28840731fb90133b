//! Checks a backup from its first byte to its last, and says what it holds.

use super::format::{Entry, Header, Reader, Trailer};
use super::progress::Progress;
use anyhow::Result;
use doyen_auth::tokens::timestamp;
use doyen_core::records::restore::{Contents, Survey};
use serde::Serialize;
use std::io::Read;
use time::OffsetDateTime;

/// What a backup holds. The names of the fields are those of `--json`.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct Summary {
    pub(crate) format: u32,
    pub(crate) release: String,
    pub(crate) created: String,
    pub(crate) cluster: String,
    pub(crate) store: String,
    pub(crate) checksum: String,
    pub(crate) records: u64,
    pub(crate) objects: u64,
    pub(crate) object_bytes: u64,
    pub(crate) has_tokens: bool,
    #[serde(flatten)]
    pub(crate) contents: Contents,
    /// What the site lacked, and what a restore by this release would leave out.
    pub(crate) problems: Vec<String>,
}

/// What is known of a backup while it is written or read.
pub(super) struct Tally {
    pub(super) header: Header,
    pub(super) survey: Survey,
    pub(super) progress: Progress,
    pub(super) has_tokens: bool,
}

/// A backup that is whole.
pub(crate) struct Verified {
    pub(crate) summary: Summary,
    pub(super) survey: Survey,
    pub(super) header: Header,
}

impl Tally {
    pub(super) fn new(header: Header, activity: &'static str) -> Self {
        Self {
            header,
            survey: Survey::default(),
            progress: Progress::new(activity),
            has_tokens: false,
        }
    }

    pub(super) fn finish(self, format: u32, checksum: String, trailer: Trailer) -> Verified {
        let unreadable = self.survey.unreadable().iter().map(|path| {
            format!("this release cannot read the record {path}, and would not restore it")
        });
        let nanoseconds = i128::from(self.header.created.0) * 1_000_000;
        let created = OffsetDateTime::from_unix_timestamp_nanos(nanoseconds);
        let summary = Summary {
            format,
            release: self.header.release.clone(),
            created: created.ok().and_then(timestamp).unwrap_or_default(),
            cluster: self.header.cluster.to_string(),
            store: self.header.store.clone(),
            checksum,
            records: self.progress.records,
            objects: self.progress.objects,
            object_bytes: self.progress.object_bytes,
            has_tokens: self.has_tokens,
            contents: self.survey.contents(),
            problems: trailer.problems.into_iter().chain(unreadable).collect(),
        };
        Verified {
            summary,
            survey: self.survey,
            header: self.header,
        }
    }
}

/// Reads a whole backup. An error follows the name of the file in a sentence.
pub(crate) fn verify(input: impl Read) -> Result<Verified> {
    let (mut reader, header) = Reader::open(input)?;
    let mut tally = Tally::new(header, "verifying");
    loop {
        match reader.next()? {
            Entry::Records(records) => {
                for record in &records {
                    tally.survey.see(record);
                    tally.progress.add_record();
                }
            }
            Entry::Object(_) => {
                while let Some(bytes) = reader.data()? {
                    tally.progress.add_bytes(bytes.len());
                }
                tally.progress.add_object();
            }
            Entry::Tokens(_) => tally.has_tokens = true,
            Entry::End(trailer) => {
                return Ok(tally.finish(reader.format, reader.checksum, trailer));
            }
        }
    }
}
