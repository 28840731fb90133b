//! Quotas: which apply to a request, why a request is refused, and the records that guard them
//! (rules Q).
//!
//! These records are written only for users who have a quota. Earlier releases ignore them.

use crate::records::Rest;
use crate::records::cluster::Generation;
use crate::records::kind::RecordKind;
use crate::records::layout::Layout;
use crate::records::recent_uploads::RecentUploads;
use crate::store::key::Key;
use crate::store::transaction::Version;
use crate::time::Stamp;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

/// What a quota limits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Resource {
    /// Contexts that are requested or have not ended.
    Contexts,
    /// Jobs that run or wait.
    Jobs,
    /// The bytes of binaries, data files and applications' files.
    Bytes,
}

impl Resource {
    /// All of them.
    pub const ALL: [Self; 3] = [Self::Contexts, Self::Jobs, Self::Bytes];

    /// The word in keys, settings and metrics.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Contexts => "contexts",
            Self::Jobs => "jobs",
            Self::Bytes => "bytes",
        }
    }
}

/// The user or role whose use a quota limits.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Subject {
    /// One user.
    User(String),
    /// The members of a role together.
    Role(String),
}

impl fmt::Display for Subject {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::User(name) => write!(f, "user {name}"),
            Self::Role(name) => write!(f, "role {name}"),
        }
    }
}

/// The limit of each resource that has one.
pub type Limits = BTreeMap<Resource, u64>;

/// The limits of one subject.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Quota {
    pub(crate) subject: Subject,
    pub(crate) limits: Limits,
    /// The users who count whether or not they have made a request.
    pub(crate) members: BTreeSet<String>,
    /// Whether the account's user has the role; `None` if the request is not that user's own.
    pub(crate) is_member: Option<bool>,
    /// The digests of the subject and of `members`. They are inputs, because a flight recording has no
    /// names to derive them from.
    id: String,
    pub(crate) members_digest: String,
}

impl Quota {
    /// The quota of one user.
    #[must_use]
    pub fn of_user(user: &str, limits: Limits) -> Self {
        let members = BTreeSet::from([user.to_owned()]);
        Self::new(Subject::User(user.to_owned()), limits, members, Some(true))
    }

    /// The quota of a role, with the members that the configuration names. `is_member` says whether
    /// the login of the account's user has the role. Without a login, the user's last request
    /// decides.
    #[must_use]
    pub fn of_role(
        role: &str,
        limits: Limits,
        members: BTreeSet<String>,
        is_member: Option<bool>,
    ) -> Self {
        Self::new(Subject::Role(role.to_owned()), limits, members, is_member)
    }

    fn new(
        subject: Subject,
        limits: Limits,
        members: BTreeSet<String>,
        is_member: Option<bool>,
    ) -> Self {
        Self {
            id: digest([subject.to_string()].iter()),
            members_digest: digest(members.iter()),
            subject,
            limits,
            members,
            is_member,
        }
    }

    /// Whose quota it is.
    #[must_use]
    pub const fn subject(&self) -> &Subject {
        &self.subject
    }

    /// Its limits.
    #[must_use]
    pub const fn limits(&self) -> &Limits {
        &self.limits
    }

    /// The users who count whether or not they have made a request.
    #[must_use]
    pub const fn members(&self) -> &BTreeSet<String> {
        &self.members
    }
}

fn digest<'a>(names: impl Iterator<Item = &'a String>) -> String {
    let hasher = names.fold(Sha256::new(), |hasher, name| {
        hasher.chain_update(name).chain_update([0])
    });
    let hash = hasher.finalize();
    hash.iter()
        .take(16)
        .map(|byte| format!("{byte:02x}"))
        .collect()
}

/// The owner of what a request creates, and the quotas that may apply to it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Account {
    /// The owner.
    pub user: String,
    /// The user's own quota, and those of all roles, so that the user is removed from a role that
    /// they have left.
    pub quotas: Vec<Quota>,
}

/// Why a request is refused. Nothing was written.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Exceeded {
    /// Whose quota it is.
    pub subject: Subject,
    /// What it limits.
    pub resource: Resource,
    /// The limit.
    pub limit: u64,
    /// How much is in use. It is above the limit if that was lowered.
    pub used: u64,
    /// How much more the request needs.
    pub requested: u64,
    /// How the quota will free up without any request.
    pub relief: Option<Relief>,
}

/// How a quota frees up by itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Relief {
    /// Enough contexts are stopping, or about to (Q9).
    ContextsEnd,
    /// The stored content is within the quota, but the uploads of the last day are not, and `used`
    /// is their size. The request fits from this time on (Q10).
    UploadsAge(Stamp),
}

/// The guard of one subject's use of one resource. Every admission writes it under its version, and
/// it is never deleted (Q1). The end of a job or context does not change it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct QuotaRecord {
    /// An upper bound of the use: the last count, and all that was admitted since.
    pub(crate) bound: u64,
    /// The roster at the last count. A server of an earlier one may not have had this quota (Q2).
    pub(crate) generation: Generation,
    /// [`Quota::members_digest`] at the last count.
    pub(crate) members_digest: String,
    /// The users whose last request it applied to (Q4).
    pub(crate) users: BTreeSet<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) index: Option<QuotaIndex>,
    #[serde(default, skip_serializing_if = "RecentUploads::is_empty")]
    pub(crate) recent: RecentUploads,
    #[serde(flatten)]
    pub(crate) rest: Rest,
}

/// The records that lead to all contexts or jobs of a quota's users (Q7). Some may be gone.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct QuotaIndex {
    /// It is valid only in this version of its record: an earlier release admits without adding to it.
    pub(crate) version: Version,
    /// Keys, relative to the cluster's folder.
    pub(crate) paths: BTreeSet<String>,
    /// The admissions since the last count.
    pub(crate) admitted: usize,
}

impl Layout {
    /// See [`QuotaRecord`].
    pub(crate) fn quota(&self, quota: &Quota, resource: Resource) -> Key {
        self.quotas(resource).child(&quota.id)
    }

    /// The folder of these records.
    pub(crate) fn quotas(&self, resource: Resource) -> Key {
        self.key_of(RecordKind::Quota).child(resource.name())
    }
}
