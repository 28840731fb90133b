//! Starts authentication and the audit log of a server.

use super::Failure;
use crate::config::Settings;
use crate::config::features::access::AccessSettings;
use crate::http::access::{Access, AuditLog, Policy};
use crate::login::Logins;
use std::path::Path;

/// Runs before the server joins its cluster, so that a wrong file disturbs nobody.
pub(super) fn start(
    settings: &Settings,
    access: &AccessSettings,
    data_dir: &Path,
) -> Result<Access, Failure> {
    let logins = access
        .logins
        .is_on()
        .then(|| Logins::open(&access.logins))
        .transpose();
    let logins =
        logins.map_err(|error| Failure::usage(format!("{}: {}", error.key, error.message)))?;
    for warning in logins.iter().flat_map(|logins| &logins.warnings) {
        tracing::warn!("{warning}");
    }
    let default = logins.as_ref().map(|_| data_dir.join("audit.log"));
    let audit_log = access.audit_log.clone().or(default).map(|path| {
        let server = settings.cluster.address.to_string();
        AuditLog::open(&path, access.audit_log_bytes_max, server).map_err(|error| {
            Failure::failed(format!(
                "cannot open the audit log {}: {error}; set `doyen.access.audit-log` to a file that \
                 this user may write",
                path.display()
            ))
        })
    });
    let policy = Policy {
        use_as_proxy_user: access.use_as_proxy_user,
        protects_metrics: access.protects_metrics,
        trusted_proxies: access.trusted_proxies.clone(),
    };
    Ok(Access::new(logins, audit_log.transpose()?, policy))
}
