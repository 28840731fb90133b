//! The contexts that run at the old site. A process cannot be imported, but its settings can.

use super::report::Outcome;
use super::site::Site;
use super::source::{Error, Result, damaged};
use serde_json::{Map, Value, json};
use std::cell::RefCell;
use std::fs::OpenOptions;
use std::io::Write;
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

/// The settings of the named contexts that run, by name; `None` if the source does not show them.
#[derive(Default)]
pub(super) struct Contexts(RefCell<Vec<(String, Option<Value>)>>);

impl Contexts {
    pub(super) async fn collect(&self, site: &Site, id: &str) -> Result<Outcome> {
        let Some(context) = site.metadata.live_context(id).await? else {
            return Ok(Outcome::Gone);
        };
        let parsed = context.config.as_deref().map(serde_json::from_str);
        let mut settings: Option<Map<String, Value>> = parsed.transpose().map_err(damaged)?;
        if let Some(settings) = &mut settings {
            // spark-jobserver adds these two itself.
            settings.remove("context");
            let adhoc = settings.remove("is-adhoc").unwrap_or_default();
            if adhoc == true || adhoc == "true" || context.state == "STOPPING" {
                return Ok(Outcome::Gone);
            }
        }
        let mut all = self.0.borrow_mut();
        all.push((context.name, settings.map(Value::Object)));
        Ok(Outcome::Unfinished)
    }

    pub(super) fn names(&self) -> Vec<String> {
        let mut names: Vec<_> = self
            .0
            .borrow()
            .iter()
            .map(|(name, _)| name.clone())
            .collect();
        names.sort();
        names
    }

    /// Writes them as `spark.contexts`. Only the owner may read the file: settings hold passwords.
    pub(super) fn save(self, file: &Path) -> Result<()> {
        let known = |(name, settings): (String, Option<Value>)| Some((name, settings?));
        let contexts: Map<_, _> = self.0.into_inner().into_iter().filter_map(known).collect();
        let mut options = OpenOptions::new();
        options.write(true).create(true).truncate(true).mode(0o600);
        let text = format!("{:#}\n", json!({"spark": {"contexts": contexts}}));
        let written = options
            .open(file)
            .and_then(|mut out| out.write_all(text.as_bytes()));
        written.map_err(|error| Error::Fatal(format!("cannot write {}: {error}", file.display())))
    }
}
