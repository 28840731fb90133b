//! The `[main]` section: named Java objects with properties.
//!
//! Doyen knows a few classes. Any other class or property is an error, because it might restrict logins.
//!
//! | class | properties |
//! | --- | --- |
//! | `JndiLdapRealm`, `DefaultLdapRealm` | `userDnTemplate`; `contextFactory.url`, `.systemUsername`, `.systemPassword` |
//! | `LdapGroupRealm` | the same, and `ldap.searchBase`, `ldap.allowedGroups`, `userSearchFilter`, `groupSearchFilter` |
//! | `JndiLdapContextFactory` | those of `contextFactory`, for `realm.contextFactory = $name` |
//! | `Sha256CredentialsMatcher` | `storedCredentialsHexEncoded`; as `iniRealm.credentialsMatcher`, users have unsalted hashes |
//!
//! `securityManager.realms` selects realms, and a value `${NAME}` is an environment variable.
//! Settings of caches, sessions, pools, timeouts and referrals are ignored with a warning.

use anyhow::Context as _;

use super::ini::{self, Line};
use super::warnings::Warnings;
use std::collections::BTreeMap;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Class {
    SecurityManager,
    IniRealm,
    LdapRealm,
    LdapGroupRealm,
    LdapContextFactory,
    Sha256Matcher,
    /// Caches and sessions, which Doyen handles in its own way.
    Irrelevant,
}

impl Class {
    fn named(name: &str) -> Option<Self> {
        if name == "spark.jobserver.auth.LdapGroupRealm" {
            return Some(Self::LdapGroupRealm);
        }
        Some(match name.strip_prefix("org.apache.shiro.")? {
            "realm.ldap.JndiLdapRealm" | "realm.ldap.DefaultLdapRealm" => Self::LdapRealm,
            "realm.ldap.JndiLdapContextFactory" => Self::LdapContextFactory,
            "authc.credential.Sha256CredentialsMatcher" => Self::Sha256Matcher,
            name if name.starts_with("cache.") || name.starts_with("session.") => Self::Irrelevant,
            _ => return None,
        })
    }
}

#[derive(Clone)]
pub(super) struct Object {
    pub(super) name: String,
    pub(super) class: Class,
    /// The line that defines it.
    pub(super) number: usize,
    properties: BTreeMap<String, Line>,
}

impl Object {
    /// Removes a property, which marks it as understood.
    pub(super) fn take(&mut self, property: &str) -> Option<Line> {
        self.properties.remove(property)
    }

    pub(super) fn require(&mut self, property: &str) -> anyhow::Result<Line> {
        let missing = format!("{}: {}.{property} is not set", self.number, self.name);
        self.take(property).context(missing)
    }

    /// Takes over the properties of the object that `property = $name` refers to.
    pub(super) fn absorb(
        &mut self,
        property: &str,
        class: Class,
        all: &Objects,
        warnings: &mut Warnings,
    ) -> anyhow::Result<bool> {
        let Some(line) = self.take(property) else {
            return Ok(false);
        };
        let other = all
            .referred_to(&line.value)
            .filter(|other| other.class == class);
        let other =
            other.ok_or_else(|| line.error("expected $NAME of an object of a suitable class"))?;
        for (name, line) in other.properties {
            let name = format!("{property}.{name}");
            match self.properties.get(&name) {
                Some(own) => line.warn(warnings, &overridden_by(own)),
                None => drop(self.properties.insert(name, line)),
            }
        }
        Ok(true)
    }

    /// # Errors
    /// A property is left that may affect who can log in.
    pub(super) fn finish(self) -> anyhow::Result<()> {
        match self
            .properties
            .iter()
            .find(|(name, _)| !is_irrelevant(name))
        {
            Some((_, line)) => Err(line.error("this property is not supported: remove it")),
            None => Ok(()),
        }
    }
}

/// Whether a property is about what Doyen handles in its own way.
fn is_irrelevant(property: &str) -> bool {
    const WORDS: [&str; 7] = [
        "cach",
        "session",
        "pool",
        "timeout",
        "referral",
        "rememberme",
        "subjectdao",
    ];
    let property = property.to_lowercase();
    WORDS.iter().any(|word| property.contains(word))
}

pub(super) fn overridden_by(other: &Line) -> String {
    format!("line {} overrides this: remove one of them", other.number)
}

