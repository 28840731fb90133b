//! Enforces `doyen.locks`: refuses what a request sets against a rule, and sets what it omits.
//!
//! A role's rule replaces the default rule of that setting. A user whose roles fix different values
//! may name either, and otherwise gets that of the role that is first by name. A rerun gets today's
//! values for what rules had supplied. Configured contexts and pools keep what they set.
//!
//! | a maximum for | supplies, if neither request nor server sets it |
//! | --- | --- |
//! | `spark.cores.max` | the maximum; with the defaults of 0.5, at most 4 |
//! | `spark.dynamicAllocation.maxExecutors`, `spark.executor.pyspark.memory` | the maximum |
//! | `spark.executor.cores` | 1, because a standalone cluster would give all of a worker's |
//! | instances, and the other cores and memory of executors, driver and YARN's master; `maxResultSize` | the default, up to the maximum |
//! | overheads, off-heap size, the minimum and initial number of executors | nothing |
//!
//! A rule for `spark.executor.instances` also covers the counts of dynamic allocation that have no
//! rule. One for `spark.cores.max` covers a request's `local[N]`, and refuses `local[*]`, unless
//! the master is fixed. A size without a unit is in MiB, but in bytes for `maxResultSize` and
//! `offHeap.size`. Negative numbers, `${...}` and a 0 that lifts a limit are refused, and so are
//! overrides by `-D`, `spark.master-provider`, `spark.remote`, `spark.kubernetes.*.request.cores`
//! and `*.memoryOverheadFactor`. An application's files are added to a fixed `spark.jars` or its
//! like.

use super::{Layer, NAME_CHARS_MAX, PROXY_USER};
use crate::Error;
use doyen_auth::caller::Caller;
use doyen_config::features::locks::spark::{
    CORES, DEPLOY_MODE, MASTER, canonical, local_threads, overridden_by,
};
use doyen_config::features::locks::{Locks, Rule};
use doyen_config::spark_settings::spark_key;
use doyen_support::text::cut;
use serde_json::Value;
use std::collections::BTreeMap;

/// The rules for one caller.
pub(crate) struct Policy<'a>(BTreeMap<&'a str, Vec<&'a Rule>>);

impl<'a> Policy<'a> {
    pub(crate) fn of(locks: &'a Locks, caller: &Caller) -> Self {
        let mut rules = locks.of_roles(caller.roles());
        if caller.proxy_user().is_some() {
            rules.remove(PROXY_USER);
        }
        Self(rules)
    }

    /// `settings` is `requested` over the server's defaults. What the operator's own contexts and
    /// pools set stays.
    pub(super) fn enforce(&self, requested: &Layer, settings: &mut Layer) -> Result<(), Error> {
        settings.state.supplied.clear();
        if self.0.is_empty() {
            return Ok(());
        }
        if !requested.is_configured {
            for (path, text) in values(requested) {
                self.check(path, &text)?;
            }
        }
        for (key, rules) in &self.0 {
            let is_asked = values(requested).any(|(path, _)| is_spelling(path, key));
            if !(requested.is_configured && is_asked) {
                complete(key, rules, settings);
            }
            if !is_asked && settings.get(key).is_some() {
                settings.state.supplied.push((*key).to_owned());
            }
        }
        Ok(())
    }

    /// Whether this caller's code never runs on a server's host.
    pub(super) fn requires_cluster_mode(&self) -> bool {
        self.0
            .get(DEPLOY_MODE)
            .is_some_and(|rules| !allows(rules, "client"))
    }

    pub(super) fn has_rule(&self, key: &str) -> bool {
        self.0.contains_key(key)
    }

