//! The cluster managers, chosen by `spark.master`.

pub mod executors;
mod kubernetes;
pub(super) mod manager;
pub(super) mod spark_submit;
mod standalone;
mod yarn;

use crate::target::{OwnSettings, Purpose, TargetPolicy, UncheckedSettings};
use anyhow::anyhow;
use doyen_config::features::locks::spark::MASTER;
use manager::{Manager, Target};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// Whether executors of this master are processes of their own, which a manager can kill.
pub(super) fn has_manager(master: &str) -> bool {
    master == "yarn" || master.starts_with("spark://") || master.starts_with("k8s://")
}

/// Lists the applications of a cluster, for tests of the connection to it.
#[doc(hidden)]
pub async fn list_once(
    policy: &TargetPolicy,
    master: &str,
    mut properties: BTreeMap<String, String>,
    hadoop_conf: &Path,
) -> anyhow::Result<()> {
    let environment = [("HADOOP_CONF_DIR".into(), hadoop_conf.display().to_string())];
    properties.insert(MASTER.to_owned(), master.to_owned());
    let asked = UncheckedSettings {
        properties,
        site: BTreeMap::new(),
        default_master: "",
        spark_home: PathBuf::new(),
        spark_version: String::new(),
    };
    let own = OwnSettings {
        policy,
        environment: &environment.into(),
        store_login: None,
        impersonation: None,
    };
    let target = Target::checked(asked, own, Purpose::Supervise)?;
    of(&target)?.applications().await.map(drop)
}

/// The manager of a target. Nothing is contacted.
pub(super) fn of(target: &Target) -> anyhow::Result<Arc<dyn Manager>> {
    match target.master.as_str() {
        master if master.starts_with("spark://") => {
            Ok(Arc::new(standalone::Standalone::new(target)?))
        }
        "yarn" => Ok(Arc::new(yarn::Yarn::new(target)?)),
        master if master.starts_with("k8s://") => {
            Ok(Arc::new(kubernetes::Kubernetes::new(target)?))
        }
        master => Err(anyhow!(
            "spark.master is {master}, which has no cluster mode: set another master, or \
             spark.submit.deployMode=client"
        )),
    }
}
