//! What jobs get from outside their request: keys of the server's file, and downloads.

use crate::checks::{Context, shared_file};
use crate::hocon::body_over_defaults_to_json;
use crate::hocon::fault::BodyError;
use crate::key::{KeyDoc, Kind, key};
use doyen_support::net::client::CA_FILE;
use doyen_support::net::tls::pem::authorities;
use serde_json::Value;
use std::path::PathBuf;
use std::sync::Arc;

pub(crate) const ROOTS: &str = "doyen.job-config-roots";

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
pub struct DataSettings {
    pub(crate) roots: Vec<String>,
    pub ca_file: Option<PathBuf>,
}

pub(crate) fn read(context: &mut Context<'_>) -> DataSettings {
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
pub struct JobDefaults(pub Arc<str>);

impl JobDefaults {
    /// Converts a posted configuration to JSON. Its substitutions may refer to these keys.
    pub fn resolve(&self, body: &str) -> Result<String, BodyError> {
        body_over_defaults_to_json(body, &self.0)
    }
}

impl DataSettings {
    pub(crate) fn verify(&self, context: &mut Context<'_>) {
        if let Some(Err(why)) = self.ca_file.as_deref().map(authorities) {
            context.refuse(CA_FILE, why.to_string());
        }
    }
}
