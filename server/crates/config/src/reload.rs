//! Reads the configuration of a running server again, and compares it with that of its start.

use super::features::application_files;
use super::hocon::{Document, Input};
use super::report::{Problem, Report};
use super::{Configuration, Scope};
use doyen_support::named_file;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};

/// The keys and blocks that take effect without a restart.
const RELOADED: [&str; 9] = [
    "doyen.access.default-roles",
    "doyen.access.role-names-grant",
    "doyen.access.roles",
    "doyen.access.users",
    "doyen.allowed-masters",
    "doyen.locks",
    application_files::KEY,
    "doyen.quotas",
    "doyen.spares",
];

/// A valid configuration.
pub struct Reload {
    pub configuration: Configuration,
    /// The other keys that differ from the start.
    pub needs_restart: Vec<String>,
}

/// The outcome of a server's reloads.
#[derive(Clone, Default)]
pub struct ReloadStatus {
    /// Why the last one was refused.
    pub errors: Vec<Problem>,
    /// As of the last one that was applied.
    pub needs_restart: Vec<String>,
}

impl ReloadStatus {
    /// They leave out the errors' messages, which may quote a value: `/readyz` needs no login.
    pub fn warnings(&self) -> Vec<String> {
        let mut warnings = Vec::new();
        if let Some(error) = self.errors.first() {
            let place = error.place.as_deref().unwrap_or("the configuration");
            warnings.push(format!(
                "the last reload changed nothing: an error in {place}; see the server's log"
            ));
        }
        if !self.needs_restart.is_empty() {
            let keys = self.needs_restart.join(", ");
            warnings.push(format!("these changed keys need a restart: {keys}"));
        }
        warnings
    }
}

impl Configuration {
    /// Reads the file with the checks of a start. `self` is what the server started with.
    pub fn reload(&self) -> Result<Reload, Vec<Problem>> {
        if self.source.file.as_deref().is_some_and(named_file::is_pipe) {
            return Err(self.refusal("a pipe cannot be read again; restart the server"));
        }
        let (read, report) = self.read_again(&[])?;
        // An emptied file is valid, and would lift every limit.
        if read.security.access.logins.is_on() != self.security.access.logins.is_on() {
            return Err(self.refusal("only a restart switches logins on or off"));
        }
        let documents = [self.document()?, read.document()?];
        refuse_lost_include(&documents)?;
        for warning in report.warnings() {
            tracing::warn!("{warning}");
        }
        let [before, after] = documents.each_ref().map(fixed_values);
        let mut keys: BTreeSet<&String> = before.keys().chain(after.keys()).collect();
        keys.retain(|key| before.get(*key) != after.get(*key));
        // Only a restart selects other defaults.
        let configuration = match read.source.defaults == self.source.defaults {
            true => read,
            false => self.read_again(&[self.source.defaults.assignment()])?.0,
        };
        Ok(Reload {
            configuration,
            needs_restart: keys.into_iter().cloned().collect(),
        })
    }

    fn read_again(&self, more: &[String]) -> Result<(Self, Report), Vec<Problem>> {
        let input = Input::File(self.source.file.as_deref());
        let overrides = [&self.source.overrides, more].concat();
        let variables = self.source.environment.clone();
        match Self::inspect(input, &overrides, variables, Scope::Server) {
            (Some(read), report) if report.errors.is_empty() => Ok((read, report)),
            (_, report) => Err(report.errors),
        }
    }

    fn document(&self) -> Result<Document, Vec<Problem>> {
        let document = self.source.document();
        document.map_err(|error| self.refusal(&format!("{error:#}")))
    }

    /// An error about the file as a whole.
    pub fn refusal(&self, message: &str) -> Vec<Problem> {
        let file = self.source.file.as_ref();
        vec![Problem {
            place: file.map(|file| file.display().to_string()),
            key: None,
            message: message.to_owned(),
        }]
    }
}

/// HOCON skips a missing file, which would lift the limits that it holds.
fn refuse_lost_include([at_start, now]: &[Document; 2]) -> Result<(), Vec<Problem>> {
    let was_missing = |path| at_start.missing_includes.iter().any(|(_, old)| old == path);
    let mut missing = now.missing_includes.iter();
    let Some((origin, path)) = missing.find(|(_, path)| !was_missing(path)) else {
        return Ok(());
    };
    let path = path.display();
    Err(vec![Problem {
        place: Some(now.sources.place(*origin)),
        key: None,
        message: format!(
            "the included file {path} does not exist: restore it, or remove this line"
        ),
    }])
}

/// The values that a reload does not apply, by key.
fn fixed_values(document: &Document) -> BTreeMap<String, Value> {
    let mut values = BTreeMap::new();
    let mut open = vec![(String::new(), document.root.to_json())];
    while let Some((key, value)) = open.pop() {
        match value {
            _ if RELOADED.contains(&key.as_str()) => {}
            Value::Object(fields) if key.is_empty() => open.extend(fields),
            Value::Object(fields) => {
                let fields = fields.into_iter();
                open.extend(fields.map(|(name, value)| (format!("{key}.{name}"), value)));
            }
            _ => drop(values.insert(key, value)),
        }
    }
    values
}
