//! The owners of the files that were uploaded for applications.
//!
//! Such a file is an object under its hash, which the sweep deletes after a day. Each user has one
//! record with the files of that time. It keeps no object alive.

use super::Rest;
use super::kind::RecordKind;
use super::layout::Layout;
use super::orphans::UNNAMED_AFTER;
use crate::store::key::{Key, escape};
use crate::time::Stamp;
use serde::{Deserialize, Serialize};

/// At most this many files of one user are remembered, so that the record fits a transaction.
pub const UPLOADS_MAX: usize = 1_000;

/// The files that one user has uploaded lately.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct UploadsRecord {
    /// Their owner.
    pub user: String,
    /// Newest first. Some may have expired: see [`Self::current`].
    pub files: Vec<UploadedFile>,
    /// What a newer release added.
    #[serde(flatten)]
    pub rest: Rest,
}

/// One uploaded file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct UploadedFile {
    /// The SHA-256 of its content.
    pub hash: String,
    /// Its size.
    pub bytes: u64,
    /// When it was last uploaded.
    pub uploaded: Stamp,
    /// What a newer release added.
    #[serde(flatten)]
    pub rest: Rest,
}

impl UploadsRecord {
    /// The files that the sweep cannot have deleted yet.
    pub fn current(&self, now: Stamp) -> impl Iterator<Item = &UploadedFile> {
        let age = move |file: &UploadedFile| u128::from(now.0.saturating_sub(file.uploaded.0));
        self.files
            .iter()
            .filter(move |file| age(file) < UNNAMED_AFTER.as_millis())
    }

    /// Adds a file or renews it, and forgets those that have expired.
    pub(crate) fn add(&mut self, hash: &str, bytes: u64, now: Stamp) {
        let file = UploadedFile {
            hash: hash.to_owned(),
            bytes,
            uploaded: now,
            rest: Rest::new(),
        };
        let others = self.current(now).filter(|other| other.hash != hash);
        let all = std::iter::once(file).chain(others.cloned());
        self.files = all.take(UPLOADS_MAX).collect();
    }
}

impl Layout {
    /// The [`UploadsRecord`] of a user.
    #[doc(hidden)]
    #[must_use]
    pub fn uploads_of(&self, user: &str) -> Key {
        self.uploads().child(&escape(user))
    }

    /// The folder of these records.
    pub(crate) fn uploads(&self) -> Key {
        self.key_of(RecordKind::Uploads)
    }
}
