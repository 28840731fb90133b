//! spark-jobserver's `shiro.ini`: users, roles and LDAP realms.

mod ini;
mod ldap;
mod objects;

use super::settings::Grants;
use super::{Identity, Permissions, Rejection, Verdict, check_name};
use crate::binaries::checked::hex;
use base64::prelude::{BASE64_STANDARD, Engine};
use ini::Line;
use ldap::{LdapRealm, Member};
use objects::{Class, Object, Objects};
use rustls::ClientConfig;
use sha2::{Digest, Sha256};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use subtle::ConstantTimeEq;

#[derive(Default)]
pub(super) struct Shiro {
    users: BTreeMap<String, User>,
    roles: BTreeMap<String, Permissions>,
    directories: Vec<LdapRealm>,
}

struct User {
    /// The SHA-256 of the password, in hexadecimal digits.
    digest: String,
    roles: Vec<String>,
}

/// How `[users]` holds passwords.
#[derive(Clone, Copy)]
enum Stored {
    Plain,
    Sha256Hex,
    Sha256Base64,
}

impl Shiro {
    pub(super) fn parse(text: &str) -> Result<Self, String> {
        let (mut shiro, mut objects, mut users) = (Self::default(), Objects::new(), Vec::new());
        for line in ini::parse(text)? {
            match line.section.as_str() {
                "main" => objects.add(line)?,
                "users" => users.push(line),
                "roles" => {
                    let patterns = ini::items(&line.value);
                    let granted = patterns.iter().map(|text| Permissions::of_wildcard(text));
                    shiro.roles.insert(line.key, granted.collect());
                }
                // spark-jobserver does not apply it either.
                "urls" => {}
                _ => return Err(line.error("its section is not main, users or roles")),
            }
        }
        for realm in objects.realms()? {
            if realm.class == Class::IniRealm {
                let stored = Stored::of(realm, &objects)?;
                for line in &users {
                    shiro
                        .users
                        .insert(line.key.clone(), User::of(line, stored)?);
                }
            } else {
                shiro.directories.push(LdapRealm::of(realm, &objects)?);
            }
        }
        Ok(shiro)
    }

    pub(super) fn warnings(&self) -> Vec<String> {
        let urls = self.directories.iter().flat_map(LdapRealm::unencrypted);
        let urls = urls.map(|url| format!("passwords travel to {url} unencrypted: use ldaps://"));
        let is_empty = self.users.is_empty() && self.directories.is_empty();
        let empty = is_empty.then(|| "the file has no user and no LDAP realm".to_owned());
        urls.chain(empty).collect()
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
                name: name.to_owned(),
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
        let listed = self
            .users
            .get(&member.name)
            .into_iter()
            .flat_map(|user| &user.roles);
        let roles = listed.chain(&member.groups).map(String::as_str);
        let mut permissions = grants.of(&member.name, roles.clone());
        permissions |= roles
            .filter_map(|role| self.roles.get(role).copied())
            .collect();
        Identity::verified(&member.name, permissions, method)
    }
}

impl Stored {
    fn of(mut realm: Object, all: &Objects) -> Result<Self, String> {
        let is_hashed = realm.absorb("credentialsMatcher", Class::Sha256Matcher, all)?;
        let encoding = realm.take("credentialsMatcher.storedCredentialsHexEncoded");
        let iterations = realm.take("credentialsMatcher.hashIterations");
        if let Some(line) = iterations.filter(|line| line.value != "1") {
            return Err(line.error("only 1 is supported"));
        }
        realm.finish()?;
        Ok(match encoding {
            _ if !is_hashed => Self::Plain,
            Some(line) if line.value.eq_ignore_ascii_case("false") => Self::Sha256Base64,
            _ => Self::Sha256Hex,
        })
    }
}

