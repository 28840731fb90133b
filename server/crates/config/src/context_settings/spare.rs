//! Which settings a warm spare gets with its owner. All others are fixed when it starts.

use super::{LIMITS, restart, result_limit};
use crate::spark_settings::spark_key;
use doyen_core::records::restart::RestartPolicy;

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
