//! The users of a schedule, and the objects that they share.

use doyen_core::records::grants::{Grantee, Principal};
use serde::{Deserialize, Serialize};

/// The sender of a request without a login.
pub(crate) const ANONYMOUS: &str = "anonymous";
pub(crate) const ADMINISTRATOR: &str = "admin";

/// A user who has logged in. `ann@etl` has the role `etl`.
#[derive(Clone, Debug)]
pub(crate) struct Login(pub(crate) String);

impl Principal for Login {
    fn user_name(&self) -> &str {
        &self.0
    }

    fn is_user(&self, user: &str) -> bool {
        self.0 == user
    }

    fn has_role(&self, role: &str) -> bool {
        self.0.split_once('@').is_some_and(|(_, own)| own == role)
    }

    fn is_administrator(&self) -> bool {
        self.0 == ADMINISTRATOR
    }
}

/// `@etl` is a role, and any other name a user.
pub(crate) fn grantee(name: &str) -> Grantee {
    match name.strip_prefix('@') {
        Some(role) => Grantee::Role(role.to_owned()),
        None => Grantee::User(name.to_owned()),
    }
}

/// A kind of object that has an owner.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum ObjectKind {
    /// The context that has the name when the request arrives.
    Context,
    /// A binary.
    Binary,
    /// The oldest data file with the name as its prefix.
    DataFile,
}

impl ObjectKind {
    pub(crate) const fn noun(self) -> &'static str {
        match self {
            Self::Context => "context",
            Self::Binary => "binary",
            Self::DataFile => "data file",
        }
    }
}