    /// Checks one setting of a request.
    pub(crate) fn check(&self, path: &str, text: &str) -> Result<(), Error> {
        let key = canonical(path.trim_start_matches('.'));
        // Without Spark, a context runs on a server's host, as in client mode.
        let (key, text) = match (path.trim_start_matches('.'), text.trim()) {
            ("doyen.engine", "process") => (Some(DEPLOY_MODE.to_owned()), "client"),
            _ => (key, text),
        };
        let Some(key) = key.filter(|_| !self.0.is_empty()) else {
            return Ok(());
        };
        let name = cut(path, NAME_CHARS_MAX);
        // On its way to Spark, such a name may be split or trimmed to a locked one.
        if path.starts_with('.') || key.contains(|letter: char| letter == '=' || letter <= ' ') {
            return Err(Error::SettingLocked(format!(
                "the setting {name:?} cannot be checked against doyen.locks: remove any leading dot, \
                 white space and = from its name"
            )));
        }
        let require = |key: &str, value: Option<&str>| match self.0.get(key) {
            Some(rules) if !value.is_some_and(|value| allows(rules, value)) => {
                let rules: Vec<_> = rules.iter().map(ToString::to_string).collect();
                let remedy = match value {
                    Some(_) => "leave it out, or give a value that the rule allows".to_owned(),
                    None => format!("it must not override {key}"),
                };
                Err(Error::SettingLocked(format!(
                    "the setting {name} breaks the rule {}: {remedy}",
                    rules.join(", and the rule ")
                )))
            }
            _ => Ok(()),
        };
        require(&key, Some(text))?;
        if key == MASTER
            && !self.0.contains_key(MASTER)
            && let Some(threads) = local_threads(text)
        {
            require(CORES, Some(threads))?;
        }
        let keeps_others = |key: &str| {
            overridden_by(key)
                .iter()
                .try_for_each(|other| require(other, None))
        };
        if !self.0.contains_key(key.as_str()) {
            keeps_others(&key)?;
        }
        if key.ends_with("JavaOptions") {
            // Spark reads its settings from system properties too.
            for property in text.replace(['"', '\'', '\\'], "").split("-D").skip(1) {
                if let Some(key) = property.split(['=', ' ']).next().and_then(canonical) {
                    require(&key, None)?;
                    keeps_others(&key)?;
                }
            }
        }
        Ok(())
    }
}

/// Makes the value that Spark gets for a key satisfy its rules.
fn complete(key: &str, rules: &[&Rule], settings: &mut Layer) {
    let Some(first) = rules.first() else {
        return;
    };
    let spellings = values(settings).filter(|(path, _)| is_spelling(path, key));
    let ranked = spellings.filter_map(|(path, text)| {
        let is_explicit = !settings.state.is_defaulted(path);
        let found = spark_key(path)?;
        Some((is_explicit, found.key == key, found.rank, text))
    });
    let value = match (ranked.max(), first.when_unset()) {
        (Some((.., text)), _) if !allows(rules, &text) => first.value().to_owned(),
        // Doyen's own readers of a setting take neither a list nor every spelling.
        (Some((.., text)), _) if rules.iter().any(|rule| rule.is_fixed()) => text,
        (Some((true, true, ..)), _) | (_, None) => return,
        // Spark's own files would override a built-in default or a deprecated name.
        (Some((.., text)), Some(_)) => text,
        (None, Some(value)) => value.to_owned(),
    };
    settings.values.retain(|path, _| !is_spelling(path, key));
    settings.set(key, value.into());
}

fn allows(rules: &[&Rule], text: &str) -> bool {
    rules.iter().any(|rule| rule.allows(text))
}

pub(super) fn is_spelling(path: &str, key: &str) -> bool {
    canonical(path).is_some_and(|found| found == key)
}

/// The settings that have a value, with the text that Spark gets.
pub(super) fn values(layer: &Layer) -> impl Iterator<Item = (&str, String)> {
    layer
        .values
        .iter()
        .filter_map(|(path, (_, value))| Some((path.as_str(), text_of(value)?)))
}

fn text_of(value: &Value) -> Option<String> {
    match value {
        Value::Null | Value::Object(_) => None,
        Value::String(text) => Some(text.clone()),
        Value::Bool(_) | Value::Number(_) => Some(value.to_string()),
        Value::Array(items) => {
            let scalars = items.iter().filter(|item| !item.is_array());
            Some(scalars.filter_map(text_of).collect::<Vec<_>>().join(","))
        }
    }
}
