//! The contexts that run at the old site. A process cannot be imported, but its settings can.

use super::report::Outcome;
use super::site::Site;
use super::source::{Error, Result, damaged};
use serde_json::{Map, Value, json};
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::fs::OpenOptions;
use std::io::Write;
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

#[derive(Default)]
pub(super) struct Contexts {
    /// The settings of the named contexts that run, by name; `None` if the source does not show them.
    running: RefCell<BTreeMap<String, Option<Value>>>,
    /// Those that are ad hoc or stopping.
    ignored: RefCell<BTreeSet<String>>,
}

impl Contexts {
    pub(super) async fn collect(&self, site: &Site, id: &str) -> Result<Outcome> {
        let Some(context) = site.metadata.live_context(id).await? else {
            return Ok(Outcome::Gone);
        };
        let parsed = context.config.as_deref().map(serde_json::from_str);
        let mut settings: Option<Map<String, Value>> = parsed.transpose().map_err(damaged)?;
        let is_ignored = match &mut settings {
            Some(settings) => {
                // spark-jobserver adds these two itself.
                settings.remove("context");
                let adhoc = settings.remove("is-adhoc").unwrap_or_default();
                adhoc == true || adhoc == "true" || context.state == "STOPPING"
            }
            None => is_adhoc_name(&context.name),
        };
        if is_ignored {
            self.ignored.borrow_mut().insert(context.name);
            return Ok(Outcome::Gone);
        }
        let mut running = self.running.borrow_mut();
        running.insert(context.name, settings.map(Value::Object));
        Ok(Outcome::Unfinished)
    }

    /// Adds those that only the running server lists: with `context-per-jvm = false` it stores none.
    pub(super) fn add_listed(&mut self, names: Vec<String>) {
        for name in names {
            if !self.ignored.get_mut().contains(&name) && !is_adhoc_name(&name) {
                self.running.get_mut().entry(name).or_default();
            }
        }
    }

    pub(super) fn names(&self) -> Vec<String> {
        self.running.borrow().keys().cloned().collect()
    }

    pub(super) fn names_without_settings(&self) -> Vec<String> {
        let running = self.running.borrow();
        let unknown = running.iter().filter(|(_, settings)| settings.is_none());
        unknown.map(|(name, _)| name.clone()).collect()
    }

    /// Writes them as `spark.contexts`. Only the owner may read the file: settings hold passwords.
    pub(super) fn save(self, file: &Path) -> Result<()> {
        let contexts: Map<_, _> = self
            .running
            .into_inner()
            .into_iter()
            .map(|(name, settings)| (name, settings.unwrap_or_else(|| json!({}))))
            .collect();
        let mut options = OpenOptions::new();
        options.write(true).create(true).truncate(true).mode(0o600);
        let text = format!("{:#}\n", json!({"spark": {"contexts": contexts}}));
        let written = options
            .open(file)
            .and_then(|mut out| out.write_all(text.as_bytes()));
        written.map_err(|error| Error::Fatal(format!("cannot write {}: {error}", file.display())))
    }
}

/// spark-jobserver names an ad-hoc context `[USER~]<8 hex digits>-<main class>`.
fn is_adhoc_name(name: &str) -> bool {
    let name = name.rsplit('~').next().unwrap_or(name);
    name.split_once('-').is_some_and(|(random, class)| {
        let is_hex = random.bytes().all(|byte| byte.is_ascii_hexdigit());
        let simple_name = class.rsplit_once('.').map_or("", |(_, last)| last);
        random.len() == 8 && is_hex && simple_name.starts_with(char::is_uppercase)
    })
}
