//! The cluster managers, chosen by `spark.master`.

pub mod executors;
mod kubernetes;
pub(super) mod manager;
pub(super) mod spark_submit;
mod standalone;
mod yarn;

use anyhow::anyhow;
use manager::{Manager, Target};
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

/// Whether executors of this master are processes of their own, which a manager can kill.
pub(super) fn has_manager(master: &str) -> bool {
    master == "yarn" || master.starts_with("spark://") || master.starts_with("k8s://")
}

/// Lists the applications of a cluster, for tests of the connection to it.
#[doc(hidden)]
pub async fn list_once(
    master: &str,
    properties: BTreeMap<String, String>,
    hadoop_conf: &Path,
) -> anyhow::Result<()> {
    let environment = [("HADOOP_CONF_DIR".into(), hadoop_conf.display().to_string())];
    let target = Target::for_tests(master, properties, environment.into());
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
