//! Settings of a schedule, by the names of core's configuration: `stable-after = "7s"`.

use super::model::{At, Schedule, Server, Setting};
use super::names::SETTINGS;
use doyen_core::config::{Config, Limits, Strategy, StrategyError, Times, ValidConfig};
use doyen_core::identity::Address;
use std::collections::BTreeMap;
use std::num::NonZeroUsize;
use std::time::Duration;

/// The maximum of a time setting. A longer time is taken for a typing error.
pub const SETTING_TIME_MAX: At = At::from_secs(100 * 3600);
/// The maximum of a numeric setting. A larger number is taken for a typing error.
pub const SETTING_NUMBER_MAX: u64 = 1_000_000;
/// The port of every simulated server.
pub const PORT: u16 = 2552;
/// The setting that names the split-brain strategy.
pub(crate) const STRATEGY: &str = "strategy";
/// The setting that a cluster of more than 16 servers needs.
pub(crate) const MEMBERS_MAX: &str = "members-max";
/// The setting that static-quorum needs.
pub(crate) const QUORUM_SIZE: &str = "quorum-size";

/// Why settings are invalid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SettingError {
    /// No setting has this name.
    #[error("unknown setting: expected one of {}", SETTINGS.list(&names()))]
    Unknown {
        /// The unknown name.
        name: String,
    },
    /// The value has the wrong type, or is out of range.
    #[error("{found}: expected {expected}")]
    Form {
        /// The setting's name.
        name: String,
        /// The invalid value.
        found: String,
        /// What was expected.
        expected: &'static str,
    },
    /// Two settings contradict each other. The text names both.
    #[error("{0}")]
    Rule(String),
}

impl SettingError {
    /// The name of the invalid setting, unless the error is about two.
    #[must_use]
    pub fn name(&self) -> Option<&str> {
        match self {
            Self::Unknown { name } | Self::Form { name, .. } => Some(name),
            Self::Rule(_) => None,
        }
    }
}

/// The address of the server with this name.
#[must_use]
pub fn address_of(name: &str) -> Address {
    Address::new(name, PORT)
}

/// The configuration of a server, or of a driver if `server` is `None`. It has the schedule's
/// settings, overridden by the server's own, and the server's seed list.
///
/// # Errors
/// [`SettingError`] if a setting is unknown or invalid, or contradicts another.
pub fn config_of(
    schedule: &Schedule,
    server: Option<&Server>,
) -> Result<ValidConfig, SettingError> {
    let own = server.filter(|server| !server.seed_list.is_empty());
    let seeds = match own {
        Some(server) => server
            .seed_list
            .iter()
            .map(|name| address_of(name))
            .collect(),
        None => schedule
            .servers
            .iter()
            .map(|server| address_of(&server.name))
            .collect(),
    };
    let mut config = Config::new(seeds);
    apply(&mut config, &schedule.settings)?;
    if let Some(server) = server {
        apply(&mut config, &server.settings)?;
    }
    let strategy = strategy_of(&schedule.settings, server.map(|server| &server.settings))?;
    let config = config.validate();
    let config = config.map_err(|error| SettingError::Rule(error.to_string()))?;
    Ok(config.with_strategy(strategy))
}

/// The split-brain strategy of the `common` settings, or of a server that has its `own` too.
pub(crate) fn strategy_of(
    common: &BTreeMap<String, Setting>,
    own: Option<&BTreeMap<String, Setting>>,
) -> Result<Strategy, SettingError> {
    let get = |name: &str| own.and_then(|own| own.get(name)).or(common.get(name));
    let size = get(QUORUM_SIZE).map(|size| number_in(QUORUM_SIZE, size));
    let size = size.transpose()?.and_then(NonZeroUsize::new);
    let Some(setting) = get(STRATEGY) else {
        return Ok(Strategy::default());
    };
    Strategy::from_name(strategy_in(setting)?, size).map_err(|error| {
        if error == StrategyError::Unknown {
            form(STRATEGY, setting, STRATEGIES)
        } else {
            SettingError::Rule(error.to_string())
        }
    })
}

/// Applies settings to a configuration. `Config` has no fields for `strategy` and `quorum-size`, so
/// only their types are checked here; [`config_of`] applies them.
///
/// # Errors
/// [`SettingError`] if a setting is unknown or invalid.
pub fn apply(
    config: &mut Config,
    settings: &BTreeMap<String, Setting>,
) -> Result<(), SettingError> {
    for (name, setting) in settings {
        if name == "down-if-alone" {
            let Setting::Switch(on) = setting else {
                return Err(form(name, setting, "`true` or `false`"));
            };
            config.down_if_alone = *on;
        } else if name == STRATEGY {
            strategy_in(setting)?;
        } else if name == QUORUM_SIZE {
            number_in(name, setting)?;
        } else if let Some(field) = time(&mut config.times, name) {
            *field = time_in(name, setting)?;
        } else {
            limit(&mut config.limits, name, setting)?;
        }
    }
    Ok(())
}

const STRATEGIES: &str = "`keep-oldest`, `keep-majority` or `static-quorum`";

fn strategy_in(setting: &Setting) -> Result<&str, SettingError> {
    match setting {
        Setting::Word(word) => Ok(word),
        _ => Err(form(STRATEGY, setting, STRATEGIES)),
    }
}

fn number_in(name: &str, setting: &Setting) -> Result<usize, SettingError> {
    match setting {
        Setting::Number(number) if (1..=SETTING_NUMBER_MAX).contains(number) => {
            Ok(usize::try_from(*number).unwrap_or(usize::MAX))
        }
        _ => Err(form(name, setting, "a whole number from 1 to 1000000")),
    }
}

