//! The context settings that Doyen itself reads: what they may be, and what is probably a mistake.
//!
//! The server's file and requests get the same checks.

pub(super) mod file;
pub mod grace;
pub mod restart;
pub mod result_limit;
pub mod spare;

use super::features::lifecycle::PLACEMENTS;
use super::keys;
use super::spark_settings::spark_key;
use super::units::{duration, missing_unit};
use doyen_core::config::switch;
use doyen_core::jobs::application::Tag;
use doyen_core::records::server_state;
use doyen_support::text::cut;
use serde_json::Value;
use std::collections::BTreeMap;

/// Settings by their dotted names.
pub type Flat<'a> = BTreeMap<&'a str, &'a Value>;

/// Why a setting is lost that is not for Spark, whose keys may be prefixes of each other.
pub const HIDDEN: &str =
    "HOCON drops it, because a longer or shorter key follows: remove or rename one of the two";

const ENGINES: [&str; 2] = ["spark", "process"];
const FLAGS: [&str; 7] = [
    "doyen.application.exact",
    "doyen.class-data-sharing",
    "doyen.link-files",
    "doyen.sql.keep-caches",
    "doyen.validate",
    "stop-context-on-job-error",
    "spark.session.hive.enabled",
];
const LIMITS: [&str; 2] = ["doyen.idle-timeout", "doyen.max-age"];
const NAMED_OBJECT_TIMEOUT: &str = "doyen.named-object-creation-timeout";
/// The known settings that no other list has.
const OTHERS: [&str; 15] = [
    "doyen.engine",
    "doyen.jvm-dir",
    "doyen.placement",
    NAMED_OBJECT_TIMEOUT,
    "context-factory",
    "context-init-timeout",
    "dependent-jar-uris",
    "forked-jvm-init-timeout",
    "memory-per-node",
    "num-cpu-cores",
    "python.executable",
    "python.paths",
    "streaming.batch_interval",
    "streaming.stopGracefully",
    "streaming.stopSparkContext",
];
/// Longer names are cut in messages, and resemble no known one.
const NAME_CHARS_MAX: usize = 100;

/// Why a context's settings are refused.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum SettingError {
    #[error("context setting {name} is {value}: it may be {expected}")]
    Invalid {
        name: String,
        value: Value,
        expected: String,
    },
    #[error("context setting {0} is unknown: the settings of restarts are {known}", known = restart::SETTINGS.join(", "))]
    UnknownOfRestarts(String),
    #[error("a spare cannot run as a proxy user: remove {0}")]
    ProxyUserInPool(String),
}

impl SettingError {
    fn invalid(name: &str, value: &Value, expected: impl Into<String>) -> Self {
        Self::Invalid {
            name: name.to_owned(),
            value: value.clone(),
            expected: expected.into(),
        }
    }
}

/// Checks all but the restart policy, which [`restart::resolve`] checks.
///
/// # Errors
/// Which setting is invalid, and what it may be.
pub fn check(settings: &Flat<'_>) -> Result<(), SettingError> {
    result_limit::of(settings.get(result_limit::SETTING).copied())?;
    grace::of(settings.get(grace::SETTING).copied())?;
    for (&name, &value) in settings {
        let is_among = |words: &[&str]| words.iter().any(|word| value == word);
        let expected = match name {
            "doyen.engine" if !value.is_null() && !is_among(&ENGINES) => ENGINES.join(" or "),
            "doyen.placement" if !is_among(PLACEMENTS) => {
                format!("one of {}", PLACEMENTS.join(", "))
            }
            _ if FLAGS.contains(&name) && !is_flag(value) => "true or false".to_owned(),
            _ if LIMITS.contains(&name) && !is_limit(value) => {
                "off, or a duration above 0 such as 30m".to_owned()
            }
            _ if imitates_tag(name, value) => {
                "tags that do not have the form of Doyen's own, doyen_N_N_N_N".to_owned()
            }
            _ => continue,
        };
        return Err(SettingError::invalid(name, value, expected));
    }
    Ok(())
}

