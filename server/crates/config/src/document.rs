//! Parses the texts of a configuration, over the defaults of the table of keys.

use super::defaults;
use super::hocon::fault::{Fault, Sources};
use super::hocon::{Document, Input, Snapshot, parse};
use super::types::Settings;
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

/// The document of `settings` once more, with these overrides. No file is opened.
pub(super) fn of_snapshot(
    settings: &Settings,
    snapshot: &Snapshot,
    overrides: &[String],
) -> Result<Document, String> {
    let mut environment = defaults::variables();
    environment.extend(settings.environment.clone());
    match parse(
        Input::Snapshot(snapshot),
        overrides,
        &defaults::text(),
        &environment,
        None,
    ) {
        Ok(parsed) => Ok(parsed.document),
        Err((_, fault)) => Err(format!("cannot read the configuration: {}", fault.message)),
    }
}
