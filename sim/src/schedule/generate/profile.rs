//! A profile controls the generator: the servers of a run, its fixed settings, the frequency of
//! each kind of fault, and its length.

use super::only::{RECORD_LOST, STORE_ROLLBACK};
use super::selection::FEATURES;
use super::{strategies, swarm};
use crate::schedule::check::{FAULTS_MAX, NAME_MAX, SERVERS_MAX, TIME_MAX};
use crate::schedule::model::{At, Setting, StoreProfile, Target};
use crate::schedule::{names, settings};
use doyen_core::config::Config;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The maximum number of generated requests in a run. A tenth of it is the maximum number of
/// contexts.
pub const DRAWN_MAX: u32 = 500;
/// The earliest heal that a profile may set.
pub const HEAL_MIN: At = At::from_secs(10);
/// The maximum weight.
pub const WEIGHT_MAX: u32 = 10_000;

/// An inclusive range.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(
    deny_unknown_fields,
    rename_all = "kebab-case",
    expecting = "expected a range like `{ min = 1, max = 3 }`"
)]
pub struct Between {
    /// The minimum.
    #[serde(alias = "min")]
    pub least: u32,
    /// The maximum.
    #[serde(alias = "max")]
    pub most: u32,
}

impl Between {
    /// The range from a minimum to a maximum.
    #[must_use]
    pub const fn new(min: u32, max: u32) -> Self {
        Self {
            least: min,
            most: max,
        }
    }
}

/// Controls how schedules are generated. Every field has a default.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "ProfileFile", rename_all = "kebab-case")]
pub struct Profile {
    /// The number of servers. Default: `{ min = 1, max = 5 }`, usually 3. More than 16 need the
    /// setting `members-max`.
    pub servers: Between,
    /// The number of contexts, each with a driver. Default: 0 to 4, usually 2.
    pub contexts: Between,
    /// The number of client requests, besides those that create the contexts. Default: 4 to 20.
    pub asks: Between,
    /// The number of faults; a combination counts as one. Default: 0 to 9.
    pub faults: Between,
    /// The servers' names, in the order of the seed list. Further servers are named `s1`, `s2` and
    /// so on.
    pub names: Vec<String>,
    /// The seed nodes of every server. By default all servers, and in some runs lists that differ.
    pub seed_list: Vec<String>,
    /// Settings that every run has. `strategy = "random"` draws a strategy for each run, and in
    /// some runs for single servers; the faults of a seed stay the same.
    pub settings: BTreeMap<String, Setting>,
    /// Whether the other settings are randomised. Drivers are then declared lost after 8 to 60 s.
    /// Default: `true`.
    pub vary_settings: bool,
    /// The model of the store: `local` or `zookeeper`. By default both occur.
    pub store: Option<StoreProfile>,
    /// The relative frequencies of faults, combinations and topologies, by name. 0 disables a
    /// fault, also within combinations. For a feature, the percentage of runs.
    pub weights: BTreeMap<String, u32>,
    /// Whether each run gets a random subset of the faults, with random weights. Default: `true`.
    pub swarm: bool,
    /// When all faults end. By default it is derived from the settings.
    pub heal: Option<At>,
}

impl Default for Profile {
    fn default() -> Self {
        Self {
            servers: Between::new(1, 5),
            contexts: Between::new(0, 4),
            asks: Between::new(4, 20),
            faults: Between::new(0, 9),
            names: Vec::new(),
            seed_list: Vec::new(),
            settings: BTreeMap::new(),
            vary_settings: true,
            store: None,
            weights: BTreeMap::new(),
            swarm: true,
            heal: None,
        }
    }
}

/// The keys of a profile in a file: those of [`Profile`], and `only`.
#[derive(Default, Deserialize)]
#[serde(
    default,
    deny_unknown_fields,
    rename_all = "kebab-case",
    expecting = "a table"
)]
struct ProfileFile {
    servers: Option<Between>,
    contexts: Option<Between>,
    #[serde(alias = "requests")]
    asks: Option<Between>,
    faults: Option<Between>,
    names: Vec<String>,
    seed_list: Vec<String>,
    #[serde(deserialize_with = "names::settings")]
    settings: BTreeMap<String, Setting>,
    vary_settings: Option<bool>,
    store: Option<StoreProfile>,
    #[serde(deserialize_with = "names::weights")]
    weights: BTreeMap<String, u32>,
    swarm: Option<bool>,
    heal: Option<At>,
    /// The only kinds of fault that runs may have. Combinations then occur only if `weights` names
    /// them. Combinations and features lose their faults of other kinds; features keep their
    /// requests, loads, store capacity and abusive drivers. `manager`, `store-rollback` and
    /// `record-lost` give the feature that generates them the weight 100, unless it has one.
    /// `crash-point` has all its actions, but `store-clock-jumps` also needs `store-clock-step`.
    only: Option<Vec<String>>,
}

