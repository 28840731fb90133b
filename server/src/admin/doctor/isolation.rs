//! Reports whether the job authors of a site with logins are administrators.

use crate::admin::finding::Finding;
use doyen_config::Configuration;
use doyen_config::features::isolation::{Isolation, REMEDY, WARNING};

const CHECK: &str = "isolation";

pub(super) fn check(configuration: &Configuration) -> Option<Finding> {
    Some(match configuration.isolation()? {
        Isolation::EngineUser => Finding::ok(CHECK, "jobs run as doyen.engine-user"),
        Isolation::ClusterMode => {
            Finding::ok(CHECK, "the default locks confine users to cluster mode")
        }
        Isolation::Waived => Finding::ok(CHECK, "none, which doyen.trust-job-authors accepts"),
        Isolation::Missing => Finding::warning(CHECK, WARNING, REMEDY),
    })
}
