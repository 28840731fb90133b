//! The users and roles that a server knows, against which a typed name is checked.

use anyhow::anyhow;

use super::identity::{check_name, check_role, lower_case};
use super::settings::{Grants, LoginSettings};
use doyen_core::records::tokens::TokenRecord;
use doyen_support::time::now;
use std::collections::{BTreeMap, BTreeSet};

/// The names in the configuration, the tokens and `shiro.ini`.
#[derive(Default)]
pub struct KnownNames {
    pub(super) users: BTreeSet<String>,
    pub(super) roles: BTreeSet<String>,
    /// By role. A provider may give a role to other users too.
    members: BTreeMap<String, BTreeSet<String>>,
    /// A provider or an authority may log in users that no file names.
    pub(super) has_other_users: bool,
}

impl KnownNames {
    pub(super) fn of_settings(settings: &LoginSettings, grants: &Grants) -> Self {
        let mut names = Self {
            users: grants.users.keys().cloned().collect(),
            roles: grants.roles.keys().cloned().collect(),
            members: BTreeMap::new(),
            has_other_users: settings.client_certificates
                || settings.spnego_keytab.is_some()
                || settings.keycloak.is_some()
                || settings.oidc.is_some(),
        };
        for (user, roles) in &grants.roles_of_users {
            names.add_member(user, roles);
        }
        names
    }

    /// An expired token makes nobody a member.
    pub(super) fn add_token(&mut self, token: &TokenRecord) {
        self.users.insert(token.user.clone());
        self.roles.extend(token.roles.iter().cloned());
        if !token.is_expired(now()) {
            self.add_member(&token.user, &token.roles);
        }
    }

    pub(super) fn add_member<'a>(
        &mut self,
        user: &str,
        roles: impl IntoIterator<Item = &'a String>,
    ) {
        for role in roles {
            let members = self.members.entry(role.clone()).or_default();
            members.insert(user.to_owned());
        }
    }

    /// The users whom the configuration or a file gives this role.
    pub fn members_of(&self, role: &str) -> BTreeSet<String> {
        self.members.get(role).cloned().unwrap_or_default()
    }

    /// # Errors
    /// The role is not known; the text has the remedy.
    pub fn check_role(&self, role: &str) -> anyhow::Result<()> {
        check_role(role).map_err(anyhow::Error::msg)?;
        if self.roles.contains(role) {
            return Ok(());
        }
        Err(match in_another_case(&self.roles, role) {
            Some(known) => anyhow!("there is no role {role}; did you mean {known}?"),
            None if self.users.contains(role) => anyhow!(
                "there is no role {role}; did you mean the user of that name? Otherwise an \
                 administrator can define the role in doyen.access.roles"
            ),
            None => anyhow!(
                "there is no role {role}: an administrator can define it in doyen.access.roles, \
                 with [] if it has no permission"
            ),
        })
    }

    /// # Errors
    /// Nobody can log in with this name, or it is another spelling of a known one.
    pub fn check_user(&self, user: &str) -> anyhow::Result<()> {
        check_name(user).map_err(anyhow::Error::msg)?;
        if self.users.contains(user) {
            return Ok(());
        }
        match in_another_case(&self.users, user) {
            Some(known) => Err(anyhow!("there is no user {user}; did you mean {known}?")),
            None if self.has_other_users => Ok(()),
            None if self.roles.contains(user) => Err(anyhow!(
                "there is no user {user}; did you mean the role of that name?"
            )),
            None => Err(anyhow!(
                "there is no user {user}: no token and no line of shiro.ini has this name"
            )),
        }
    }
}

fn in_another_case<'a>(known: &'a BTreeSet<String>, name: &str) -> Option<&'a String> {
    let name = lower_case(name);
    known.iter().find(|known| lower_case(known) == name)
}
