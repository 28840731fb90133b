//! Tokens in the store (rules T). Releases up to 0.5 ignore these records, and keep them in a backup.

use super::Rest;
use super::kind::RecordKind;
use super::layout::Layout;
use crate::store::key::Key;
use crate::time::Stamp;
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// The digits of a token's id.
pub const ID_LENGTH: usize = 12;
/// How long a record is kept after its token was revoked or has expired.
const KEPT_AFTER_END: Duration = Duration::from_secs(30 * 24 * 3_600);

/// A token, without its secret. Only its revocation changes it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct TokenRecord {
    /// The hash of the secret, in lower-case hexadecimal digits.
    pub sha256: String,
    /// The user that it logs in.
    pub user: String,
    /// A name that only a newer release knows grants nothing.
    pub permissions: Vec<String>,
    /// For grants and quotas.
    pub roles: Vec<String>,
    /// When it was created, if that is known.
    pub created: Option<Stamp>,
    /// When it stops working.
    pub expires: Option<Stamp>,
    /// A note for lists.
    pub comment: Option<String>,
    /// When it was revoked.
    pub revoked: Option<Stamp>,
    /// A token file may still have it, and would admit it if this record were deleted.
    pub is_from_file: bool,
    /// What a newer release added.
    #[serde(flatten)]
    pub rest: Rest,
}

impl TokenRecord {
    /// Names the token in lists and in the audit log.
    #[must_use]
    pub fn id(&self) -> &str {
        self.sha256.get(..ID_LENGTH).unwrap_or_default()
    }

    /// Whether its time is over.
    #[must_use]
    pub fn is_expired(&self, now: Stamp) -> bool {
        self.expires.is_some_and(|at| at <= now)
    }

    /// Whether it logs its user in.
    #[must_use]
    pub fn is_valid(&self, now: Stamp) -> bool {
        self.revoked.is_none() && !self.is_expired(now)
    }

    /// Whether both give the same login for the same time.
    #[must_use]
    pub fn grants_the_same(&self, other: &Self) -> bool {
        (&self.user, &self.permissions, &self.roles, self.expires)
            == (&other.user, &other.permissions, &other.roles, other.expires)
    }

    /// Whether the record may be deleted (T1).
    pub(crate) fn is_obsolete(&self, now: Stamp) -> bool {
        let ends = [self.expires, self.revoked.filter(|_| !self.is_from_file)];
        let mut ends = ends.into_iter().flatten();
        ends.any(|end| end.after(KEPT_AFTER_END) < now)
    }
}

impl Layout {
    /// The folder of [`TokenRecord`]s.
    #[doc(hidden)]
    #[must_use]
    pub fn tokens(&self) -> Key {
        self.key_of(RecordKind::Token)
    }

    /// The record that every change of a token writes. It is never deleted.
    pub(crate) fn token_changes(&self) -> Key {
        self.key_of(RecordKind::TokenChanges)
    }

    /// The digests of the servers' token files.
    pub(crate) fn token_files(&self) -> Key {
        self.key_of(RecordKind::TokenFiles)
    }
}
