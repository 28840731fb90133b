//! The rights that owners give to users and roles.
//!
//! The grants of a binary or data file are stored in its record, and are deleted with it. Only the
//! singleton holder writes a context's record, so a context's grants have a record of their own,
//! under the context's id. They hold until the context ends.
//!
//! An object belongs to its creator until it is transferred. Its grants then name the owner.

use super::Rest;
use super::context::ContextRecord;
use super::data::DataRecord;
use super::job::BinaryRecord;
use super::kind::RecordKind;
use super::layout::Layout;
use crate::identity::ContextId;
use crate::planted::planted;
use crate::store::key::Key;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fmt;

/// The maximum number of grants for one object.
pub const GRANTS_MAX: usize = 64;
/// The user of what was made without a login.
pub const ANONYMOUS: &str = "anonymous";
/// The folder of [`ContextGrants`].
pub(super) const CONTEXT_GRANTS: &str = RecordKind::ContextGrants.name();

/// The sender of a request, as its login shows it.
pub trait Principal: fmt::Debug + Send + Sync {
    /// The name to record.
    fn user_name(&self) -> &str;
    /// Whether a recorded name means this user.
    fn is_user(&self, user: &str) -> bool;
    /// Whether the login has this role.
    fn has_role(&self, role: &str) -> bool;
    /// Whether it has an owner's rights to everything.
    fn is_administrator(&self) -> bool;
}

/// What somebody may do with an object. Each right includes those before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Right {
    /// Find it in lists, and read about it.
    See,
    /// Run jobs in it or with it.
    Use,
    /// Replace, delete and share it. This cannot be granted.
    Own,
}

impl Right {
    /// The word in records and responses.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::See => "see",
            Self::Use => "use",
            Self::Own => "own",
        }
    }

    /// The right of this name, if it can be granted.
    #[must_use]
    pub fn grantable(name: &str) -> Option<Self> {
        [Self::See, Self::Use]
            .into_iter()
            .find(|right| right.name() == name)
    }
}

/// The receiver of a right, or an owner.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Grantee {
    /// One user.
    User(String),
    /// Every login with this role.
    Role(String),
}

impl Grantee {
    /// Whether a grant to it applies to this principal.
    #[must_use]
    pub fn includes(&self, principal: &dyn Principal) -> bool {
        match self {
            Self::User(user) => principal.is_user(user),
            Self::Role(role) => principal.has_role(role),
        }
    }
}

impl fmt::Display for Grantee {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::User(user) => write!(f, "user {user}"),
            Self::Role(role) => write!(f, "role {role}"),
        }
    }
}

/// Why grants were not changed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum GrantError {
    /// The object has [`GRANTS_MAX`] grants.
    TooMany,
    /// This user has a grant, and is spelled in another case. Some logins ignore the case, and such a
    /// user would keep one grant when the other is revoked.
    OtherCase(String),
    /// There is no such grant to revoke.
    Missing,
}

/// The grants of one object. A right that only a newer release knows is kept, and allows nothing.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Grants {
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    users: BTreeMap<String, String>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    roles: BTreeMap<String, String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    owner: Option<Grantee>,
    #[serde(flatten)]
    rest: Rest,
}

impl Grants {
    /// Gives a right in place of the grantee's present one; `None` revokes that.
    ///
    /// # Errors
    /// Nothing was changed.
    pub fn set(&mut self, grantee: &Grantee, right: Option<Right>) -> Result<(), GrantError> {
        let count = self.users.len().saturating_add(self.roles.len());
        let (table, name) = match grantee {
            Grantee::User(user) => (&mut self.users, user),
            Grantee::Role(role) => (&mut self.roles, role),
        };
        let Some(right) = right else {
            return table.remove(name).map(drop).ok_or(GrantError::Missing);
        };
        if !table.contains_key(name) {
            let mut known = table.keys().filter(|_| matches!(grantee, Grantee::User(_)));
            if let Some(known) = known.find(|known| known.to_lowercase() == name.to_lowercase()) {
                return Err(GrantError::OtherCase(known.clone()));
            }
            if count >= GRANTS_MAX {
                return Err(GrantError::TooMany);
            }
        }
        table.insert(name.clone(), right.name().to_owned());
        Ok(())
    }

