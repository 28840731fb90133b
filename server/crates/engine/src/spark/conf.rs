//! The Spark configuration of a context: its own settings over Doyen's defaults.

use super::secrets::{check_in_client_mode, exposure, variable_exposure};
use super::site_files::{self, SiteDefaults};
use crate::kerberos::{self, Impersonators, is_login_setting};
use crate::request_settings::RequestSettings;
use doyen_config::spark_settings::{SparkKey, spark_key};
use doyen_stores::binaries::hdfs::KeytabLogin;
use std::collections::BTreeMap;
use std::num::NonZero;
use std::path::Path;

/// A value that was set explicitly.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct ExplicitValue {
    pub(super) value: String,
    /// The setting as it was written.
    spelling: String,
}

/// Spark's own files rank between the two maps.
#[derive(Clone, Debug, Default)]
pub(super) struct SparkConf {
    pub(super) explicit: BTreeMap<String, ExplicitValue>,
    pub(super) defaults: BTreeMap<String, String>,
    /// Settings that have no effect.
    pub(super) warnings: Vec<String>,
}

impl SparkConf {
    /// `master` is that of the server's file, if it names one.
    pub(super) fn of(settings: &RequestSettings, master: &str) -> Self {
        let mut conf = Self::default();
        let mut found = Vec::new();
        for (spelling, value) in settings.for_jobs().flattened() {
            match spark_key(&spelling) {
                // It selects a restart policy. Spark would restart the driver a second time.
                Some(SparkKey { key, .. }) if key == "spark.driver.supervise" => {}
                Some(SparkKey { key, .. }) if settings.state().is_defaulted(&spelling) => {
                    conf.defaults.insert(key, value);
                }
                Some(SparkKey { key, rank }) => {
                    found.push((rank, key, ExplicitValue { value, spelling }));
                }
                None if spelling.starts_with("launcher.") || spelling.starts_with("spark.") => {
                    let warning =
                        format!("{spelling} is not a setting of a context, and is ignored");
                    conf.warnings.push(warning);
                }
                None => {}
            }
        }
        found.sort_by_key(|(rank, ..)| *rank);
        for (_, key, explicit) in found {
            if let Some(lost) = conf.explicit.insert(key, explicit.clone())
                && lost.value != explicit.value
            {
                let warning = format!("{} overrides {}", explicit.spelling, lost.spelling);
                conf.warnings.push(warning);
            }
        }
        if !master.is_empty() {
            conf.set_if_missing("spark.master", master);
        }
        let master = conf.get("spark.master").unwrap_or_default().to_owned();
        for (key, ExplicitValue { value, .. }) in &conf.explicit {
            let exposed = exposure(key, value).or_else(|| variable_exposure(key, value, &master));
            conf.warnings.extend(exposed);
        }
        conf
    }

    /// In client mode: passes on what Spark would miss of `spark-defaults.conf`.
    pub(super) fn add_site_files(
        &mut self,
        spark_home: &Path,
        environment: &BTreeMap<String, String>,
    ) {
        self.warnings
            .extend(site_files::warnings(spark_home, environment));
        let site = SiteDefaults::read(spark_home, environment).unwrap_or_default();
        let site_master = site.properties.get("spark.master").map(String::as_str);
        let master = self
            .get("spark.master")
            .or(site_master)
            .unwrap_or_default()
            .to_owned();
        for (key, value) in &site.missed_by_spark {
            // Doyen overrides these two in any file.
            if matches!(
                key.as_str(),
                "spark.submit.deployMode" | "spark.driver.supervise"
            ) {
                continue;
            }
            match check_in_client_mode(key, value, &master) {
                Ok(()) => self.set_if_missing(key, value),
                Err(_) => self.warnings.push(format!(
                    "{key} of spark-defaults.conf is left out: save that file as plain UTF-8"
                )),
            }
        }
    }

    /// In client mode: chooses Spark's Kerberos login, and refuses one that jobs must not have.
    pub(super) fn choose_login(
        &mut self,
        spark_home: &Path,
        environment: &BTreeMap<String, String>,
    ) -> anyhow::Result<()> {
        // Spark reports a file that cannot be read.
        let mut all = SiteDefaults::read(spark_home, environment)
            .unwrap_or_default()
            .properties;
        all.extend(
            self.explicit
                .iter()
                .map(|(key, found)| (key.clone(), found.value.clone())),
        );
        kerberos::choose_login(&mut all, KeytabLogin::of_variables(environment));
        self.explicit.retain(|key, _| all.contains_key(key));
        for (key, value) in all.iter().filter(|(key, _)| is_login_setting(key)) {
            self.set_if_missing(key, value);
        }
        Impersonators::of(environment, None).check_settings(&all)
    }

