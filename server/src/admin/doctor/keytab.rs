//! Checks that jobs may have the keytab which drivers get.

use crate::admin::finding::{Finding, Verdict};
use doyen_config::Settings;
use doyen_config::features::driver_access::DriverAccess;
use doyen_core::jobs::application::is_cluster_mode;
use doyen_engine::kerberos::check_store_keytab;

pub(super) fn check(server: &Settings, access: DriverAccess) -> Vec<Finding> {
    let Err(why) = check_store_keytab(server, access) else {
        return Vec::new();
    };
    let verdict = match is_cluster_mode(&server.context_defaults.to_string()) {
        true => Verdict::Fail,
        false => Verdict::Warn,
    };
    let remedy = "correct this, or set doyen.driver-access = servers; until then no context \
                  starts in cluster mode";
    vec![Finding::new(verdict, "keytab", format!("{why:#}"), remedy)]
}