/// YARN keeps tags in lower case and without order, so a server could not tell which is its own.
fn imitates_tag(name: &str, value: &Value) -> bool {
    let is_tags = spark_key(name).is_some_and(|found| found.key == "spark.yarn.tags");
    let has_tag = |text: &str| {
        let mut words = text.split(|c: char| c == ',' || c <= ' ' || c.is_whitespace());
        words.any(|word| word.to_lowercase().parse::<Tag>().is_ok())
    };
    let items = value.as_array().into_iter().flatten().chain([value]);
    is_tags && items.filter_map(Value::as_str).any(has_tag)
}

/// A warning, with the setting's name, if it is accepted but probably does not do what was meant.
pub fn warning(name: &str, value: &Value) -> Option<String> {
    if value.is_null() || value.is_object() || spark_key(name).is_some() {
        return None;
    }
    if server_state::is_reserved(name) {
        let name = cut(name, NAME_CHARS_MAX);
        return Some(format!("{name} is ignored: only the server sets it"));
    }
    let mut durations = LIMITS.iter().chain(&restart::DURATIONS);
    if name == NAMED_OBJECT_TIMEOUT
        || name.ends_with("-init-timeout")
        || durations.any(|known| *known == name)
    {
        let text = value
            .as_str()
            .map_or_else(|| value.to_string(), str::to_owned);
        let unit = missing_unit(&cut(&text, NAME_CHARS_MAX)).map(|why| format!("{name}: {why}"));
        let lease = duration(&text).filter(|_| name == restart::LEASE);
        return unit.or_else(|| restart::short_lease(lease?));
    }
    if known().any(|known| known == name) {
        return None;
    }
    let name = cut(name, NAME_CHARS_MAX);
    // Jobs may read any setting outside `doyen`, so there only a close likeness counts.
    let is_ours = name.starts_with("doyen.");
    let hint = match nearest(&name, if is_ours { 4 } else { 2 }) {
        _ if is_ours && keys::row(&name).is_some() => {
            "; it belongs at the top level of the server's file".to_owned()
        }
        Some(known) => format!("; did you mean {known}?"),
        None if is_ours => String::new(),
        None => return None,
    };
    Some(format!(
        "{name} is not a context setting that Doyen knows{hint}"
    ))
}

pub(crate) fn known() -> impl Iterator<Item = &'static str> {
    let lists = OTHERS.into_iter().chain(FLAGS).chain(LIMITS);
    lists
        .chain(restart::SETTINGS)
        .chain([result_limit::SETTING, grace::SETTING])
}

/// The known setting that is at most `distance_max` edits away, or has `doyen.` in front of this.
fn nearest(name: &str, distance_max: usize) -> Option<&'static str> {
    let lower = name.to_ascii_lowercase();
    let length = lower.chars().count();
    let distance = |known: &str| {
        // A single word, such as `engine`, may well be a job's own.
        if known.strip_prefix("doyen.") == Some(name) && name.contains(['-', '.']) {
            return 0;
        }
        // The comparison is quadratic, and a request may have thousands of names.
        if length.abs_diff(known.len()) > distance_max {
            return usize::MAX;
        }
        strsim::osa_distance(&lower, &known.to_ascii_lowercase())
    };
    let (distance, known) = known().map(|known| (distance(known), known)).min()?;
    (distance <= distance_max).then_some(known)
}

fn is_flag(value: &Value) -> bool {
    value.is_boolean() || value.as_str().and_then(switch).is_some()
}

fn is_limit(value: &Value) -> bool {
    match value {
        Value::String(text) => {
            text == "off" || duration(text).is_some_and(|limit| !limit.is_zero())
        }
        number => number.as_u64().is_some_and(|millis| millis > 0),
    }
}