    /// The grants to users, then those to roles, each sorted by name.
    pub fn entries(&self) -> impl Iterator<Item = (Grantee, Right)> {
        let users = self
            .users
            .iter()
            .map(|(name, right)| (Grantee::User(name.clone()), right));
        let roles = self
            .roles
            .iter()
            .map(|(name, right)| (Grantee::Role(name.clone()), right));
        let known = |(grantee, right): (_, &String)| Some((grantee, Right::grantable(right)?));
        users.chain(roles).filter_map(known)
    }

    /// The owner, if the object was transferred.
    #[must_use]
    pub const fn new_owner(&self) -> Option<&Grantee> {
        self.owner.as_ref()
    }

    /// The owner of an object that has this creator and these grants.
    #[must_use]
    pub fn owner(&self, creator: &str) -> Grantee {
        let creator = || Grantee::User(creator.to_owned());
        self.owner.clone().unwrap_or_else(creator)
    }

    /// Changes the owner. A grant to the new owner is removed, or it would outlast their ownership;
    /// the other grants stay.
    pub(crate) fn transfer(&mut self, owner: &Grantee) {
        match owner {
            Grantee::User(user) => self.users.remove(user),
            Grantee::Role(role) => self.roles.remove(role),
        };
        self.owner = Some(owner.clone());
    }

    /// The right of a principal to an object that has this creator and these grants.
    #[must_use]
    pub fn right_of(&self, owner: &str, principal: &dyn Principal) -> Option<Right> {
        let is_creator = || principal.is_user(owner);
        let is_owner = self
            .new_owner()
            .map_or_else(is_creator, |new| new.includes(principal));
        planted!(CreatorKeepsRights => let is_owner = is_owner || is_creator());
        if principal.is_administrator() || is_owner {
            return Some(Right::Own);
        }
        let own = self
            .entries()
            .filter(|(grantee, _)| grantee.includes(principal));
        own.map(|(_, right)| right).max()
    }
}

/// The grants of a context that has been shared. It stays without grants until the context has ended,
/// so that the owner can still kill the jobs of former grantees. After a transfer it stays as long as
/// the context is in the history.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ContextGrants {
    /// The context.
    pub context: ContextId,
    /// Its creator, who owns it until it is transferred.
    pub owner: String,
    /// Its grants.
    pub grants: Grants,
    /// What a newer release added.
    #[serde(flatten)]
    pub rest: Rest,
}

impl ContextGrants {
    /// The record of a context before its first grant.
    #[must_use]
    pub fn of(context: &ContextRecord) -> Self {
        Self {
            context: context.id.clone(),
            owner: context.user.clone(),
            grants: Grants::default(),
            rest: Rest::new(),
        }
    }

    /// The right of a principal, as long as the context has not ended.
    #[must_use]
    pub fn right_of(&self, principal: &dyn Principal) -> Option<Right> {
        self.grants.right_of(&self.owner, principal)
    }
}

impl BinaryRecord {
    /// Its grants.
    #[doc(hidden)]
    #[must_use]
    pub fn grants(&self) -> Grants {
        Self::GRANTS.get(self).unwrap_or_default()
    }

    /// Its owner, also after a transfer.
    #[doc(hidden)]
    #[must_use]
    pub fn current_owner(&self) -> Option<Grantee> {
        Some(self.grants().owner(self.owner()?))
    }

    pub(crate) fn set_grants(&mut self, grants: &Grants) {
        Self::GRANTS.clear(self);
        if *grants != Grants::default() {
            Self::GRANTS.set(self, grants);
        }
    }
}

impl DataRecord {
    /// Its owner, also after a transfer.
    #[doc(hidden)]
    #[must_use]
    pub fn current_owner(&self) -> Grantee {
        self.grants().owner(&self.user)
    }

    /// Its grants.
    #[doc(hidden)]
    #[must_use]
    pub fn grants(&self) -> Grants {
        Self::GRANTS.get(self).unwrap_or_default()
    }

    pub(crate) fn set_grants(&mut self, grants: &Grants) {
        Self::GRANTS.clear(self);
        if *grants != Grants::default() {
            Self::GRANTS.set(self, grants);
        }
    }
}

impl Layout {
    /// The folder of [`ContextGrants`]. It may hold those of contexts that have ended.
    #[doc(hidden)]
    #[must_use]
    pub fn shared_contexts(&self) -> Key {
        self.key_of(RecordKind::ContextGrants)
    }

    /// The grants of a context.
    #[doc(hidden)]
    #[must_use]
    pub fn context_grants(&self, id: &ContextId) -> Key {
        self.shared_contexts().child(id.as_str())
    }
}