fn time_in(name: &str, setting: &Setting) -> Result<Duration, SettingError> {
    match setting {
        Setting::Time(at) if *at > At(0) && *at <= SETTING_TIME_MAX => Ok(at.duration()),
        _ => Err(form(
            name,
            setting,
            "a time from `1us` to `360000s`, like `7s`",
        )),
    }
}

fn limit(limits: &mut Limits, name: &str, setting: &Setting) -> Result<(), SettingError> {
    let is_known = LIMITS.contains(&name);
    if !is_known {
        return Err(SettingError::Unknown {
            name: name.to_owned(),
        });
    }
    let size = number_in(name, setting)?;
    match name {
        "calls-max" => limits.calls_max = size,
        "held-max" => limits.held_max = size,
        "members-max" => limits.members_max = size,
        "contexts-max" => limits.contexts_max = size,
        "monitored-by" => limits.monitored_by = size,
        "queued-per-context" => {
            limits.queued_per_context = u32::try_from(size).unwrap_or(u32::MAX);
        }
        _ => limits.jobs_per_context = u32::try_from(size).unwrap_or(u32::MAX),
    }
    Ok(())
}

fn form(name: &str, found: &Setting, expected: &'static str) -> SettingError {
    let found = match found {
        Setting::Switch(on) => format!("`{on}`"),
        Setting::Number(number) => format!("`{number}`"),
        Setting::Time(at) => format!("`{at}`"),
        Setting::Word(word) => format!("`{}`", word.escape_debug()),
    };
    SettingError::Form {
        name: name.to_owned(),
        found,
        expected,
    }
}

const LIMITS: [&str; 7] = [
    "calls-max",
    "held-max",
    "members-max",
    "contexts-max",
    "monitored-by",
    "jobs-per-context",
    "queued-per-context",
];

macro_rules! times {
    ($($name:literal $field:ident),* $(,)?) => {
        const TIMES: &[&str] = &[$($name),*];

        fn time<'a>(times: &'a mut Times, name: &str) -> Option<&'a mut Duration> {
            // Names every field, so that a new one is not forgotten here.
            let Times { $($field),* } = times;
            match name {
                $($name => Some($field),)*
                _ => None,
            }
        }

        /// Raises each time to that of `others`, if that is longer.
        pub(super) fn take_longer(times: &mut Times, others: &Times) {
            $(times.$field = times.$field.max(others.$field);)*
        }
    };
}

times! {
    "beat" beat,
    "slow-beat" slow_beat,
    "beat-renewal" beat_renewal,
    "detection" detection,
    "claim-after" claim_after,
    "challenge-wait" challenge_wait,
    "challenge-pause" challenge_pause,
    "candidate-step" candidate_step,
    "pulse" pulse,
    "hung-after" hung_after,
    "idle-barrier" idle_barrier,
    "vacant-after" vacant_after,
    "stable-after" stable_after,
    "witness-delay" witness_delay,
    "seed-node-timeout" seed_node_timeout,
    "seed-takeover" seed_takeover,
    "refound-after" refound_after,
    "join-retry" join_retry,
    "drain-delay" drain_delay,
    "leave-bound" leave_bound,
    "store-call" store_call,
    "gateway-hold" gateway_hold,
    "client-deadline" client_deadline,
    "driver-take" driver_take,
    "context-init" context_init,
    "context-stop" context_stop,
    "driver-lost-after" driver_lost_after,
    "driver-stamp" driver_stamp,
    "driver-beat" driver_beat,
    "adhoc-idle" adhoc_idle,
    "cleanup-after" cleanup_after,
}

/// The names of all settings.
#[must_use]
pub fn names() -> Vec<&'static str> {
    let others = LIMITS
        .iter()
        .chain(&["down-if-alone", STRATEGY, QUORUM_SIZE]);
    TIMES.iter().chain(others).copied().collect()
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "only tests use it")]
mod tests {
    use super::*;

    fn only_setting(name: &str, setting: Setting) -> BTreeMap<String, Setting> {
        BTreeMap::from([(name.to_owned(), setting)])
    }

    #[test]
    fn every_setting_changes_the_configuration() {
        for name in names() {
            let plain = Config::new(Vec::new());
            let mut config = plain.clone();
            let setting = match name {
                // Not part of `Config`; `tests/sim/lab/strategies.rs` sets them.
                STRATEGY | QUORUM_SIZE => continue,
                "down-if-alone" => Setting::Switch(false),
                name if TIMES.contains(&name) => Setting::Time(At::from_millis(123)),
                _ => Setting::Number(7),
            };
            apply(&mut config, &only_setting(name, setting)).unwrap();
            assert_ne!(config, plain, "{name}");
        }
    }

    #[test]
    fn errors_name_setting_and_expectation() {
        let mut config = Config::new(Vec::new());
        for (name, setting, words) in [
            (
                "stable-afer",
                Setting::Number(1),
                "expected one of `heartbeat-interval`, ",
            ),
            ("detection", Setting::Number(5), "`5`: expected a time"),
            ("detection", Setting::Time(At(0)), "`0s`: expected a time"),
            (
                "held-max",
                Setting::Number(0),
                "`0`: expected a whole number",
            ),
            ("down-if-alone", Setting::Number(1), "`true` or `false`"),
        ] {
            let error = apply(&mut config, &only_setting(name, setting)).unwrap_err();
            assert!(error.to_string().contains(words), "{error}");
            assert_eq!(error.name(), Some(name));
        }
    }
}
