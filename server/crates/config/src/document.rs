//! Parses the texts of a configuration, over the defaults of the table of keys.

use super::defaults;
use super::hocon::fault::{Fault, Sources};
use super::hocon::{Document, Input, Snapshot, parse};
use super::subjects::SourceConfig;
use anyhow::bail;
use std::collections::BTreeMap;
use std::path::Path;

/// Reads a configuration file and lays `overrides` (`KEY=VALUE`, from the command line) over it.
///
/// Substitutions see these texts, then the defaults, then `environment`.
///
/// # Errors
/// What is wrong, and the texts that its place refers to.
pub fn parse_file(
    path: Option<&Path>,
    overrides: &[String],
    environment: &BTreeMap<String, String>,
) -> Result<Document, (Sources, Fault)> {
    let parsed = parse(
        Input::File(path),
        overrides,
        &defaults::text(),
        environment,
        None,
    )?;
    Ok(parsed.document)
}

/// The document of a snapshot once more, with these variables and overrides. No file is opened.
pub(super) fn of_snapshot(
    variables: &BTreeMap<String, String>,
    snapshot: &Snapshot,
    overrides: &[String],
) -> anyhow::Result<Document> {
    let mut environment = defaults::variables();
    environment.extend(variables.clone());
    match parse(
        Input::Snapshot(snapshot),
        overrides,
        &defaults::text(),
        &environment,
        None,
    ) {
        Ok(parsed) => Ok(parsed.document),
        Err((_, fault)) => bail!("cannot read the configuration: {}", fault.message),
    }
}

impl SourceConfig {
    /// The document that the configuration was read from.
    pub(super) fn document(&self) -> anyhow::Result<Document> {
        of_snapshot(&self.environment, &self.snapshot, &self.overrides)
    }
}
