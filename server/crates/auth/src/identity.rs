//! The result of a login: a user with permissions, or the reason why there is none.

use super::Permissions;
use super::kerberos::Ticket;
use doyen_core::records::tokens::TokenRecord;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// The owner of what was created without a login. No user may have this name.
pub const ANONYMOUS: &str = doyen_core::records::grants::ANONYMOUS;

/// Names are stored in records and become part of the names of contexts.
const NAME_BYTES_MAX: usize = 128;

/// An authenticated user.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Identity {
    pub(crate) name: UserName,
    pub(crate) permissions: Permissions,
    /// The roles and groups of this login. Their case matters.
    pub(crate) roles: BTreeSet<String>,
    /// How the user logged in, for the audit log: `token ID`, `shiro`, `oidc`, ...
    pub(crate) method: String,
    /// Of a Kerberos login.
    pub(crate) ticket: Option<Ticket>,
}

/// A user's name, and which other spellings are the same user.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UserName {
    name: String,
    /// The name as it was typed, if a directory accepts it in any case and does not show the entry.
    /// Release 0.2 recorded such names as typed, so what is recorded in any case is this user's.
    typed: Option<String>,
}

impl UserName {
    pub(crate) fn exact(name: &str) -> Self {
        Self {
            name: name.to_owned(),
            typed: None,
        }
    }

    pub(super) fn in_any_case(name: String, typed: &str) -> Self {
        Self {
            name,
            typed: Some(typed.to_owned()),
        }
    }

    /// A ticket of Active Directory has the name as its user typed it.
    pub(super) fn principal_in_any_case(typed: &str) -> Self {
        let (name, realm) = typed.split_at(typed.rfind('@').unwrap_or(typed.len()));
        Self::in_any_case(lower_case(name) + &realm.to_ascii_uppercase(), typed)
    }

    /// The spelling that is shown and recorded.
    pub(crate) fn as_str(&self) -> &str {
        &self.name
    }

    pub(crate) fn as_typed(&self) -> &str {
        self.typed.as_deref().unwrap_or(&self.name)
    }

    pub(crate) const fn ignores_case(&self) -> bool {
        self.typed.is_some()
    }

    /// Whether a recorded or configured name means this user.
    pub(crate) fn matches(&self, other: &str) -> bool {
        self.name == other
            || (self.ignores_case()
                && other != ANONYMOUS
                && self.name.chars().map(lower).eq(other.chars().map(lower)))
    }

    /// This user's entries in a table by name.
    pub(super) fn entries<'a, T>(
        &'a self,
        table: &'a BTreeMap<String, T>,
    ) -> impl Iterator<Item = &'a T> + Clone {
        let own = table.iter().filter(|(name, _)| self.matches(name));
        own.map(|(_, entry)| entry)
    }
}

pub(super) fn lower_case(name: &str) -> String {
    name.chars().map(lower).collect()
}

/// Only letters that map back are changed: the Kelvin sign must not become another user's `k`.
fn lower(letter: char) -> char {
    let lower = letter.to_lowercase().next().unwrap_or(letter);
    if lower.to_uppercase().eq([letter]) {
        lower
    } else {
        letter
    }
}

/// Why a login failed. No text in it holds a secret.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Rejection {
    /// The request has no credentials.
    #[error("no credentials")]
    Missing,
    /// The credentials are wrong.
    #[error("{0}")]
    Invalid(&'static str),
    /// Kerberos' library refuses the token, or a provider its code, for this reason.
    #[error("{0}")]
    InvalidTicket(String),
    /// The credentials were right once.
    #[error("it has expired")]
    Expired,
    /// Too many attempts failed; the next one is accepted after this time.
    #[error("too many attempts have failed")]
    Throttled(Duration),
    /// The credentials cannot be checked now.
    #[error("{0}")]
    Unavailable(String),
}

pub type Verdict = Result<Arc<Identity>, Rejection>;

impl Identity {
    pub(super) fn of_token(token: &TokenRecord) -> Self {
        let permissions = token.permissions.iter();
        Self {
            name: UserName::exact(&token.user),
            permissions: permissions.map(|name| Permissions::named(name)).collect(),
            roles: token.roles.iter().cloned().collect(),
            method: format!("token {}", token.id()),
            ticket: None,
        }
    }

    pub(super) fn verified(
        name: UserName,
        permissions: Permissions,
        roles: BTreeSet<String>,
        method: &str,
    ) -> Verdict {
        check_name(name.as_str()).map_err(Rejection::Invalid)?;
        Ok(Arc::new(Self {
            name,
            permissions,
            roles,
            method: method.to_owned(),
            ticket: None,
        }))
    }
}

/// # Errors
/// Why no user can have this name.
pub fn check_name(name: &str) -> Result<(), &'static str> {
    if name.is_empty() || name.len() > NAME_BYTES_MAX {
        Err("a user name must have 1 to 128 bytes")
    } else if name.contains(char::is_control) || name.trim() != name {
        Err("a user name must not contain control characters, or begin or end with a space")
    } else if name == ANONYMOUS {
        Err("the user name anonymous is reserved")
    } else {
        Ok(())
    }
}

/// # Errors
/// Why a token or a grant cannot name this role.
pub fn check_role(name: &str) -> Result<(), &'static str> {
    let is_plain = !name.contains(char::is_control) && name.trim() == name;
    match is_plain && (1..=NAME_BYTES_MAX).contains(&name.len()) {
        true => Ok(()),
        false => Err("a role has 1 to 128 bytes, no control character, and no space at either end"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_caseless_names_match_spellings() {
        let any_case = |typed| UserName::in_any_case(lower_case(typed), typed);
        assert!(any_case("JÜRGEN").matches("Jürgen"));
        assert!(!UserName::exact("alice").matches("Alice"));
        assert!(!any_case("\u{212a}ate").matches("kate"));
        assert!(!UserName::in_any_case("Anonymous".to_owned(), "anonymouS").matches(ANONYMOUS));
    }
}
