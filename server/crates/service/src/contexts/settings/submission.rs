//! Keeps the settings of a user who is confined to cluster mode from acting on the server.
//!
//! The server submits a context with its settings. Hundreds of them make `spark-submit` read a local
//! file, load a class or log in somewhere, so a request may set only those that are known not to.

use super::locks::{Policy, values};
use super::{Layer, NAME_CHARS_MAX};
use crate::Error;
use doyen_config::features::cluster_mode::ALLOWED_SETTINGS;
use doyen_config::features::locks::spark::canonical;
use doyen_jobs::host_path::HostPath;
use doyen_support::text::cut;

/// Settings, and with a last dot their beginnings.
const HARMLESS: &[&str] = &[
    "spark.app.name",
    "spark.broadcast.",
    "spark.cores.max",
    "spark.default.parallelism",
    "spark.driver.cores",
    "spark.driver.extraJavaOptions",
    "spark.driver.maxResultSize",
    "spark.driver.memory",
    "spark.driver.memoryOverhead",
    "spark.driver.supervise",
    "spark.dynamicAllocation.",
    "spark.eventLog.enabled",
    "spark.executor.",
    "spark.executorEnv.",
    "spark.kryo.",
    "spark.kryoserializer.",
    "spark.locality.",
    "spark.log.level",
    "spark.memory.",
    "spark.network.timeout",
    "spark.proxy.user",
    "spark.pyspark.driver.python",
    "spark.pyspark.python",
    "spark.python.",
    "spark.rdd.",
    "spark.scheduler.mode",
    "spark.serializer",
    "spark.session.hive.enabled",
    "spark.shuffle.",
    "spark.speculation",
    "spark.speculation.",
    "spark.sql.",
    "spark.streaming.",
    "spark.task.",
    "spark.ui.enabled",
    "spark.yarn.maxAppAttempts",
    "spark.yarn.queue",
    "spark.yarn.tags",
];
/// Lists of URIs. The submission reads them with the server's identity, and copies to the job what
/// is not in the default file system.
const FILE_LISTS: [&str; 4] = [
    "spark.archives",
    "spark.files",
    "spark.jars",
    "spark.submit.pyFiles",
];
const DEFAULT_FILE_SYSTEM: &str = "hdfs:///";

/// `allowed` is what the operator adds; `None` if drivers have the stores' logins anyway.
pub(super) fn check(
    allowed: Option<&[String]>,
    policy: &Policy<'_>,
    requested: &Layer,
) -> Result<(), Error> {
    let Some(allowed) =
        allowed.filter(|_| !requested.is_configured && policy.requires_cluster_mode())
    else {
        return Ok(());
    };
    for (path, text) in values(requested) {
        let is_allowed = match canonical(path.trim_start_matches('.')) {
            Some(key) => policy.has_rule(&key) || is_harmless(allowed, &key, &text),
            None => !HostPath::is_used_by_servers(path.trim_start_matches('.')),
        };
        if !is_allowed {
            return Err(Error::SettingLocked(format!(
                "the setting {} is not among those that are known to be safe for the server, and \
                 you may use only cluster mode: leave it out, upload files or name them by \
                 hdfs:///PATH, or ask to have the setting or its file system added to {ALLOWED_SETTINGS}",
                cut(path, NAME_CHARS_MAX)
            )));
        }
    }
    Ok(())
}

fn is_harmless(allowed: &[String], key: &str, text: &str) -> bool {
    let covers = |entry: &str| key == entry || (entry.ends_with('.') && key.starts_with(entry));
    let is_remote = |uri: &str| {
        let root: String = uri.trim().split_inclusive('/').take(3).collect();
        let is_root = |entry: &String| root.strip_suffix('/') == Some(entry.trim_end_matches('/'));
        root == DEFAULT_FILE_SYSTEM || (root.contains("://") && allowed.iter().any(is_root))
    };
    let is_listed = HARMLESS
        .iter()
        .copied()
        .chain(allowed.iter().map(String::as_str))
        .any(covers)
        || (FILE_LISTS.contains(&key) && text.split_terminator(',').all(is_remote));
    // Spark would put in the server's variables and properties.
    is_listed && !text.contains("${")
}
