//! Locked settings: the operator's fixed values and maximums for Spark's settings.

mod file;
pub mod spark;

pub(crate) use file::read;

use super::access::AccessSettings;
use crate::key::{KeyDoc, Kind, key};
use crate::report::{Problem, Report};
use crate::spark_settings::masked;
use doyen_auth::Logins;
use spark::{Quantity, Unset};
use std::collections::BTreeMap;
use std::fmt;

const BLOCK: &str = "doyen.locks";

pub(super) const KEYS: &[KeyDoc] = &[key(
    BLOCK,
    Kind::Object,
    "{}",
    "Fixed values and maximums of Spark's settings, under `default` or `roles.NAME`, e.g. { default.max { num-cpu-cores = 8 } }.",
)];

/// By the setting's canonical name.
type Rules = BTreeMap<String, Rule>;

/// All rules of a server.
#[derive(Clone, Debug, Default)]
pub struct Locks {
    default: Rules,
    roles: BTreeMap<String, Role>,
}

#[derive(Clone, Debug)]
struct Role {
    /// File and line.
    place: String,
    rules: Rules,
}

/// What one setting may be.
#[derive(Clone)]
pub struct Rule {
    /// Its key in the configuration.
    name: String,
    limit: Limit,
    value: String,
    quantity: Option<Quantity>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Limit {
    Fixed,
    Max(u64),
    Unlimited,
}

impl Locks {
    /// The rules for a user with these roles, by setting. A value must satisfy one of its rules.
    pub fn of_roles<'a>(&self, roles: impl Iterator<Item = &'a str>) -> BTreeMap<&str, Vec<&Rule>> {
        let mut all = BTreeMap::<&str, Vec<&Rule>>::new();
        for role in roles.filter_map(|role| self.roles.get(role)) {
            for (key, rule) in &role.rules {
                all.entry(key).or_default().push(rule);
            }
        }
        for (key, rule) in &self.default {
            all.entry(key).or_insert_with(|| vec![rule]);
        }
        all.retain(|_, rules| rules.iter().all(|rule| rule.limit != Limit::Unlimited));
        all
    }

    /// Whether the default rules forbid client mode.
    pub(crate) fn requires_cluster_mode(&self) -> bool {
        let rule = self.default.get(spark::DEPLOY_MODE);
        rule.is_some_and(|rule| !rule.allows("client"))
    }

    /// The settings that are fixed for anybody, with their values.
    pub fn fixed(&self) -> impl Iterator<Item = (&str, &str)> {
        let of_roles = self.roles.values().flat_map(|role| &role.rules);
        let rules = self.default.iter().chain(of_roles);
        rules
            .filter(|(_, rule)| rule.is_fixed())
            .map(|(key, rule)| (key.as_str(), rule.value()))
    }

    /// The rules of a misspelt role would apply to no user.
    pub(crate) fn verify(&self, access: &AccessSettings, report: &mut Report) {
        if self.roles.is_empty() || !report.errors.is_empty() {
            return;
        }
        // The check of the logins has reported a file that cannot be used.
        let Ok(logins) = Logins::open(&access.logins) else {
            return;
        };
        let names = logins.names_at_start();
        for (name, role) in &self.roles {
            let problem = if access.logins.is_on() {
                names.check_role(name).err().map(|error| error.to_string())
            } else {
                Some(
                    "roles need authentication: turn on a login, or use doyen.locks.default".into(),
                )
            };
            report.errors.extend(problem.map(|message| Problem {
                place: Some(role.place.clone()),
                key: Some(format!("{BLOCK}.roles.{name}")),
                message,
            }));
        }
    }
}

impl Rule {
    /// The fixed value or the maximum, as Spark reads it.
    pub fn value(&self) -> &str {
        &self.value
    }

    pub fn is_fixed(&self) -> bool {
        self.limit == Limit::Fixed
    }

    pub fn allows(&self, text: &str) -> bool {
        let amount = |text| self.quantity?.parse(text);
        match self.limit {
            Limit::Unlimited => true,
            Limit::Max(max) => amount(text).is_some_and(|amount| amount <= max),
            Limit::Fixed => {
                text == self.value
                    || (amount(text).is_some() && amount(text) == amount(&self.value))
            }
        }
    }

    /// The value for a context that has none, if Spark's default would break this rule.
    pub fn when_unset(&self) -> Option<&str> {
        match (self.limit, self.quantity.map(|quantity| quantity.unset)) {
            (Limit::Unlimited, _) | (Limit::Max(_), Some(Unset::Derived)) => None,
            (Limit::Max(_), Some(Unset::Default(default))) if self.allows(default) => None,
            (Limit::Max(_), Some(Unset::OneOrAll)) => Some("1"),
            _ => Some(&self.value),
        }
    }
}

impl fmt::Display for Rule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let value = masked(&self.name, &self.value.as_str().into());
        write!(f, "{} = {}", self.name, value.as_str().unwrap_or_default())
    }
}

/// A fixed value may be a secret.
impl fmt::Debug for Rule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}
