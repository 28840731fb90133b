//! `--config site.conf`: the cluster that a real server's configuration file describes.
//!
//! The simulator has no HOCON parser and no table of keys. It asks `doyen config check`, so a file
//! means here what it means to a server, and is refused in the server's words.

use super::{note, suite_of};
use crate::run::suite::Suite;
use crate::schedule::generate::profile::Between;
use crate::schedule::model::{At, Setting, StoreProfile};
use crate::schedule::names::{self, SETTINGS};
use crate::schedule::settings::{
    self, QUORUM_SIZE, SETTING_NUMBER_MAX, SETTING_TIME_MAX, STRATEGY,
};
use anyhow::{Context as _, Result, anyhow, bail};
use doyen_core::config::{Config, Strategy};
use serde::Deserialize;
use serde_json::{Map, Value, json};
use std::collections::BTreeMap;
use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

const WHERE_DOYEN_IS: &str = "put the `doyen` of this release beside `doyen-sim` or on PATH, or \
    name it in DOYEN_BIN";

/// What the simulator takes from a server's file. It has no address, path or secret.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct SiteConfig {
    /// The number of servers.
    pub(super) servers: u32,
    /// The model of the site's store.
    pub(super) store: StoreProfile,
    /// The settings that differ from the defaults.
    pub(super) settings: BTreeMap<String, Setting>,
    /// The names of all settings that the file decides, also by leaving them at their default.
    decided: Vec<String>,
}

/// The part of `doyen config check --json` that is read here.
#[derive(Deserialize)]
struct Check {
    errors: Vec<Problem>,
    unknown: Vec<UnknownKey>,
    notes: Vec<String>,
    effective: Option<Effective>,
}

#[derive(Deserialize)]
struct Problem {
    place: Option<String>,
    key: Option<String>,
    message: String,
}

#[derive(Deserialize)]
struct UnknownKey {
    key: String,
    place: String,
    hint: Option<String>,
}

#[derive(Deserialize)]
struct Effective {
    servers: u32,
    store: String,
    #[serde(deserialize_with = "names::settings")]
    settings: BTreeMap<String, Setting>,
}

/// The suite in a file, or the default one, with a server's configuration applied to it.
pub(super) fn suite_with(suite: Option<&Path>, config: Option<&Path>) -> Result<Suite> {
    let mut suite = suite_of(suite)?;
    if let Some(file) = config {
        SiteConfig::read(file)?.apply(&mut suite);
    }
    Ok(suite)
}

/// Refuses `--config` for a schedule that is not generated from a seed: it would have no effect.
pub(super) fn require_seed(what: &str, config: Option<&Path>) -> Result<()> {
    let seed = what.strip_prefix("seed-").unwrap_or(what).parse::<u64>();
    if config.is_some() && seed.is_err() {
        bail!(
            "--config applies to seeds, and the schedule {what} has its own servers and settings: \
             leave out --config"
        );
    }
    Ok(())
}

impl SiteConfig {
    /// Reads a server's file, and prints what was taken from it.
    pub(super) fn read(file: &Path) -> Result<Self> {
        let name = file.display();
        let check = check(file).with_context(|| format!("--config {name}"))?;
        let Some(effective) = check.effective else {
            bail!(refusal(file, &check.errors));
        };
        // A misspelt key or a missing include may leave a setting at its default.
        for UnknownKey { key, place, hint } in &check.unknown {
            let hint = hint.as_ref().map(|hint| format!("; did you mean {hint}?"));
            note(&format!(
                "{place}: unknown key {key}{}",
                hint.unwrap_or_default()
            ));
        }
        check.notes.iter().for_each(|text| note(text));
        let store = effective.store.clone();
        let site = Self::of(effective);
        let mut suite = Suite::default();
        site.apply(&mut suite);
        let valid = suite.profile.validate();
        valid.with_context(|| format!("--config {name}: cannot be simulated"))?;
        note(&format!("{name}: {}", site.describe(&store)));
        Ok(site)
    }

    fn of(effective: Effective) -> Self {
        let decided = effective.settings.keys().cloned().collect();
        let changed = effective.settings.into_iter();
        let changed = changed.filter(|(name, value)| !is_default(name, value));
        let settings = changed.map(|(name, value)| {
            let value = within_limits(&name, value);
            (name, value)
        });
        Self {
            servers: effective.servers,
            // PostgreSQL has no model of its own. ZooKeeper's is the remote one, and promises less.
            store: match effective.store.as_str() {
                "embedded" => StoreProfile::Local,
                _ => StoreProfile::Zookeeper,
            },
            settings: settings.collect(),
            decided,
        }
    }

