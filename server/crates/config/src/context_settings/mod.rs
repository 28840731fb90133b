//! The context settings that Doyen itself reads: what they may be, and what is probably a mistake.
//!
//! The server's file and requests get the same checks. An invalid value is a 400 in a request, an
//! error in `spark.context-settings`, and in `spark.contexts` a warning that this context will not
//! start. An unknown setting below `doyen`, a name that nearly matches a known one, and a duration
//! without a unit (which means milliseconds) get a warning.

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
use doyen_core::records::{server_state, time_limit};
use doyen_support::text::cut;
use serde_json::Value;
use std::collections::BTreeMap;

/// Settings by their dotted names.
pub type Flat<'a> = BTreeMap<&'a str, &'a Value>;

/// Why a setting is lost that is not for Spark, whose keys may be prefixes of each other.
pub const HIDDEN: &str =
    "HOCON drops it, because a longer or shorter key follows: remove or rename one of the two";

// The manual's page "Context settings" shows this table, and its links start there.
//
// | setting | default | meaning |
// | --- | --- | --- |
// | `doyen.engine` | `spark` | or [`process`](../jobs/classes.md#executables). The server gives the context of an [application](../jobs/applications.md) the value `application` |
// | `doyen.validate` | `false` | whether an [executable](../jobs/classes.md#executables) is first called with `--validate` |
// | `spark.home` | `SPARK_HOME`, else the PySpark of `python.executable` | which Spark; one server can run 3.5 and 4.1 at once |
// | `spark.master` | `local[*]`, up to `spark.cores.max` | with a `local` master, Spark binds to 127.0.0.1 |
// | `num-cpu-cores`, `memory-per-node` | Spark's own | `spark.cores.max` and `spark.executor.memory`, unless the same source sets those |
// | `context-factory` | none: all jobs | [which jobs it admits](../jobs/classes.md#kinds-of-job). One from the server's file always admits Python jobs too, and `DefaultSparkContextFactory` there counts as none |
// | `cp`, `dependent-jar-uris` | | [jars for all jobs](../jobs/dependencies.md#libraries-in-a-shared-context): uploaded names and URIs |
// | `python.executable`, `python.paths` | `python3` | the Python of jobs; more entries of `PYTHONPATH` |
// | `spark.proxy.user` | | as `spark-submit --proxy-user`; with [proxy users](../operations/permissions.md#proxy-users) always the caller |
// | `spark.session.hive.enabled` | on | Hive support, and so [tables that last](../jobs/tables.md); an application's own context has what its code asks for |
// | `doyen.sql.login-is-current-user` | on | whether `current_user()` is the login of whoever runs the query, and not the account of Spark's process |
// | `stop-context-on-job-error` | off; on with `StreamingContextFactory` | the first failed job ends the context |
// | `spark.submit.deployMode` | the server's, else `client` | `cluster` runs its driver [on a worker](../operations/cluster-mode.md); see there for `spark.master.rest.port` and `spark.master.ui.port` |
// | `doyen.placement` | `spread` | [which server launches its driver](../operations/contexts.md#placement) |
// | `doyen.idle-timeout`, `doyen.max-age` | `off` | [when it is stopped](../operations/contexts.md#idle-timeout-and-maximum-age) |
// | `doyen.job-timeout` | `off` | the [time limit](../jobs/queue.md#limit-the-time-of-a-run) of each of its jobs, queries and statements that has none of its own |
// | `doyen.restart.*`, `spark.driver.supervise` | `never` | its [restart policy](../operations/restart.md#settings); not passed to Spark |
// | `streaming.batch_interval`, `streaming.stopGracefully`, `streaming.stopSparkContext` | 1000 (ms), true, true | for DStream jobs |
// | `doyen.sql.max-result-size` | `4g` | the most [rows of one query](../jobs/sql.md#limits), in bytes |
// | `doyen.application.grace-period` | 20 s | how long an application may take to [stop](../jobs/supervision.md#the-grace-period); with a unit, up to 1 h |
// | `doyen.project`, `doyen.requirements`, `doyen.fetch` | | a [project](../jobs/projects.md#rest-python-and-livy), more packages, and paths to fetch; only in the `conf` of an application, a batch or a session |
// | `doyen.link-files` | `false`; `true` for a [session](../livy.md#files) that names files | whether `spark.files`, `spark.submit.pyFiles` and unpacked `spark.archives` are linked into the driver's working folder |
// | `doyen.application.exact` | `false` | whether an application [fails instead of being warned](../jobs/shared-applications.md#warnings-and-exact-runs) where it differs from `spark-submit`; a run can set it too |
// | `doyen.sql.keep-caches` | `false` | whether [cached data frames](../jobs/shared-applications.md#cached-data) outlive their job |
// | `spark.doyen.allowLoss` | `false` | whether Spark Connect's clients may write [tables and files that can be lost](../connect.md#tables-and-files); a session can set it too |
// | `doyen.class-data-sharing` | `on` | whether the JVM starts from a [class data archive](../operations/spares.md#class-data-sharing) |
// | `doyen.jvm-dir` | `DATA-DIR/jvm`, then that of the default data directory, then the package's | where the [job API](../jobs/classes.md#installing) is installed |
// | `doyen.named-object-creation-timeout` | the server's `spark.jobserver.named-object-creation-timeout` | how long a job waits for a named object that another job is creating |
// | `context-init-timeout`, `forked-jvm-init-timeout` | 60 s, 30 s | they count only in the [server's file](configuration.md#contexts-and-jobs); a single context cannot change them |
// | `doyen.class-path`, `doyen.defaulted`, `doyen.defaults`, `doyen.demand`, `doyen.supplied`, `doyen.warnings`, `doyen.spare-*` | | the server stores them itself, and ignores given values. Where uploads are [private](../operations/permissions.md#uploads), a request with `doyen.class-path` is refused, unless the caller has `all-users` |

const ENGINES: [&str; 2] = ["spark", "process"];
pub const HIVE: &str = "spark.session.hive.enabled";
pub const LOGIN_IS_CURRENT_USER: &str = "doyen.sql.login-is-current-user";
const FLAGS: [&str; 8] = [
    "doyen.application.exact",
    "doyen.class-data-sharing",
    "doyen.link-files",
    "doyen.sql.keep-caches",
    "doyen.validate",
    "stop-context-on-job-error",
    HIVE,
    LOGIN_IS_CURRENT_USER,
];
const LIMITS: [&str; 3] = ["doyen.idle-timeout", "doyen.max-age", time_limit::SETTING];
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_setting_is_in_the_manual() {
        let lines = include_str!("mod.rs").lines();
        let first_cells = lines.filter_map(|line| line.strip_prefix("// | ")?.split(" | ").next());
        let listed: String = first_cells.collect();
        for name in known() {
            let is_restart = restart::SETTINGS.contains(&name);
            let row = if is_restart { "doyen.restart.*" } else { name };
            assert!(listed.contains(&format!("`{row}`")), "no row for {name}");
        }
    }
}