impl TryFrom<ProfileFile> for Profile {
    type Error = ProfileError;

    fn try_from(file: ProfileFile) -> Result<Self, ProfileError> {
        let default = Self::default();
        let profile = Self {
            servers: file.servers.unwrap_or(default.servers),
            contexts: file.contexts.unwrap_or(default.contexts),
            asks: file.asks.unwrap_or(default.asks),
            faults: file.faults.unwrap_or(default.faults),
            names: file.names,
            seed_list: file.seed_list,
            settings: file.settings,
            vary_settings: file.vary_settings.unwrap_or(default.vary_settings),
            store: file.store,
            weights: file.weights,
            swarm: file.swarm.unwrap_or(default.swarm),
            heal: file.heal,
        };
        match file.only {
            Some(kinds) => profile.only(&kinds.iter().map(String::as_str).collect::<Vec<_>>()),
            None => Ok(profile),
        }
    }
}

/// Why a profile is invalid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("`{key}`: {what}")]
pub struct ProfileError {
    /// The key with the invalid value.
    pub key: String,
    /// What is wrong and what was expected.
    pub what: String,
}

/// A validated profile, from which schedules can be generated.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ValidProfile(Profile);

impl ValidProfile {
    /// The profile.
    #[must_use]
    pub const fn get(&self) -> &Profile {
        &self.0
    }
}

impl Profile {
    /// Validates the profile.
    ///
    /// # Errors
    /// [`ProfileError`] for the first invalid value.
    pub fn validate(mut self) -> Result<ValidProfile, ProfileError> {
        self = self.with_released_names()?;
        let servers_max = u32::try_from(SERVERS_MAX).unwrap_or(u32::MAX);
        let faults_max = u32::try_from(FAULTS_MAX).unwrap_or(u32::MAX) / 10;
        for (key, range, min, max) in [
            ("servers", self.servers, 1, servers_max),
            ("contexts", self.contexts, 0, DRAWN_MAX / 10),
            ("asks", self.asks, 0, DRAWN_MAX),
            ("faults", self.faults, 0, faults_max),
        ] {
            if range.least < min || range.most > max || range.least > range.most {
                let what = format!(
                    "from {} to {}: expected a range within {min} to {max}",
                    range.least, range.most
                );
                return Err(wrong(key, what));
            }
        }
        if let Some(heal) = self.heal
            && (heal < HEAL_MIN || heal > At(TIME_MAX.0 / 2))
        {
            let what = format!("`{heal}`: expected {HEAL_MIN} to {}", At(TIME_MAX.0 / 2));
            return Err(wrong("heal", what));
        }
        self.check_names()?;
        self.check_weights()?;
        let mut config = Config::new(Vec::new());
        settings::apply(&mut config, &self.settings)
            .and_then(|()| {
                if !strategies::is_random(&self.settings) {
                    settings::strategy_of(&self.settings, None)?;
                }
                let max = config.limits.members_max;
                if self.servers.most as usize > max {
                    let what = format!(
                        "members-max is {max}, and up to {} servers take part: use fewer, or \
                         raise `settings.members-max` in a suite",
                        self.servers.most
                    );
                    return Err(settings::SettingError::Rule(what));
                }
                let valid = config.validate();
                valid.map_err(|error| settings::SettingError::Rule(error.to_string()))
            })
            .map_err(|error| {
                let name = error.name().map(|name| format!(".{name}"));
                wrong(
                    &format!("settings{}", name.unwrap_or_default()),
                    error.to_string(),
                )
            })?;
        Ok(ValidProfile(self))
    }

    /// A profile that was built in Rust may use the clear names, as a file may.
    pub(super) fn with_released_names(mut self) -> Result<Self, ProfileError> {
        // `only` and `cluster_alone` write their zeros under the released names.
        for (clear, released) in names::FAULTS.0 {
            if self.weights.contains_key(*clear) && self.excludes(released) {
                self.weights.remove(*released);
            }
        }
        let weights = names::FAULTS.translate(self.weights);
        self.weights = weights.map_err(|error| wrong("weights", error.to_string()))?;
        let settings = names::SETTINGS.translate(self.settings);
        self.settings = settings.map_err(|error| wrong("settings", error.to_string()))?;
        Ok(self)
    }

    fn check_names(&self) -> Result<(), ProfileError> {
        let mut known = BTreeSet::new();
        for name in &self.names {
            let plain = matches!(Target::try_from(name.clone()), Ok(Target::Named(_)));
            if !plain || name.len() > NAME_MAX || !known.insert(name) {
                let what = format!(
                    "`{name}`: server names must be unique, consist of letters, digits, `-` and `_`, \
                     and not be a role such as `oldest`"
                );
                return Err(wrong("names", what));
            }
        }
        let all = self.server_names(self.servers.least);
        let mut seeds = BTreeSet::new();
        for seed in &self.seed_list {
            if !all.contains(seed) || !seeds.insert(seed) {
                let what = format!(
                    "`{seed}`: expected servers that take part in every run, each once: `{}`; see \
                     `servers` and `names`",
                    all.join("`, `")
                );
                return Err(wrong("seed-list", what));
            }
        }
        Ok(())
    }

