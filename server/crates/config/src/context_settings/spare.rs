//! Which settings a warm spare gets with its owner. All others are fixed when it starts.

use super::{LIMITS, restart, result_limit};
use crate::spark_settings::{WARNINGS, spark_key};
use doyen_core::records::restart::RestartPolicy;

/// The top-level key of a context's settings that says why it has no spare, if it has none.
pub const MISS_SETTING: &str = "doyen.spare-miss";
/// The settings that a server adds on a site with pools begin with it.
pub const OWN_PREFIX: &str = "doyen.spare-";

/// Whether this setting takes effect at the hand-out, so that it never prevents a fit.
pub fn is_applied_at_hand_out(name: &str) -> bool {
    let others = [
        "doyen.validate",
        "stop-context-on-job-error",
        result_limit::SETTING,
        WARNINGS,
    ];
    let mut names = LIMITS.iter().chain(&restart::SETTINGS).chain(&others);
    names.any(|known| *known == name)
        || name.starts_with(RestartPolicy::SETTING)
        || name.starts_with(OWN_PREFIX)
        || spark_key(name).is_some_and(|found| found.key == "spark.driver.supervise")
}
