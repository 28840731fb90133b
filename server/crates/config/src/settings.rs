//! The released interface of the configuration: adapters around the private `Configuration`, which
//! is what the program itself reads and uses.

pub use super::types::{BinaryKind, Cluster, Http, Jobs, Settings, StoreKind};

use super::configuration::{Configuration, Scope};
use super::hocon::Input;
use super::report::{ConfigErrors, Report};
use anyhow::bail;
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
    (read.map(|read| read.settings()), report)
}

impl Configuration {
    /// The released form, for the functions that library users can call too.
    pub fn settings(&self) -> Settings {
        let own = self.clone();
        Settings {
            config_file: own.source.file,
            overrides: own.source.overrides,
            environment: own.source.environment,
            sources: own.source.keys,
            http: own.api.http,
            cluster: own.cluster.member,
            core: own.cluster.core,
            stable_after: own.cluster.stable_after,
            data_dir: own.storage.data_dir,
            cache_dir: own.storage.cache_dir,
            store: own.storage.store,
            binaries: own.storage.binaries,
            binaries_dir: own.storage.binaries_dir,
            spark_master: own.contexts.spark_master,
            context_defaults: own.contexts.defaults,
            contexts: own.contexts.configured,
            engine: own.contexts.engine,
            python: own.contexts.python,
            jobs: own.jobs.limits,
            token_file: own.security.token_file,
        }
    }

    /// For the public functions that take [`Settings`] alone, which do not carry the rest. The file
    /// is read again, and refused unless it sets the same keys in the same places.
    pub fn complete(settings: Settings, scope: Scope) -> anyhow::Result<Self> {
        let file = settings.config_file.as_deref();
        if let Some(pipe) = file.filter(|file| named_file::is_pipe(file)) {
            bail!("{} is a pipe: give a file", pipe.display());
        }
        let variables = settings.environment.clone();
        match Self::inspect(Input::File(file), &settings.overrides, variables, scope) {
            (Some(again), report) if report.errors.is_empty() => {
                if again.source.keys != settings.sources {
                    bail!("the configuration has changed since it was loaded");
                }
                for warning in report.warnings() {
                    tracing::warn!("{warning}");
                }
                Ok(again.with(settings))
            }
            (_, report) => Err(ConfigErrors(report.errors).into()),
        }
    }

    /// The inverse of [`Self::settings`]: a library user may have changed any field.
    fn with(mut self, settings: Settings) -> Self {
        self.source.file = settings.config_file;
        self.source.overrides = settings.overrides;
        self.source.environment = settings.environment;
        self.source.keys = settings.sources;
        self.api.http = settings.http;
        self.cluster.member = settings.cluster;
        self.cluster.core = settings.core;
        self.cluster.stable_after = settings.stable_after;
        self.storage.data_dir = settings.data_dir;
        self.storage.cache_dir = settings.cache_dir;
        self.storage.store = settings.store;
        self.storage.binaries = settings.binaries;
        self.storage.binaries_dir = settings.binaries_dir;
        self.contexts.spark_master = settings.spark_master;
        self.contexts.defaults = settings.context_defaults;
        self.contexts.configured = settings.contexts;
        self.contexts.engine = settings.engine;
        self.contexts.python = settings.python;
        self.jobs.limits = settings.jobs;
        self.security.token_file = settings.token_file;
        self
    }
}

#[cfg(test)]
#[path = "settings_tests.rs"]
mod tests;
