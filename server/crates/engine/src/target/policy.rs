//! The masters, logins and programs that the operator has named, and the checks of settings by them.
//!
//! Masters count as named if they are in `spark.master`, `spark.context-settings`,
//! `spark.contexts`, a pool of spares, a fixed lock, `spark-defaults.conf` or
//! `doyen.allowed-masters`. `yarn` is allowed unless a request overrides the ResourceManager's
//! address. On another master a context in cluster mode does not start. One in client mode runs,
//! but the executors of a lost driver may be left, with a warning.
//!
//! With `doyen.engine-user`, root's rights are never used for anything that a request names:
//!
//! | a request names | outcome |
//! | --- | --- |
//! | `python.executable`, `spark.home`, `doyen.jvm-dir` | refused; a stored context restarts with the server's |
//! | `python.paths` | not searched for Spark |
//! | a `file:` in a class path | read with the account's rights |
//! | an `hdfs:` URI in a class path, with Kerberos | read only if the account may read the server's keytab or ticket cache |
//! | a keytab, or a file below `spark.kubernetes.authenticate` | Spark reads it under the account; a kill uses it only if the configuration has the same value |

use super::{Properties, Purpose};
use crate::kerberos::is_login_setting;
use anyhow::{bail, ensure};
use doyen_config::Configuration;
use doyen_config::features::isolation::{ALLOWED_MASTERS, ANY_MASTER};
use doyen_config::features::locks::spark::{DEPLOY_MODE, MASTER};
use doyen_config::spark_settings::spark_key;
use doyen_jobs::host_path::HostPath;
use doyen_jobs::settings::Settings;
use doyen_support::text::cut;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

const SHOWN_CHARS_MAX: usize = 200;
/// Settings that name no file, program or host.
const PLAIN: [&str; 7] = [
    DEPLOY_MODE,
    "spark.kubernetes.authenticate.oauthToken",
    "spark.kubernetes.authenticate.submission.oauthToken",
    "spark.kubernetes.namespace",
    "spark.master.rest.port",
    "spark.master.ui.port",
    "spark.proxy.user",
];
/// Beginnings of the settings below `spark.hadoop.yarn` that choose a ResourceManager.
const YARN_ADDRESS: [&str; 6] = [
    "http.policy",
    "resourcemanager.address",
    "resourcemanager.ha.",
    "resourcemanager.hostname",
    "resourcemanager.principal",
    "resourcemanager.webapp.",
];

/// The role of a setting in the code that lists and kills applications. With `doyen.engine-user`,
/// that code gets no setting without a kind.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    Plain,
    Master,
    YarnAddress,
    KubernetesFile,
    Kerberos,
}

impl Kind {
    fn of(key: &str) -> Option<Self> {
        let of_yarn = key.strip_prefix("spark.hadoop.yarn.").unwrap_or_default();
        let of_kubernetes = key.strip_prefix("spark.kubernetes.authenticate.");
        if key == MASTER {
            Some(Self::Master)
        } else if PLAIN.contains(&key) {
            Some(Self::Plain)
        } else if YARN_ADDRESS.iter().any(|start| of_yarn.starts_with(start)) {
            Some(Self::YarnAddress)
        } else if of_kubernetes.is_some_and(|name| name.ends_with("File")) {
            Some(Self::KubernetesFile)
        } else {
            (key.starts_with("spark.kerberos.") || is_login_setting(key)).then_some(Self::Kerberos)
        }
    }
}

/// The default admits everything, for a process that has no more rights than its users.
#[derive(Clone, Default, Serialize, Deserialize)]
pub struct TargetPolicy {
    checks_masters: bool,
    has_engine_user: bool,
    /// Addresses, paths and principals of the configuration, by Spark's keys. None is a secret.
    named: BTreeSet<(String, String)>,
    /// What replaces a [`HostPath`] that is not named; `None` admits any.
    default_paths: Option<Properties>,
}

fn host_paths(settings: &Settings) -> impl Iterator<Item = (String, String)> {
    let keys = HostPath::ALL.map(HostPath::key).into_iter();
    keys.filter_map(move |key| Some((key.to_owned(), settings.text(key)?)))
}

