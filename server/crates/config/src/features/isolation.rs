//! What keeps job authors from the servers' rights, and what the operator gives them on purpose.

use super::data::texts;
use super::driver_access::DriverAccess;
use crate::Configuration;
use crate::checks::Context;
use crate::key::{KeyDoc, Kind, key};

pub const ALLOWED_MASTERS: &str = "doyen.allowed-masters";
/// The entry of [`ALLOWED_MASTERS`] that allows all.
pub const ANY_MASTER: &str = "*";
const JOB_ENVIRONMENT: &str = "doyen.job-environment";
const TRUST_AUTHORS: &str = "doyen.trust-job-authors";

/// The warning for [`Isolation::Missing`].
pub const WARNING: &str = "job authors are administrators: jobs can run under the server's \
                           account, and read its logins, keys and stores";
pub const REMEDY: &str = "set doyen.engine-user, or confine users to cluster mode; to accept it, \
                          set doyen.trust-job-authors = on";

pub(super) const KEYS: &[KeyDoc] = &[
    key(
        ALLOWED_MASTERS,
        Kind::Any,
        "[]",
        "Values of spark.master, besides those in this file, that get the server's credentials on a \
         site with logins or doyen.engine-user. `\"*\"` allows any, but not with that account.",
    ),
    key(
        JOB_ENVIRONMENT,
        Kind::Any,
        "[]",
        "Further environment variables that jobs inherit, by name: from the server, or in cluster \
         mode from the driver's container.",
    ),
    key(
        TRUST_AUTHORS,
        Kind::Switch,
        "off",
        "Accepts that jobs run under the server's account on a site with logins, which ends the \
         warning about it.",
    ),
];

#[derive(Clone, Debug, Default)]
pub struct IsolationSettings {
    pub allowed_masters: Vec<String>,
    /// Names of variables.
    pub job_environment: Vec<String>,
    trusts_authors: bool,
}

/// What keeps jobs from the server's account.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Isolation {
    EngineUser,
    ClusterMode,
    /// Nothing, and the operator has accepted that.
    Waived,
    Missing,
}

pub(crate) fn read(context: &mut Context<'_>) -> IsolationSettings {
    let allowed_masters = texts(context, ALLOWED_MASTERS);
    for master in &allowed_masters {
        let is_url = master.starts_with("spark://") || master.starts_with("k8s://");
        if !matches!(master.as_str(), ANY_MASTER | "yarn") && (!is_url || master.contains('*')) {
            let message =
                format!("found `{master}`, expected a whole spark:// or k8s:// URL, or *");
            context.refuse(ALLOWED_MASTERS, message);
        }
    }
    let has_engine_user = context.values.maybe_text(super::engine_user::KEY).is_some();
    if has_engine_user && allowed_masters.iter().any(|master| master == ANY_MASTER) {
        let message =
            "with doyen.engine-user, * would send root's logins anywhere: list the masters";
        context.refuse(ALLOWED_MASTERS, message);
    }
    let job_environment = texts(context, JOB_ENVIRONMENT);
    for (number, name) in (1..).zip(&job_environment) {
        let is_name = name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_');
        if name.is_empty() || !is_name || name.starts_with("DOYEN_") {
            // It may be `NAME=SECRET`.
            let message = format!(
                "entry {number} must be a variable's whole name, without a value, and not begin \
                 with DOYEN_"
            );
            context.refuse(JOB_ENVIRONMENT, message);
        }
    }
    IsolationSettings {
        allowed_masters,
        job_environment,
        trusts_authors: context.values.switch(TRUST_AUTHORS),
    }
}

impl Configuration {
    /// For a user under the default locks. `None` without logins, where all callers are one.
    pub fn isolation(&self) -> Option<Isolation> {
        let access = &self.security.access;
        let contexts = &self.contexts;
        let is_confined = contexts.driver_access == DriverAccess::Servers
            && contexts.locks.requires_cluster_mode()
            && !contexts.defaults_to_processes();
        let isolation = if access.engine_user.is_some() {
            Isolation::EngineUser
        } else if is_confined {
            Isolation::ClusterMode
        } else if self.security.isolation.trusts_authors {
            Isolation::Waived
        } else {
            Isolation::Missing
        };
        access.logins.is_on().then_some(isolation)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::hocon::Snapshot;
    use crate::report::Report;
    use crate::{Input, Scope};
    use std::collections::BTreeMap;

    fn inspect(text: &str) -> (Option<Configuration>, Report) {
        let snapshot = Snapshot::of_text("site.conf", text);
        Configuration::inspect(
            Input::Snapshot(&snapshot),
            &[],
            BTreeMap::new(),
            Scope::Nothing,
        )
    }

    #[test]
    fn only_a_whole_recipe_isolates_jobs() {
        const SERVERS: &str = "doyen.driver-access = servers";
        const LOCK: &str = "doyen.locks.default.fixed { \"spark.submit.deployMode\" = cluster }";
        const PROCESS: &str = "spark.context-settings.doyen.engine = process";
        assert_eq!(inspect("").0.unwrap().isolation(), None);
        for (lines, expected) in [
            (&[SERVERS][..], Isolation::Missing),
            (&[LOCK], Isolation::Missing),
            (
                &[SERVERS, LOCK, "doyen.engine = process"],
                Isolation::Missing,
            ),
            (&[SERVERS, LOCK, PROCESS], Isolation::Missing),
            (&[SERVERS, LOCK], Isolation::ClusterMode),
            (&["doyen.engine-user = jobs"], Isolation::EngineUser),
            (&["doyen.trust-job-authors = on"], Isolation::Waived),
        ] {
            let text = format!("doyen.token-file = /tokens\n{}", lines.join("\n"));
            assert_eq!(
                inspect(&text).0.unwrap().isolation(),
                Some(expected),
                "{text}"
            );
        }
    }

    #[test]
    fn patterns_and_values_are_refused() {
        for (key, entry) in [
            (JOB_ENVIRONMENT, "AWS_*"),
            (JOB_ENVIRONMENT, "KEY=hunter2"),
            (JOB_ENVIRONMENT, "DOYEN_TOKEN"),
            (ALLOWED_MASTERS, "k8s://*"),
            (ALLOWED_MASTERS, ANY_MASTER),
            (ALLOWED_MASTERS, "host:7077"),
        ] {
            let error = inspect(&format!("doyen.engine-user = u, {key} = [{entry:?}]"))
                .1
                .errors[0]
                .to_string();
            assert!(error.contains(key) && !error.contains("hunter2"), "{error}");
        }
    }
}
