//! A context's settings, which a user may have written.
//!
//! Servers, drivers and keepers may have rights that the user lacks. So no method returns the text of
//! an arbitrary setting, except for the processes of jobs, and a new use has to choose its check:
//!
//! | use | through | check |
//! | --- | --- | --- |
//! | a program or folder | `RequestSettings::host_path` | the service refuses each `HostPath` in a request, and the policy replaces it in a record |
//! | a cluster manager's address and login | `Target::checked` | the operator has named them |
//! | what Spark and jobs get | `RequestSettings::for_jobs` | none: the keeper runs them under the jobs' account |

use crate::target::TargetPolicy;
use doyen_config::context_settings::{SettingError, grace, result_limit};
use doyen_config::versioned_defaults::{self, DefaultsVersion};
use doyen_core::records::server_state::ServerState;
use doyen_jobs::host_path::HostPath;
use doyen_jobs::settings::Settings;
use std::collections::BTreeMap;
use std::time::Duration;

/// See the module. No `Debug`: it may hold secrets.
#[derive(Clone, Default)]
pub struct RequestSettings {
    all: Settings,
    /// Checked, by their keys.
    host_paths: BTreeMap<String, String>,
}

impl RequestSettings {
    /// The settings of a context's record.
    pub(crate) fn of_record(text: &str, policy: &TargetPolicy) -> Result<Self, String> {
        let all = Settings::parse(text)?;
        let host_paths = policy.admit_paths(&all);
        Ok(Self { all, host_paths })
    }

    /// Settings that only the operator has written.
    ///
    /// # Errors
    /// The text is not a JSON object; the error says what it is.
    pub fn of_operator(text: &str) -> Result<Self, String> {
        Self::of_record(text, &TargetPolicy::default())
    }

    pub(crate) fn flag(&self, path: &str) -> bool {
        self.all.flag(path)
    }

    /// A flag whose default depends on `doyen.defaults`.
    pub(crate) fn switch(&self, path: &str) -> bool {
        match self.has(path) {
            true => self.flag(path),
            false => self.defaults().turns_on(path),
        }
    }

    /// Whether the setting has a text, a number or a switch.
    pub(crate) fn has(&self, path: &str) -> bool {
        self.all.text(path).is_some()
    }

    /// The part that only servers write.
    pub(crate) const fn state(&self) -> &ServerState {
        self.all.state()
    }

    /// The defaults that the context was created with.
    pub(crate) fn defaults(&self) -> DefaultsVersion {
        DefaultsVersion::of_setting(self.all.get(versioned_defaults::KEY))
    }

    pub(crate) fn engine(&self) -> Option<String> {
        self.all.text("doyen.engine")
    }

    pub(crate) fn factory(&self) -> Option<String> {
        self.all.text("context-factory")
    }

    pub(crate) fn grace_period(&self) -> Result<Option<Duration>, SettingError> {
        grace::of(self.all.get(grace::SETTING))
    }

    pub(crate) fn result_limit(&self) -> Result<u64, SettingError> {
        result_limit::of(self.all.get(result_limit::SETTING))
    }

    pub(crate) fn host_path(&self, path: HostPath) -> Option<String> {
        self.host_paths.get(path.key()).cloned()
    }

    /// To pass on. This process must not open, run or dial what they name.
    pub(crate) const fn for_jobs(&self) -> &Settings {
        &self.all
    }

    /// Whether they name another Spark or Python than the server's defaults.
    pub(crate) fn chooses_programs(&self, server: &Self) -> bool {
        let of_server = server.all.flattened();
        let is_chosen = self.all.flattened().iter().any(|(name, value)| {
            (name.ends_with("spark.home") || name.to_lowercase().contains("python"))
                && of_server.get(name) != Some(value)
        });
        is_chosen || self.all.get("python.paths") != server.all.get("python.paths")
    }
}