impl User {
    fn of(line: &Line, stored: Stored) -> Result<Self, String> {
        check_name(&line.key).map_err(|message| line.error(message))?;
        let mut items = ini::items(&line.value).into_iter();
        let password = items.next().filter(|password| !password.is_empty());
        let password = password.ok_or_else(|| line.error("expected PASSWORD, ROLE, ..."))?;
        let digest = match stored {
            Stored::Plain => hex(&Sha256::digest(password)),
            Stored::Sha256Hex => password.to_ascii_lowercase(),
            Stored::Sha256Base64 => hex(&BASE64_STANDARD.decode(password).unwrap_or_default()),
        };
        if digest.len() != 64 || !digest.bytes().all(|byte| byte.is_ascii_hexdigit()) {
            return Err(line.error("expected the SHA-256 of the password"));
        }
        Ok(Self {
            digest,
            roles: items.collect(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn permissions(shiro: &Shiro, name: &str, password: &str) -> Option<Permissions> {
        let verdict = shiro.log_in_locally(name, password, &Grants::default())?;
        verdict.ok().map(|identity| identity.permissions)
    }

    #[test]
    fn users_get_the_permissions_of_their_roles_and_no_others() {
        let shiro = Shiro::parse(
            "; a comment\r\n[users]\r\nalice = \"p,w\", ops, \\\r\n  data:read\r\nbob: a#b\r\n\
             carol\\ c = pw, unknown\r\n[roles]\r\nops = \"jobs:read,start\", printer:*\r\n",
        )
        .unwrap();
        let expected = ["jobs:read", "jobs:start", "data:read"].map(Permissions::named);
        assert_eq!(
            permissions(&shiro, "alice", "p,w"),
            Some(expected.into_iter().collect())
        );
        assert_eq!(
            permissions(&shiro, "bob", "a#b"),
            Some(Permissions::default())
        );
        assert_eq!(
            permissions(&shiro, "carol c", "pw"),
            Some(Permissions::default())
        );
        assert_eq!(permissions(&shiro, "alice", "pw"), None);
    }

    #[test]
    fn a_stored_hash_is_not_a_password() {
        let digest = Sha256::digest("secret");
        for (encoding, stored) in [
            ("true", hex(&digest)),
            ("false", BASE64_STANDARD.encode(digest)),
        ] {
            let shiro = Shiro::parse(&format!(
                "m = org.apache.shiro.authc.credential.Sha256CredentialsMatcher\n\
                 m.storedCredentialsHexEncoded = {encoding}\n\
                 iniRealm.credentialsMatcher = $m\n[users]\nalice = {stored}, jobs"
            ))
            .unwrap();
            assert!(permissions(&shiro, "alice", "secret").is_some());
            assert!(permissions(&shiro, "alice", &stored).is_none());
        }
    }

    #[test]
    fn users_of_a_realm_that_is_not_listed_cannot_log_in() {
        let shiro = Shiro::parse(
            "f = org.apache.shiro.realm.ldap.JndiLdapContextFactory\nf.url = ldap://a.example\n\
             r = org.apache.shiro.realm.ldap.DefaultLdapRealm\nr.contextFactory = $f\n\
             securityManager.realms = $r\n[users]\nalice = pw, *",
        )
        .unwrap();
        assert_eq!(permissions(&shiro, "alice", "pw"), None);
        assert_eq!(
            shiro.warnings(),
            ["passwords travel to ldap://a.example unencrypted: use ldaps://"]
        );
    }

    #[test]
    fn what_is_not_understood_is_refused_without_its_value() {
        let realm = "r = spark.jobserver.auth.LdapGroupRealm\nr.contextFactory.url = ldap://h\n";
        let plain = realm.replace(
            "spark.jobserver.auth.LdapGroup",
            "org.apache.shiro.realm.ldap.JndiLdap",
        );
        for (text, expected) in [
            (
                "r = org.example.hunter2".to_owned(),
                "1: r: this class is not supported",
            ),
            ("[users]\nhunter2".to_owned(), "2: expected KEY = VALUE"),
            (
                "[user]\nalice = hunter2".to_owned(),
                "2: alice: its section",
            ),
            (
                "[users]\nalice = , hunter2".to_owned(),
                "2: alice: expected PASSWORD",
            ),
            (
                "x.password = hunter2".to_owned(),
                "1: x.password: no earlier line",
            ),
            (
                "securityManager.authenticator.x = hunter2".to_owned(),
                "1: securityManager.auth",
            ),
            (
                realm.to_owned(),
                "1: r.contextFactory.environment[ldap.allowedGroups] is not set",
            ),
            (
                format!("{plain}r.userDnTemplate = hunter2"),
                "3: r.userDnTemplate: expected {0}",
            ),
            (
                format!("{plain}r.other = hunter2"),
                "3: r.other: this property is not supported",
            ),
        ] {
            let error = Shiro::parse(&text).err().unwrap();
            assert!(
                error.starts_with(expected) && !error.contains("hunter2"),
                "{error}"
            );
        }
    }
}
