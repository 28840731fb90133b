//! spark-jobserver's `shiro.ini`: users, roles and LDAP realms.

mod accounts;
mod ini;
mod ldap;
mod objects;
mod warnings;

#[cfg(test)]
mod tests;

use super::identity::UserName;
use super::settings::{Grants, RoleNames};
use super::watched::Content;
use super::{Identity, KnownNames, Permissions, Rejection, Verdict};
use accounts::{PasswordFormat, User};
use doyen_support::hex::hex;
use ini::{Line, Section};
use ldap::{LdapRealm, Member};
use objects::{Class, Objects};
use rustls::ClientConfig;
use sha2::{Digest, Sha256};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use subtle::ConstantTimeEq;
use warnings::Warnings;

#[derive(Default)]
pub(super) struct Shiro {
    users: BTreeMap<String, User>,
    roles: BTreeMap<String, Permissions>,
    directories: Vec<LdapRealm>,
    warnings: Vec<String>,
}

impl Content for Shiro {
    fn warnings(&self) -> &[String] {
        &self.warnings
    }
}

impl Shiro {
    /// `grants` has the roles that the configuration defines.
    pub(super) fn parse(text: &str, grants: &Grants) -> anyhow::Result<Self> {
        let mut shiro = Self::default();
        let mut objects = Objects::new();
        let mut warnings = Warnings::default();
        // The last line of each name.
        let mut users = BTreeMap::new();
        let mut roles = BTreeMap::new();
        for line in ini::parse(text, &mut warnings)? {
            match line.section {
                Section::Main => objects.add(line, &mut warnings)?,
                Section::Users => drop(users.insert(line.key.clone(), line)),
                Section::Roles => drop(roles.insert(line.key.clone(), line)),
                // spark-jobserver does not apply it either.
                Section::Urls => {
                    warnings.add(
                        line.number,
                        "[urls] is ignored: permissions protect the routes",
                    );
                }
            }
        }
        let mut users: Vec<Line> = users.into_values().collect();
        users.sort_by_key(|line| line.number);
        for realm in objects.realms(&mut warnings)? {
            if realm.class == Class::IniRealm {
                let stored = PasswordFormat::of(realm, &objects, &mut warnings)?;
                for line in &users {
                    let user = User::of(line, stored, &mut warnings)?;
                    shiro.users.insert(line.key.clone(), user);
                }
            } else {
                let directory = LdapRealm::of(realm, &objects, &mut warnings)?;
                shiro.directories.push(directory);
            }
        }
        for line in roles.values() {
            let granted = accounts::role(line, &mut warnings);
            shiro.roles.insert(line.key.clone(), granted);
        }
        shiro.refuse_roles_among(&users, grants)?;
        shiro.check_users(&users, grants, &mut warnings);
        shiro.check_roles(roles.values(), &mut warnings);
        shiro.check_groups(grants, &mut warnings);
        shiro.warnings = warnings.finish();
        Ok(shiro)
    }

    fn is_role(&self, name: &str, grants: &Grants) -> bool {
        self.roles.contains_key(name)
            || grants.roles.contains_key(name)
            || !Permissions::named(name).is_empty()
    }

    /// Without its header, the line of a role is a user whose password is a misspelt permission.
    fn refuse_roles_among(&self, lines: &[Line], grants: &Grants) -> anyhow::Result<()> {
        let held: BTreeSet<&String> = self.users.values().flat_map(|user| &user.roles).collect();
        let is_role = |line: &&Line| {
            let own = self.users.get(&line.key).map(|user| &user.roles);
            held.contains(&line.key)
                && !self.is_role(&line.key, grants)
                && own.is_some_and(|own| !own.contains(&line.key))
        };
        let message = "a user has this name as a role, which nothing defines: move the line below \
                       [roles], or define that role";
        let found = lines.iter().find(is_role);
        found.map_or(Ok(()), |line| Err(line.error(message)))
    }

    fn check_users(&self, lines: &[Line], grants: &Grants, warnings: &mut Warnings) {
        if self.users.is_empty() && self.directories.is_empty() {
            warnings.add(1, "the file has no user and no LDAP realm");
        }
        let defined = || self.roles.keys().chain(grants.roles.keys());
        for line in lines {
            let Some(user) = self.users.get(&line.key) else {
                let message = "[users] is ignored, because securityManager.realms lacks $iniRealm";
                return warnings.add(line.number, message);
            };
            let last_word = line.value.split_whitespace().next_back();
            let last_word = last_word.filter(|_| !line.value.contains('"'));
            if user.roles.is_empty() && last_word.is_some_and(|word| self.is_role(word, grants)) {
                let message = "the password ends with the name of a role: write PASSWORD, ROLE";
                line.warn(warnings, message);
            }
            for (position, role) in (1..).zip(&user.roles) {
                if self.is_role(role, grants) {
                    continue;
                }
                let similar = defined().find(|name| name.eq_ignore_ascii_case(role));
                let hint = match similar
                    .map(String::as_str)
                    .or_else(|| Permissions::nearest(role))
                {
                    Some(name) => format!("; did you mean {name}?"),
                    None => " in [roles] or doyen.access.roles, and grants nothing".to_owned(),
                };
                line.warn(warnings, &format!("role {position} is not defined{hint}"));
            }
        }
    }

