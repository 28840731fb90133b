//! The released interface of the configuration: adapters around the private `Configuration`, which
//! is what the program itself reads and uses.

pub use super::types::{BinaryKind, Cluster, Http, Jobs, Settings, StoreKind};

use super::configuration::{Configuration, Scope};
use super::hocon::Input;
use super::report::{ConfigErrors, Report};
use doyen_support::named_file;
use std::collections::BTreeMap;
use std::path::Path;

impl Settings {
    /// Reads a file, or the defaults when there is none.
    ///
    /// # Errors
    /// Everything that is wrong, at once.
    pub fn load(file: Option<&Path>) -> Result<(Self, Report), ConfigErrors> {
        Self::load_with(file, &[])
    }

    /// The same with `KEY=VALUE` of the command line laid over the file.
    ///
    /// # Errors
    /// Everything that is wrong, at once.
    pub fn load_with(
        file: Option<&Path>,
        overrides: &[String],
    ) -> Result<(Self, Report), ConfigErrors> {
        Self::load_given(file, overrides, BTreeMap::new())
    }

    /// The same with variables besides those of the environment, which they hide.
    ///
    /// # Errors
    /// Everything that is wrong, at once.
    pub fn load_given(
        file: Option<&Path>,
        overrides: &[String],
        variables: BTreeMap<String, String>,
    ) -> Result<(Self, Report), ConfigErrors> {
        let (settings, report) = inspect_given(file, overrides, variables, Scope::Stores);
        match settings {
            Some(settings) if report.errors.is_empty() => Ok((settings, report)),
            _ => Err(ConfigErrors(report.errors)),
        }
    }
}

/// Reads a configuration as far as it goes: the report has everything, also what is wrong.
#[must_use]
pub fn inspect(file: Option<&Path>, overrides: &[String]) -> (Option<Settings>, Report) {
    inspect_given(file, overrides, BTreeMap::new(), Scope::Server)
}

fn inspect_given(
    file: Option<&Path>,
    overrides: &[String],
    variables: BTreeMap<String, String>,
    scope: Scope,
) -> (Option<Settings>, Report) {
    let (read, report) = Configuration::inspect(Input::File(file), overrides, variables, scope);
    (read.map(|read| read.settings), report)
}

impl Configuration {
    /// For the public functions that take [`Settings`] alone, which do not carry the rest. The file
    /// is read again, and refused unless it sets the same keys in the same places.
    pub fn complete(settings: Settings, scope: Scope) -> Result<Self, String> {
        let file = settings.config_file.as_deref();
        if let Some(pipe) = file.filter(|file| named_file::is_pipe(file)) {
            return Err(format!("{} is a pipe: give a file", pipe.display()));
        }
        let variables = settings.environment.clone();
        match Self::inspect(Input::File(file), &settings.overrides, variables, scope) {
            (Some(again), report) if report.errors.is_empty() => {
                if again.settings.sources != settings.sources {
                    return Err("the configuration has changed since it was loaded".to_owned());
                }
                for warning in report.warnings() {
                    tracing::warn!("{warning}");
                }
                Ok(Self { settings, ..again })
            }
            (_, report) => Err(ConfigErrors(report.errors).to_string()),
        }
    }
}

#[cfg(test)]
#[path = "settings_tests.rs"]
mod tests;
