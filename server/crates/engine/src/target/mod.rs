//! The one way from a context's settings to a cluster manager that a server or driver contacts itself.

mod policy;
#[cfg(test)]
mod tests;

pub use policy::TargetPolicy;

use crate::kerberos;
use doyen_config::features::locks::spark::{DEPLOY_MODE, MASTER};
use doyen_stores::binaries::hdfs::KeytabLogin;
use std::collections::BTreeMap;
use std::ops::Deref;
use std::path::PathBuf;

type Properties = BTreeMap<String, String>;

/// Where a context's driver is to run. Other modules can read it, but neither make nor change it.
#[derive(Clone)]
pub(crate) struct Target(TargetFields);

impl Deref for Target {
    type Target = TargetFields;

    fn deref(&self) -> &TargetFields {
        &self.0
    }
}

/// No `Debug`: properties may hold secrets.
#[derive(Clone)]
pub(crate) struct TargetFields {
    /// `spark.master`.
    pub(crate) master: String,
    /// The context's Spark settings over this server's `spark-defaults.conf`, with secrets.
    pub(crate) properties: Properties,
    /// The environment for `spark-submit`, as `HADOOP_CONF_DIR` and `JAVA_HOME`.
    pub(crate) environment: Properties,
    /// The login of a `spark-submit` that acts for a proxy user, if not the ticket cache.
    pub(crate) impersonation: Option<KeytabLogin>,
    /// This server's Spark.
    pub(crate) spark_home: PathBuf,
    /// Its version, as `3.5.6`.
    pub(crate) spark_version: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Purpose {
    /// To submit a driver, which gets credentials for the stores.
    Launch,
    /// To list and kill applications.
    Supervise,
}

/// The settings that Spark would use for a context, before they are checked.
pub(crate) struct UncheckedSettings {
    /// The context's over `site`.
    pub(crate) properties: Properties,
    /// `spark-defaults.conf`.
    pub(crate) site: Properties,
    pub(crate) default_master: &'static str,
    pub(crate) spark_home: PathBuf,
    pub(crate) spark_version: String,
}

/// What this process adds to a context's settings.
pub(crate) struct OwnSettings<'a> {
    pub(crate) policy: &'a TargetPolicy,
    pub(crate) environment: &'a Properties,
    pub(crate) store_login: Option<KeytabLogin>,
    pub(crate) impersonation: Option<KeytabLogin>,
}

impl Target {
    /// # Errors
    /// The settings name a master or a login that this process must not use for a user.
    pub(crate) fn checked(
        asked: UncheckedSettings,
        own: OwnSettings<'_>,
        purpose: Purpose,
    ) -> anyhow::Result<Self> {
        let mut properties = own.policy.admit(asked.properties, &asked.site, purpose)?;
        kerberos::choose_login(&mut properties, own.store_login);
        let master = properties.get(MASTER).map(String::as_str);
        Ok(Self(TargetFields {
            master: master.unwrap_or(asked.default_master).to_owned(),
            properties,
            environment: own.environment.clone(),
            impersonation: own.impersonation,
            spark_home: asked.spark_home,
            spark_version: asked.spark_version,
        }))
    }

    /// A target without a Spark, from values that no request has given.
    #[cfg(test)]
    pub(crate) fn for_tests(master: &str, properties: Properties, environment: Properties) -> Self {
        Self(TargetFields {
            master: master.to_owned(),
            properties,
            environment,
            impersonation: None,
            spark_home: PathBuf::new(),
            spark_version: String::new(),
        })
    }

    /// Doyen's settings decide the deploy mode, whatever `spark-defaults.conf` says.
    pub(crate) fn in_client_mode(mut self) -> Self {
        self.0
            .properties
            .insert(DEPLOY_MODE.into(), "client".into());
        self
    }

    pub(crate) fn is_in_client_mode(&self) -> bool {
        self.properties
            .get(DEPLOY_MODE)
            .is_some_and(|mode| mode == "client")
    }
}
