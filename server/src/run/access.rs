//! Starts authentication and the audit log of a server.

use super::Failure;
use crate::config::Settings;
use crate::config::features::access::AccessSettings;
use crate::engine::user::EngineUser;
use crate::http::access::{Access, AuditLog, Policy};
use crate::login::Logins;
use std::io::ErrorKind;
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
    if let Some(name) = &access.engine_user {
        let checked = check_engine_user(name, data_dir);
        checked.map_err(|reason| Failure::usage(format!("doyen.engine-user: {reason}")))?;
    }
    let policy = Policy {
        has_engine_user: access.engine_user.is_some(),
        use_as_proxy_user: access.use_as_proxy_user,
        protects_metrics: access.protects_metrics,
        trusted_proxies: access.trusted_proxies.clone(),
    };
    Ok(Access::new(logins, audit_log.transpose()?, policy))
}

/// An account that cannot be used would fail every context, so it stops the server.
fn check_engine_user(name: &str, data_dir: &Path) -> Result<(), String> {
    let inside = EngineUser::find(name)?.open(&data_dir.join("absent"));
    if inside.is_err_and(|error| error.kind() == ErrorKind::PermissionDenied) {
        let folder = data_dir.display();
        return Err(format!(
            "{name} cannot enter {folder}; allow it with `chmod o+x` on that folder and those above it"
        ));
    }
    Ok(())
}
