//! Whose name Spark's `current_user()` gives.

use super::command::Command;
use super::conf::SparkConf;
use super::host::Host;
use crate::base::EngineBase;
use doyen_auth::ANONYMOUS;
use doyen_config::context_settings::LOGIN_IS_CURRENT_USER;
use doyen_core::identity::JobId;
use doyen_core::records::job::JobRecord;

/// A context of a proxy user keeps that name, since its files and tables belong to it.
pub(super) fn is_login(base: &EngineBase) -> bool {
    let settings = &base.settings;
    settings.switch(LOGIN_IS_CURRENT_USER) && SparkConf::of(settings, "").proxy_user().is_none()
}

/// A shared context's JVM waits for this before it runs the job.
pub(super) fn announce(host: &Host, base: &EngineBase, job: &JobId, user: Option<&str>) {
    if is_login(base) {
        host.send(&Command::Login { job, user });
    }
}

/// `None` for the account of Spark's process.
pub(super) fn of<'a>(base: &EngineBase, job: &'a JobRecord) -> Option<&'a str> {
    let user = job.user.as_str();
    (!user.is_empty() && user != ANONYMOUS && is_login(base)).then_some(user)
}
