//! The users and roles that a server knows, against which a typed name is checked.

use super::identity::{check_name, check_role, lower_case};
use std::collections::BTreeSet;

/// The names in the configuration, the token file and `shiro.ini`.
#[derive(Default)]
pub(crate) struct KnownNames {
    pub(super) users: BTreeSet<String>,
    pub(super) roles: BTreeSet<String>,
    /// A provider or an authority may log in users that no file names.
    pub(super) has_other_users: bool,
}

impl KnownNames {
    /// # Errors
    /// The role is not known; the text has the remedy.
    pub(crate) fn check_role(&self, role: &str) -> Result<(), String> {
        check_role(role)?;
        if self.roles.contains(role) {
            return Ok(());
        }
        Err(match in_another_case(&self.roles, role) {
            Some(known) => format!("there is no role {role}; did you mean {known}?"),
            None => format!(
                "there is no role {role}: an administrator can define it in doyen.access.roles, \
                 with [] if it has no permission"
            ),
        })
    }

    /// # Errors
    /// Nobody can log in with this name, or it is another spelling of a known one.
    pub(crate) fn check_user(&self, user: &str) -> Result<(), String> {
        check_name(user)?;
        if self.users.contains(user) {
            return Ok(());
        }
        match in_another_case(&self.users, user) {
            Some(known) => Err(format!("there is no user {user}; did you mean {known}?")),
            None if self.has_other_users => Ok(()),
            None => Err(format!(
                "there is no user {user}: no token and no line of shiro.ini has this name"
            )),
        }
    }
}

fn in_another_case<'a>(known: &'a BTreeSet<String>, name: &str) -> Option<&'a String> {
    let name = lower_case(name);
    known.iter().find(|known| lower_case(known) == name)
}