impl TargetPolicy {
    pub fn of_server(config: &Configuration) -> Self {
        let contexts = &config.contexts;
        let access = &config.security.access;
        let allowed = &config.security.isolation.allowed_masters;
        let masters = allowed.iter().chain([&contexts.spark_master]);
        let mut named: BTreeSet<(String, String)> = masters
            .map(|master| (MASTER, master.as_str()))
            .chain(contexts.locks.fixed())
            .map(|(key, value)| (key.to_owned(), value.to_owned()))
            .collect();
        let pools = contexts.spares.iter().map(|pool| &pool.template);
        for block in pools
            .chain(contexts.configured.values())
            .chain([&contexts.defaults])
        {
            let settings = Settings::parse(&block.to_string()).unwrap_or_default();
            named.extend(host_paths(&settings));
            let values = settings.flattened().into_iter();
            named.extend(values.filter_map(|(path, value)| Some((spark_key(&path)?.key, value))));
        }
        named.retain(|(key, _)| {
            Kind::of(key).is_some_and(|kind| kind != Kind::Plain)
                || HostPath::ALL.iter().any(|path| path.key() == key)
        });
        let defaults = Settings::parse(&contexts.defaults.to_string()).unwrap_or_default();
        let has_engine_user = access.engine_user.is_some();
        Self {
            checks_masters: has_engine_user
                || (access.logins.is_on() && allowed.iter().all(|master| master != ANY_MASTER)),
            default_paths: has_engine_user.then(|| host_paths(&defaults).collect()),
            has_engine_user,
            named,
        }
    }

    /// `None` if drivers run under the account of their jobs.
    pub(crate) fn for_drivers(&self) -> Option<Self> {
        self.has_engine_user.then(|| self.clone())
    }

    /// For a driver whose server has sent none. It may lack the server's paths.
    pub fn of_driver(config: &Configuration) -> Self {
        Self {
            default_paths: None,
            ..Self::of_server(config).for_drivers().unwrap_or_default()
        }
    }

    /// The programs and folders that this process may use. A stored context may be older than
    /// `doyen.engine-user`, or than the operator's choice of a Spark, and must still restart.
    pub(crate) fn admit_paths(&self, settings: &Settings) -> Properties {
        let admit = |entry: (String, String)| match &self.default_paths {
            Some(defaults) if !self.named.contains(&entry) => {
                let key = entry.0;
                tracing::warn!(
                    "a context's {key} is not in the configuration, so with doyen.engine-user the \
                     server's is used"
                );
                defaults.get(&key).cloned().map(|value| (key, value))
            }
            _ => Some(entry),
        };
        host_paths(settings).filter_map(admit).collect()
    }

    /// The settings that this process may use. `site` is `spark-defaults.conf`.
    pub(super) fn admit(
        &self,
        mut asked: Properties,
        site: &Properties,
        purpose: Purpose,
    ) -> anyhow::Result<Properties> {
        ensure!(
            !self.has_engine_user || purpose != Purpose::Launch,
            "this server runs jobs as doyen.engine-user, which cluster mode cannot do"
        );
        let is_named = |key: &String, value: &String| {
            site.get(key) == Some(value) || self.named.contains(&(key.clone(), value.clone()))
        };
        let master = asked.get(MASTER).map_or("", String::as_str);
        for (key, _) in asked.iter().filter(|(key, value)| !is_named(key, value)) {
            self.check_unnamed(key, master, purpose)?;
        }
        if self.has_engine_user {
            asked.retain(|key, value| match Kind::of(key) {
                Some(Kind::Plain | Kind::Master | Kind::YarnAddress) => true,
                Some(Kind::KubernetesFile | Kind::Kerberos) => is_named(key, value),
                None => false,
            });
        }
        Ok(asked)
    }

    /// Checks a setting whose value only a request has given.
    fn check_unnamed(&self, key: &str, master: &str, purpose: Purpose) -> anyhow::Result<()> {
        // Hadoop's files name YARN's address. A standalone master lists and kills without a login.
        let is_open = master.starts_with("spark://") && purpose == Purpose::Supervise;
        let gets_credentials = master.contains("://") && !is_open;
        let shown = cut(key, SHOWN_CHARS_MAX);
        match Kind::of(key) {
            Some(Kind::Master) if self.checks_masters && gets_credentials => bail!(
                "the server's credentials go only to masters that its configuration names: use \
                 one of those, or have {} added to {ALLOWED_MASTERS}",
                cut(master, SHOWN_CHARS_MAX)
            ),
            Some(Kind::YarnAddress) if self.checks_masters && master == "yarn" => bail!(
                "the server's credentials go only to masters that its configuration names: leave \
                 out {shown}, or have it fixed in doyen.locks"
            ),
            Some(Kind::KubernetesFile) if self.has_engine_user && master.starts_with("k8s://") => {
                bail!(
                    "with doyen.engine-user, Doyen reads only files that its configuration names: \
                     leave out {shown}, or have it fixed in doyen.locks"
                )
            }
            _ => Ok(()),
        }
    }
}