    /// The master if neither Doyen's nor Spark's files name one. Spark ignores `spark.cores.max` with
    /// a local master, so a lock on the cores would not limit `local[*]`.
    pub(super) fn default_master(&self, settings: &RequestSettings) -> String {
        let master = settings.defaults().master();
        let of_host = std::thread::available_parallelism().ok();
        let cores = self.get("spark.cores.max").map(str::trim);
        match cores.and_then(|text| text.parse::<NonZero<usize>>().ok()) {
            Some(max) if Some(max) < of_host => master.replace('*', &max.to_string()),
            _ => master.to_owned(),
        }
    }

    pub(super) fn proxy_user(&self) -> Option<&str> {
        self.get("spark.proxy.user").filter(|user| !user.is_empty())
    }

    pub(super) fn get(&self, key: &str) -> Option<&str> {
        self.explicit.get(key).map(|found| found.value.as_str())
    }

    pub(super) fn set_if_missing(&mut self, key: &str, value: &str) {
        self.explicit
            .entry(key.to_owned())
            .or_insert_with(|| ExplicitValue {
                value: value.to_owned(),
                spelling: key.to_owned(),
            });
    }

    /// The message of a failed start, with the settings that it seems to be about. Java and
    /// `spark-submit` often name only the value, or the setting in words.
    pub(super) fn blame(&self, message: &str) -> String {
        let lower = message.to_lowercase();
        let is_suspect = |key: &str, value: &str| {
            let is_telling = value.len() > 2 && !matches!(value, "true" | "false");
            let mut words = key.split('.').skip(1).map(str::to_lowercase);
            key != "spark.app.name"
                && (is_telling && message.contains(value)
                    || words.all(|word| lower.contains(&word)))
        };
        let suspects: Vec<&str> = self
            .explicit
            .iter()
            .filter(|(key, found)| key.contains('.') && is_suspect(key, &found.value))
            .map(|(_, found)| found.spelling.as_str())
            .filter(|spelling| !message.contains(spelling))
            .collect();
        match suspects.as_slice() {
            [] => message.to_owned(),
            _ => format!("{message} (check the setting {})", suspects.join(", ")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn conf_of(settings: &str) -> SparkConf {
        SparkConf::of(&RequestSettings::of_operator(settings).unwrap(), "local[4]")
    }

    /// A setting without effect is reported.
    #[test]
    fn later_spellings_win() {
        let conf = conf_of(
            r#"{"num-cpu-cores": 3, "spark": {"executor.memory": "1g", "jobserver": {"port": 1}},
                "hadoop": {"fs.defaultFS": "hdfs://n"},
                "passthrough": {"spark.executor.memory": "2g"}}"#,
        );
        for (key, value) in [
            ("spark.master", Some("local[4]")),
            ("spark.cores.max", Some("3")),
            ("spark.executor.memory", Some("2g")),
            ("spark.hadoop.fs.defaultFS", Some("hdfs://n")),
            ("spark.jobserver.port", None),
        ] {
            assert_eq!(conf.get(key), value, "{key}");
        }
        let warnings = [
            "spark.jobserver.port is not a setting of a context, and is ignored",
            "passthrough.spark.executor.memory overrides spark.executor.memory",
        ];
        assert_eq!(conf.warnings, warnings);
    }

    #[test]
    fn sparks_files_override_defaults() {
        let conf =
            conf_of(r#"{"memory-per-node": "512m", "doyen.defaulted": ["memory-per-node"]}"#);
        assert_eq!(conf.get("spark.executor.memory"), None);
        assert_eq!(conf.defaults["spark.executor.memory"], "512m");
    }

    #[test]
    fn failure_names_setting_as_written() {
        let conf = conf_of(r#"{"memory-per-node": "-1", "launcher.spark.driver.memory": "lots"}"#);
        for (message, setting) in [
            (
                "Executor memory must be a positive number",
                "memory-per-node",
            ),
            (
                "Invalid maximum heap size: -Xmxlots",
                "launcher.spark.driver.memory",
            ),
        ] {
            let expected = format!("{message} (check the setting {setting})");
            assert_eq!(conf.blame(message), expected);
        }
        assert_eq!(conf.blame("no space left"), "no space left");
    }
}