const NO_EFFECT: &str = "this has no effect in Doyen: remove it";

/// In the order of their definitions.
pub(super) struct Objects(Vec<Object>);

impl Objects {
    pub(super) fn new() -> Self {
        let implicit = |name: &str, class| Object {
            name: name.to_owned(),
            class,
            number: 1,
            properties: BTreeMap::new(),
        };
        Self(vec![
            implicit("securityManager", Class::SecurityManager),
            implicit("iniRealm", Class::IniRealm),
        ])
    }

    pub(super) fn add(&mut self, mut line: Line, warnings: &mut Warnings) -> anyhow::Result<()> {
        let Some((name, property)) = line.key.split_once('.') else {
            return self.define(&line, warnings);
        };
        let property = property.to_owned();
        let object = self.0.iter_mut().rfind(|object| object.name == name);
        let object = object.ok_or_else(|| line.error("no earlier line defines this object"))?;
        if object.class == Class::Irrelevant || is_irrelevant(&property) {
            line.warn(warnings, NO_EFFECT);
        } else if ini::items(&line.value).iter().any(|item| item.has_comment) {
            let message =
                "the value includes what looks like a comment: put comments on lines of their own";
            // After a comma in the comment, a further group would be admitted.
            if property.contains("allowedGroups") {
                return Err(line.error(message));
            }
            line.warn(warnings, message);
        }
        let variable = line
            .value
            .strip_prefix("${")
            .and_then(|rest| rest.strip_suffix('}'));
        if let Some(variable) = variable {
            let value = std::env::var(variable);
            line.value = value.map_err(|_| line.error("its environment variable is not set"))?;
        }
        object.properties.insert(property, line);
        Ok(())
    }

    fn define(&mut self, line: &Line, warnings: &mut Warnings) -> anyhow::Result<()> {
        let class = Class::named(&line.value).ok_or_else(|| {
            line.error(
                "this class is not supported; Doyen has JndiLdapRealm, DefaultLdapRealm, \
                 LdapGroupRealm, JndiLdapContextFactory and Sha256CredentialsMatcher",
            )
        })?;
        if self.0.iter().any(|object| object.name == line.key) {
            return Err(line.error("an object of this name exists already"));
        }
        if class == Class::Irrelevant {
            line.warn(warnings, NO_EFFECT);
        }
        self.0.push(Object {
            name: line.key.clone(),
            class,
            number: line.number,
            properties: BTreeMap::new(),
        });
        Ok(())
    }

    pub(super) fn referred_to(&self, reference: &str) -> Option<Object> {
        let name = reference.strip_prefix('$')?;
        self.0.iter().find(|object| object.name == name).cloned()
    }

    /// The realms that are in use, in order. Warns of the objects that are not.
    pub(super) fn realms(&self, warnings: &mut Warnings) -> anyhow::Result<Vec<Object>> {
        let is_realm = |object: &Object| {
            matches!(
                object.class,
                Class::IniRealm | Class::LdapRealm | Class::LdapGroupRealm
            )
        };
        let mut manager = self.0[0].clone();
        let selection = manager.take("realms").or_else(|| manager.take("realm"));
        manager.finish()?;
        let realms: Vec<Object> = match selection {
            None => self
                .0
                .iter()
                .filter(|object| is_realm(object))
                .cloned()
                .collect(),
            Some(line) => {
                let realm = |reference: &str| {
                    let found = self.referred_to(reference.trim()).filter(is_realm);
                    found.ok_or_else(|| line.error("expected a list of realms, each as $NAME"))
                };
                line.value.split(',').map(realm).collect::<Result<_, _>>()?
            }
        };
        for object in &self.0 {
            let name = &object.name;
            let is_selected = realms.iter().any(|realm| realm.name == *name);
            let mut values = realms.iter().flat_map(|realm| realm.properties.values());
            let is_referred_to = values.any(|line| line.value.strip_prefix('$') == Some(name));
            let reason = match object.class {
                Class::LdapRealm | Class::LdapGroupRealm if !is_selected => {
                    "securityManager.realms lacks this realm"
                }
                Class::LdapContextFactory | Class::Sha256Matcher if !is_referred_to => {
                    "nothing refers to this object"
                }
                _ => continue,
            };
            warnings.add(object.number, format!("{name}: {reason}, so it is ignored"));
        }
        Ok(realms)
    }
}
