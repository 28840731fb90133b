//! Before Spark starts again, the executors of earlier attempts are ended (rule E14).

use super::installation::Installation;
use super::placed;
use crate::base::EngineBase;
use crate::managers::executors::{end_executors, unconfirmed};
use crate::target::{OwnSettings, Purpose};
use doyen_core::jobs::application::executors::Earlier;
use doyen_stores::binaries::hdfs::KeytabLogin;
use std::collections::BTreeMap;

const PROVIDER: &str = "spark.master-provider";

/// For client mode; in cluster mode the launching server does it. Returns a warning if some may
/// still run.
pub(super) async fn clear(base: &EngineBase, spark: &Installation) -> Option<String> {
    let succession = base.succession?;
    let earlier = Earlier::before(succession.tag, &base.context)?;
    let settings = &base.settings;
    let environment = &base.environment;
    let master = &base.setup.defaults.spark_master;
    let own = OwnSettings {
        policy: &base.target_policy,
        environment,
        store_login: KeytabLogin::of_variables(environment),
        impersonation: None,
    };
    let target = match placed::target(settings, master, spark, own, Purpose::Supervise) {
        Ok(target) => target,
        Err(why) => return Some(unconfirmed(why)),
    };
    let warning = end_executors(&target.in_client_mode(), &earlier, succession.start_timeout).await;
    let provider = settings.for_jobs().text(PROVIDER);
    let is_own = |name: &String| !name.is_empty() && !name.ends_with(".DefaultSparkMasterProvider");
    let elsewhere = |_| {
        unconfirmed(format!(
            "only spark.master was searched, not that of {PROVIDER}"
        ))
    };
    warning.or_else(|| provider.filter(is_own).map(elsewhere))
}

/// A warning for an application whose earlier driver was declared lost on a standalone master. It
/// chooses its own name, so no tag leads to its executors.
pub(super) fn of_untagged(
    base: &EngineBase,
    settings: &BTreeMap<String, String>,
) -> Option<String> {
    let is_standalone = settings.get("spark.master")?.starts_with("spark://");
    (is_standalone && base.context.given_up.is_some())
        .then(|| unconfirmed("its application has no tag, so kill it in the master's web UI"))
}
