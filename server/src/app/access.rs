//! Starts authentication and the audit log of a server.

use doyen_api::http::access::{Access, Policy};
use doyen_auth::Logins;
use doyen_auth::audit::AuditLog;
use doyen_config::Configuration;
use doyen_config::features::access::AccessSettings;
use doyen_support::exit::Failure;
use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

/// Runs before the server joins its cluster, so that a wrong file disturbs nobody.
pub(super) fn start(config: &Configuration, data_dir: &Path) -> Result<Access, Failure> {
    let access = &config.security.access;
    let logins = access
        .logins
        .is_on()
        .then(|| Logins::open(&access.logins))
        .transpose();
    let logins =
        logins.map_err(|error| Failure::usage(format!("{}: {}", error.key, error.message)))?;
    let audit_log = access.audit_log_in(data_dir).map(|path| {
        let server = config.cluster.member.address.to_string();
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

/// The jobs' account must be able to enter the folders that this creates, whatever the umask is.
pub(super) fn create_data_dir(folder: &Path, access: &AccessSettings) -> io::Result<()> {
    let new: Vec<&Path> = folder.ancestors().take_while(|it| !it.exists()).collect();
    fs::create_dir_all(folder)?;
    for folder in new.into_iter().filter(|_| access.engine_user.is_some()) {
        let mode = folder.metadata()?.permissions().mode();
        fs::set_permissions(folder, Permissions::from_mode(mode | 0o011))?;
    }
    Ok(())
}
