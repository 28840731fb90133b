//! Which settings a warm spare gets with its owner. All others are fixed when it starts.

use super::{LIMITS, grace, restart, result_limit};
use crate::spark_settings::spark_key;
use doyen_core::records::restart::RestartPolicy;

/// The settings of Spark that decide the command line of a driver's JVM.
const OF_JVM_START: [&str; 7] = [
    "spark.driver.defaultExtraClassPath",
    "spark.driver.defaultJavaOptions",
    "spark.driver.extraClassPath",
    "spark.driver.extraJavaOptions",
    "spark.driver.extraLibraryPath",
    "spark.driver.memory",
    "spark.home",
];
/// An application with one of these settings of Spark needs a new JVM.
pub const NEVER_WARM: [&str; 7] = [
    "spark.api.mode",
    "spark.kerberos.keytab",
    "spark.kerberos.principal",
    "spark.proxy.user",
    "spark.remote",
    "spark.yarn.keytab",
    "spark.yarn.principal",
];

/// Whether an application brings this setting to a warm JVM, so that it need not equal the pool's.
/// This only saves spares: the JVM itself refuses a run that it cannot serve exactly.
pub fn is_applied_by_application(name: &str) -> bool {
    match spark_key(name) {
        Some(found) => !OF_JVM_START
            .iter()
            .chain(&NEVER_WARM)
            .any(|key| *key == found.key),
        None => [grace::SETTING, "doyen.application.exact"].contains(&name),
    }
}

/// Whether this setting takes effect at the hand-out, so that it never prevents a fit.
pub fn is_applied_at_hand_out(name: &str) -> bool {
    let others = [
        "doyen.validate",
        "stop-context-on-job-error",
        result_limit::SETTING,
    ];
    let mut names = LIMITS.iter().chain(&restart::SETTINGS).chain(&others);
    names.any(|known| *known == name)
        || name.starts_with(RestartPolicy::SETTING)
        || spark_key(name).is_some_and(|found| found.key == "spark.driver.supervise")
}