    fn check_weights(&self) -> Result<(), ProfileError> {
        let known = swarm::names();
        for (name, weight) in &self.weights {
            let key = format!("weights.{name}");
            if [STORE_ROLLBACK, RECORD_LOST].contains(&name.as_str()) {
                if *weight == 0 {
                    continue;
                }
                let what = format!("`{weight}`: expected 0; `weights.damage` sets its frequency");
                return Err(wrong(&key, what));
            }
            if !known.contains(&name.as_str()) {
                let what = format!(
                    "unknown fault: expected one of {}",
                    names::FAULTS.list(&known)
                );
                return Err(wrong(&key, what));
            }
            let is_percentage = FEATURES
                .iter()
                .any(|feature| key == format!("weights.{feature}"));
            let limit = if is_percentage { 100 } else { WEIGHT_MAX };
            if *weight > limit {
                return Err(wrong(&key, format!("`{weight}`: the limit is {limit}")));
            }
        }
        Ok(())
    }

    /// Whether this kind of fault has the weight 0.
    pub(super) fn excludes(&self, kind: &str) -> bool {
        self.weights.get(kind) == Some(&0)
    }

    /// Whether the generator may choose this setting.
    pub(super) fn leaves_open(&self, setting: &str) -> bool {
        self.vary_settings && !self.settings.contains_key(setting)
    }

    /// The names of the first `count` servers.
    pub(super) fn server_names(&self, count: u32) -> Vec<String> {
        let count = usize::try_from(count).unwrap_or(SERVERS_MAX);
        let mut names: Vec<_> = self.names.iter().take(count).cloned().collect();
        let mut number = 0_u32;
        while names.len() < count {
            number = number.saturating_add(1);
            let name = format!("s{number}");
            if !names.contains(&name) {
                names.push(name);
            }
        }
        names
    }
}

pub(super) fn wrong(key: &str, what: String) -> ProfileError {
    ProfileError {
        key: key.to_owned(),
        what,
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "only tests use it")]
mod tests {
    use super::*;

    fn read(text: &str) -> Profile {
        toml::from_str(text).unwrap()
    }

    #[test]
    fn missing_keys_have_defaults() {
        let text = "servers = { least = 3, most = 3 }\nnames = [\"a\", \"b\"]\n\
                    seed-list = [\"b\", \"s1\"]\nsettings.stable-after = \"30s\"\nweights.cut = 0\n";
        let profile = read(text);
        assert_eq!(profile.contexts, Profile::default().contexts);
        assert_eq!(profile.server_names(3), ["a", "b", "s1"]);
        let again = read(&toml::to_string(&profile).unwrap());
        assert_eq!(again, profile);
        assert!(profile.validate().is_ok());
    }

    #[test]
    fn rust_profile_takes_clear_names() {
        let file = read("weights.partition = 90\nsettings.unreachable-after = \"4s\"");
        let mut profile = Profile::default();
        profile.weights.insert("partition".into(), 90);
        let time = file.settings["detection"].clone();
        profile.settings.insert("unreachable-after".into(), time);
        assert_eq!(profile.clone().validate().unwrap().get(), &file);
        assert_eq!(profile.clone().only(&["cut"]), file.clone().only(&["cut"]));
        profile.weights.insert("cut".into(), 0);
        assert_eq!(profile.clone().validate().unwrap().get(), &file);
        profile.weights.insert("cut".into(), 1);
        assert!(
            profile
                .validate()
                .unwrap_err()
                .what
                .contains("mean the same")
        );
    }

    #[test]
    fn errors_name_their_key() {
        for (text, key, words) in [
            (
                "servers = { least = 0, most = 3 }",
                "servers",
                "within 1 to 64",
            ),
            ("faults = { least = 3, most = 2 }", "faults", "from 3 to 2"),
            ("heal = \"1s\"", "heal", "expected 10s to 1800s"),
            ("names = [\"oldest\"]", "names", "not be a role"),
            (
                "seed-list = [\"s2\"]",
                "seed-list",
                "take part in every run, each once: `s1`",
            ),
            (
                "weights.cuts = 1",
                "weights.cuts",
                "expected one of `partition`, `flap`",
            ),
            ("weights.cut = 99999", "weights.cut", "the limit is 10000"),
            ("settings.stable = 1", "settings.stable", "unknown setting"),
            (
                "settings.stable-after = \"9s\"",
                "settings",
                "2 × detection (10000 ms)",
            ),
        ] {
            let error = read(text).validate().unwrap_err();
            assert_eq!(error.key, key);
            assert!(error.what.contains(words), "{error}");
        }
        assert!(toml::from_str::<Profile>("server = 3").is_err());
    }
}