    /// Makes a suite generate this cluster. The suite keeps its workload, its faults, and the
    /// settings that no server's file can change.
    pub(super) fn apply(&self, suite: &mut Suite) {
        let profile = &mut suite.profile;
        for name in &self.decided {
            let of_suite = profile.settings.remove(name);
            if of_suite.is_some_and(|value| self.settings.get(name) != Some(&value)) {
                let name = SETTINGS.clear(name);
                note(&format!("--config replaces the suite's setting {name}"));
            }
        }
        profile.settings.extend(self.settings.clone());
        profile.vary_settings = false;
        profile.store = Some(self.store);
        profile.servers = Between::new(self.servers, self.servers);
        profile.names = (1..=self.servers).map(|n| format!("s{n}")).collect();
        profile.seed_list.clone_from(&profile.names);
        // One site cannot reach every counter: a single server has no partition, for example.
        suite.sometimes.get_or_insert_default();
    }

    /// What a report records.
    pub(super) fn values(&self) -> Map<String, Value> {
        let cluster = [
            ("servers", json!(self.servers)),
            ("store", json!(self.store)),
        ];
        let settings = self.settings.iter();
        let settings = settings.map(|(name, value)| (SETTINGS.clear(name), json!(value)));
        let all = cluster.into_iter().chain(settings);
        all.map(|(name, value)| (name.to_owned(), value)).collect()
    }

    fn describe(&self, store: &str) -> String {
        let servers = match self.servers {
            1 => "1 server".to_owned(),
            count => format!("{count} servers"),
        };
        let model = json!(self.store);
        let mut text = format!("{servers}, store {store} (model {model}), default settings");
        if !self.settings.is_empty() {
            text.push_str(" except");
        }
        for (name, value) in &self.settings {
            text.push_str(&format!("\n  {} = {}", SETTINGS.clear(name), json!(value)));
        }
        text
    }
}

fn is_default(name: &str, value: &Setting) -> bool {
    let default = Config::new(Vec::new());
    match name {
        // A schedule cannot say "no queue" except by leaving the setting out.
        "queued-per-context" => *value == Setting::Number(default.limits.queued_per_context.into()),
        STRATEGY => *value == Setting::Word(Strategy::default().name().to_owned()),
        QUORUM_SIZE => false,
        _ => {
            let mut config = default.clone();
            let setting = BTreeMap::from([(name.to_owned(), value.clone())]);
            settings::apply(&mut config, &setting).is_ok() && config == default
        }
    }
}

/// The nearest value that a schedule can hold. No run is long or busy enough to distinguish them.
fn within_limits(name: &str, value: Setting) -> Setting {
    let nearest = match &value {
        Setting::Time(time) => Setting::Time((*time).clamp(At(1), SETTING_TIME_MAX)),
        Setting::Number(number) => Setting::Number((*number).min(SETTING_NUMBER_MAX)),
        _ => return value,
    };
    if nearest != value {
        let name = SETTINGS.clear(name);
        let value = json!(value);
        let nearest = json!(nearest);
        note(&format!("{name} = {value} is simulated as {nearest}"));
    }
    nearest
}

/// The server's own messages, one on each line.
fn refusal(file: &Path, errors: &[Problem]) -> String {
    let mut text = format!("a server would not start with {}:", file.display());
    for error in errors {
        let parts = [&error.place, &error.key].into_iter().flatten();
        let parts: Vec<&str> = parts.chain([&error.message]).map(String::as_str).collect();
        text.push_str(&format!("\n  {}", parts.join(": ")));
        if error.message.contains("environment variable") {
            text.push_str("\n  If the variable holds a secret, set it to any placeholder here.");
        }
    }
    text
}

fn check(file: &Path) -> Result<Check> {
    let doyen = doyen();
    let mut config = OsString::from("--config=");
    config.push(file);
    let mut command = Command::new(&doyen);
    command.args(["config", "check", "--json", "--skip-host-checks"]);
    // The file may be /dev/stdin.
    let output = command.arg(config).stdin(Stdio::inherit()).output();
    let doyen = doyen.display();
    let output = output.map_err(|error| {
        anyhow!("cannot run `{doyen}`, which reads the file: {error}; {WHERE_DOYEN_IS}")
    })?;
    serde_json::from_slice(&output.stdout).map_err(|error| {
        let stderr = String::from_utf8_lossy(&output.stderr);
        let cause = stderr.lines().next().map(str::to_owned);
        let cause = cause.unwrap_or_else(|| error.to_string());
        anyhow!("`{doyen} config check` gave no settings ({cause}); {WHERE_DOYEN_IS}")
    })
}

/// DOYEN_BIN, or the `doyen` beside this program, or the one on PATH.
fn doyen() -> PathBuf {
    let named = std::env::var_os("DOYEN_BIN").filter(|path| !path.is_empty());
    let beside = || {
        let path = std::env::current_exe().ok()?.with_file_name("doyen");
        path.is_file().then_some(path)
    };
    let found = named.map(PathBuf::from).or_else(beside);
    found.unwrap_or_else(|| "doyen".into())
}