    fn check_roles<'a>(&self, lines: impl Iterator<Item = &'a Line>, warnings: &mut Warnings) {
        let of_users = self.users.values().flat_map(|user| &user.roles);
        let groups = self.directories.iter().flat_map(LdapRealm::allowed_groups);
        let held: BTreeSet<&String> = of_users.chain(groups).collect();
        for line in lines.filter(|line| !held.contains(&line.key)) {
            let message = "no user and no allowed group has this role; the case of a name matters";
            line.warn(warnings, message);
        }
    }

    fn check_groups(&self, grants: &Grants, warnings: &mut Warnings) {
        for group in self.directories.iter().flat_map(LdapRealm::allowed_groups) {
            if grants.role_names == RoleNames::GrantByDefault
                && !grants.roles.contains_key(group)
                && !Permissions::named(group).is_empty()
            {
                let message = format!(
                    "the allowed group {group} grants the permission of that name: set \
                     doyen.access.role-names-grant to off, or to on if that is intended"
                );
                warnings.add(1, message);
            }
        }
    }

    #[cfg(feature = "fuzzing")]
    pub(super) fn user_names(&self) -> impl Iterator<Item = &String> {
        self.users.keys()
    }

    /// Adds the users and roles that the file names.
    pub(super) fn add_names(&self, names: &mut KnownNames) {
        let of_users = self.users.values().flat_map(|user| &user.roles);
        let groups = self.directories.iter().flat_map(LdapRealm::allowed_groups);
        let roles = self.roles.keys().chain(of_users).chain(groups);
        names.roles.extend(roles.cloned());
        names.users.extend(self.users.keys().cloned());
        for (name, user) in &self.users {
            names.add_member(name, &user.roles);
        }
        names.has_other_users |= !self.directories.is_empty();
    }

    pub(super) fn has_user(&self, name: &str) -> bool {
        self.users.contains_key(name)
    }

    /// Checks a password against `[users]`. `None` means that a directory may still accept it.
    pub(super) fn log_in_locally(
        &self,
        name: &str,
        password: &str,
        grants: &Grants,
    ) -> Option<Verdict> {
        let digest = hex(&Sha256::digest(password));
        let user = self.users.get(name);
        if user.is_some_and(|user| user.digest.as_bytes().ct_eq(digest.as_bytes()).into()) {
            let member = Member {
                name: UserName::exact(name),
                groups: Vec::new(),
            };
            return Some(self.accept(&member, grants, "shiro"));
        }
        let wrong = Rejection::Invalid("wrong user or password");
        self.directories.is_empty().then_some(Err(wrong))
    }

    /// The first directory that accepts the password decides.
    pub(super) async fn log_in_remotely(
        &self,
        credentials: (&str, &str),
        grants: &Grants,
        tls: &Arc<ClientConfig>,
        timeout: Duration,
    ) -> Verdict {
        let share = timeout / u32::try_from(self.directories.len().max(1)).unwrap_or(u32::MAX);
        let mut rejection = Rejection::Missing;
        for directory in &self.directories {
            match directory.log_in(credentials, tls, share).await {
                Ok(member) => return self.accept(&member, grants, "ldap"),
                // The user may be in the directory that is down.
                Err(_) if matches!(rejection, Rejection::Unavailable(_)) => {}
                Err(other) => rejection = other,
            }
        }
        Err(rejection)
    }

    /// Groups count as roles, and `[users]` gives roles to a user of any realm.
    fn accept(&self, member: &Member, grants: &Grants, method: &str) -> Verdict {
        let file_roles = member
            .name
            .entries(&self.users)
            .flat_map(|user| &user.roles);
        let roles = file_roles.clone().chain(&member.groups).map(String::as_str);
        let mut permissions = grants.of(&member.name, roles.clone());
        permissions |= file_roles.map(|role| grants.of_role(role)).collect();
        let all_roles = grants.roles_of(&member.name, roles.clone());
        permissions |= roles
            .filter_map(|role| self.roles.get(role).copied())
            .collect();
        Identity::verified(member.name.clone(), permissions, all_roles, method)
    }
}
