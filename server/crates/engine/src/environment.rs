//! The environment that children get: an allow-list and the mark of their attempt.
//!
//! A server's environment holds secrets (tokens, cloud credentials) that jobs must not see.

use doyen_core::identity::{ContextId, Incarnation};
use std::collections::BTreeMap;

/// Names the attempt that a process belongs to: `<context>/<incarnation>` (rule E3).
pub const ATTEMPT: &str = "DOYEN_ATTEMPT";
/// The cluster address of a server with `doyen.stop-drivers`. Only the drivers that it launches have it.
pub(crate) const STOPS_WITH: &str = "DOYEN_STOPS_WITH";
/// Names the child of the keeper that a process descends from.
pub const CHILD: &str = "DOYEN_CHILD";
/// The [`CHILD`] of what an application starts in cluster mode, where no keeper is its ancestor.
pub(crate) const PLACED_APPLICATION: &str = "application";
/// The path of this program, which jobs run to get data files.
pub const PROGRAM: &str = "DOYEN_PROGRAM";
/// Where `doyen data-file` finds the job's driver.
pub const DATA_FILES: &str = "DOYEN_DATA_FILES";
/// The address that Spark's UI is to listen on, if not on all.
pub const UI_ADDRESS: &str = "DOYEN_SPARK_UI_ADDRESS";
/// `<namespace>/<name>` of the server's pod, if it is in the cluster of `spark.master`.
pub(crate) const POD: &str = "DOYEN_POD";

const ALLOWED: [&str; 27] = [
    "PATH",
    "HOME",
    "USER",
    "LOGNAME",
    "LANG",
    "TZ",
    "JAVA_HOME",
    "SPARK_HOME",
    "SPARK_CONF_DIR",
    "SPARK_DIST_CLASSPATH",
    "PYSPARK_PYTHON",
    "PYSPARK_DRIVER_PYTHON",
    "PYTHONUSERBASE",
    "XDG_DATA_HOME",
    "SPARK_LOCAL_IP",
    "SPARK_LOCAL_HOSTNAME",
    "HADOOP_CONF_DIR",
    "HADOOP_HOME",
    "HADOOP_USER_NAME",
    "KRB5CCNAME",
    "KRB5_CONFIG",
    "KRB5_CLIENT_KTNAME",
    "YARN_CONF_DIR",
    "TMPDIR",
    POD,
    "SSL_CERT_FILE",
    "SSL_CERT_DIR",
];

/// The mark of an attempt, as `/proc/<pid>/environ` shows it after [`ATTEMPT`].
#[must_use]
pub fn mark(context: &ContextId, driver: Incarnation) -> String {
    format!("{context}/{driver}")
}

/// The allowed variables of this process.
#[must_use]
pub fn allowed() -> BTreeMap<String, String> {
    allowed_of(std::env::vars_os().filter_map(|(name, value)| {
        // Variables that are not UTF-8 are skipped, because commands to the keeper are JSON.
        Some((name.into_string().ok()?, value.into_string().ok()?))
    }))
}

fn allowed_of(variables: impl IntoIterator<Item = (String, String)>) -> BTreeMap<String, String> {
    let is_allowed = |name: &str| ALLOWED.contains(&name) || name.starts_with("LC_");
    variables
        .into_iter()
        .filter(|(name, _)| is_allowed(name))
        .collect()
}

/// The variables of this process with these names.
#[must_use]
pub fn named(names: &[String]) -> BTreeMap<String, String> {
    let with_value = |name: &String| Some((name.clone(), std::env::var(name).ok()?));
    names.iter().filter_map(with_value).collect()
}

/// The environment of a process of this attempt.
#[must_use]
pub fn of_attempt(context: &ContextId, driver: Incarnation) -> BTreeMap<String, String> {
    let mut environment = allowed();
    environment.insert(ATTEMPT.into(), mark(context, driver));
    environment
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn children_get_no_secrets() {
        let variables = [
            ("PATH", "/bin"),
            ("LC_ALL", "C"),
            ("AWS_SECRET_ACCESS_KEY", "hunter2"),
            ("PYSPARK_GATEWAY_SECRET", "hunter2"),
            ("LD_PRELOAD", "/evil.so"),
        ];
        let allowed = allowed_of(variables.map(|(n, v)| (n.to_owned(), v.to_owned())));
        assert_eq!(allowed.keys().collect::<Vec<_>>(), ["LC_ALL", "PATH"]);
    }
}
