//! What jobs get from outside their request: keys of the server's file, and downloads.

use crate::config::checks::{Context, shared_file};
use crate::config::hocon::{Snapshot, body_over_defaults_to_json, to_json_text};
use crate::config::key::{KeyDoc, Kind};
use crate::config::keys::key;
use crate::config::settings::Settings;
use crate::config::{BodyError, Located, Tree};
use crate::net::client::CA_FILE;
use crate::net::tls::pem::authorities;
use serde_json::Value;
use std::path::PathBuf;
use std::sync::Arc;

const ROOTS: &str = "doyen.job-config-roots";

/// Blocks that hold the server's own secrets. Keys below them may be listed.
const PRIVATE: [&str; 6] = [
    "doyen",
    "spark",
    "spark.jobserver",
    "akka",
    "access-control",
    "shiro",
];

pub(super) const KEYS: &[KeyDoc] = &[
    key(
        ROOTS,
        Kind::Any,
        "[]",
        "Paths of this file that every job gets below its posted configuration, e.g. [myapp].",
    ),
    key(
        CA_FILE,
        Kind::Path,
        "",
        "PEM file of authorities that callbacks and https: class paths trust besides the system's.",
    ),
];

#[derive(Clone, Debug, Default)]
pub(crate) struct DataSettings {
    roots: Vec<String>,
    pub(crate) ca_file: Option<PathBuf>,
}

pub(super) fn read(context: &mut Context<'_>) -> DataSettings {
    let roots = texts(context, ROOTS);
    for root in &roots {
        if root.split('.').any(str::is_empty) {
            let message = format!("found `{root}`, expected a path such as myapp or myapp.jdbc");
            context.refuse(ROOTS, message);
        } else if PRIVATE.contains(&root.as_str()) {
            let message = format!(
                "`{root}` may hold the server's passwords: list the keys below it that jobs need"
            );
            context.refuse(ROOTS, message);
        }
    }
    let unknown = &mut context.report.unknown;
    unknown.retain(|unknown| !roots.iter().any(|root| is_within(&unknown.key, root)));
    DataSettings {
        roots,
        ca_file: shared_file(context, CA_FILE),
    }
}

/// A list of strings, or one string of comma-separated ones.
pub(super) fn texts(context: &mut Context<'_>, key: &str) -> Vec<String> {
    let value = context.values.json(key);
    let texts = match &value {
        Value::Array(items) => items.iter().map(Value::as_str).collect(),
        Value::String(text) => Some(text.split(',').filter(|text| !text.is_empty()).collect()),
        _ => None,
    };
    let texts: Vec<&str> = texts.unwrap_or_else(|| {
        context.refuse(key, format!("found `{value}`, expected a list of strings"));
        Vec::new()
    });
    texts.iter().map(|text| text.trim().to_owned()).collect()
}

pub(super) fn is_within(path: &str, root: &str) -> bool {
    let below = path.strip_prefix(root);
    below.is_some_and(|below| below.is_empty() || below.starts_with('.'))
}

/// The part of the server's configuration that jobs get, as JSON. No `Debug`: it may hold passwords.
#[derive(Clone)]
pub(crate) struct JobDefaults(pub(crate) Arc<str>);

impl JobDefaults {
    /// Converts a posted configuration to JSON. Its substitutions may refer to these keys.
    pub(crate) fn resolve(&self, body: &str) -> Result<String, BodyError> {
        body_over_defaults_to_json(body, &self.0)
    }
}

impl DataSettings {
    pub(super) fn verify(&self, context: &mut Context<'_>) {
        if let Some(Err(why)) = self.ca_file.as_deref().map(authorities) {
            context.refuse(CA_FILE, why);
        }
    }

    /// `None` if no root is listed.
    pub(crate) fn job_defaults(
        &self,
        settings: &Settings,
        snapshot: &Snapshot,
    ) -> Result<Option<JobDefaults>, String> {
        if self.roots.is_empty() {
            return Ok(None);
        }
        let mut root = super::document(settings, snapshot, &settings.overrides)?.root;
        let paths = self.roots.iter().map(|path| path.split('.').collect());
        let paths: Vec<Vec<&str>> = paths.collect();
        for path in paths.iter().filter(|path| root.get(path).is_none()) {
            let path = path.join(".");
            tracing::warn!("{ROOTS} lists `{path}`, which the configuration does not set");
        }
        keep(
            &mut root,
            &paths.iter().map(Vec::as_slice).collect::<Vec<_>>(),
        );
        Ok(Some(JobDefaults(to_json_text(&root).into())))
    }
}

/// Removes all that lies outside these paths. Returns whether anything is left.
fn keep(value: &mut Located, paths: &[&[&str]]) -> bool {
    if paths.iter().any(|path| path.is_empty()) {
        return true;
    }
    let Tree::Map(fields) = &mut value.tree else {
        return false;
    };
    fields.retain(|key, field| {
        let below = paths.iter().filter_map(|path| path.split_first());
        let below = below.filter_map(|(first, rest)| (*first == key.as_str()).then_some(rest));
        keep(field, &below.collect::<Vec<_>>())
    });
    !fields.is_empty()
}
