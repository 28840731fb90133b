//! The `[main]` section: named Java objects with properties.
//!
//! Doyen knows a few classes. Any other class or property is an error, because it might restrict logins.

use super::ini::Line;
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

    pub(super) fn require(&mut self, property: &str) -> Result<Line, String> {
        let missing = format!("{}: {}.{property} is not set", self.number, self.name);
        self.take(property).ok_or(missing)
    }

    /// Takes over the properties of the object that `property = $name` refers to.
    pub(super) fn absorb(
        &mut self,
        property: &str,
        class: Class,
        all: &Objects,
    ) -> Result<bool, String> {
        let Some(line) = self.take(property) else {
            return Ok(false);
        };
        let other = all
            .referred_to(&line.value)
            .filter(|other| other.class == class);
        let other =
            other.ok_or_else(|| line.error("expected $NAME of an object of a suitable class"))?;
        for (name, line) in other.properties {
            self.properties
                .entry(format!("{property}.{name}"))
                .or_insert(line);
        }
        Ok(true)
    }

    /// # Errors
    /// A property is left that may affect who can log in.
    pub(super) fn finish(self) -> Result<(), String> {
        const IRRELEVANT: [&str; 7] = [
            "cach",
            "session",
            "pool",
            "timeout",
            "referral",
            "rememberme",
            "subjectdao",
        ];
        let matters = |name: &str| {
            !IRRELEVANT
                .iter()
                .any(|word| name.to_lowercase().contains(word))
        };
        match self.properties.iter().find(|(name, _)| matters(name)) {
            Some((_, line)) => Err(line.error("this property is not supported: remove it")),
            None => Ok(()),
        }
    }
}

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

    pub(super) fn add(&mut self, mut line: Line) -> Result<(), String> {
        let Some((name, property)) = line.key.split_once('.') else {
            return self.define(&line);
        };
        let property = property.to_owned();
        let object = self.0.iter_mut().rfind(|object| object.name == name);
        let object = object.ok_or_else(|| line.error("no earlier line defines this object"))?;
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

    fn define(&mut self, line: &Line) -> Result<(), String> {
        let class = Class::named(&line.value).ok_or_else(|| {
            line.error(
                "this class is not supported; Doyen has JndiLdapRealm, DefaultLdapRealm, \
                 LdapGroupRealm, JndiLdapContextFactory and Sha256CredentialsMatcher",
            )
        })?;
        if self.0.iter().any(|object| object.name == line.key) {
            return Err(line.error("an object of this name exists already"));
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

    /// The realms that are in use, in order.
    pub(super) fn realms(&self) -> Result<Vec<Object>, String> {
        let is_realm = |object: &Object| {
            matches!(
                object.class,
                Class::IniRealm | Class::LdapRealm | Class::LdapGroupRealm
            )
        };
        let mut manager = self.0[0].clone();
        let listed = manager.take("realms").or_else(|| manager.take("realm"));
        manager.finish()?;
        let Some(line) = listed else {
            return Ok(self
                .0
                .iter()
                .filter(|object| is_realm(object))
                .cloned()
                .collect());
        };
        let realm = |reference: &str| {
            let found = self.referred_to(reference.trim()).filter(is_realm);
            found.ok_or_else(|| line.error("expected a list of realms, each as $NAME"))
        };
        line.value.split(',').map(realm).collect()
    }
}
