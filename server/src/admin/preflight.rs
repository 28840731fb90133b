//! What a starting server needs of its host, checked without changing anything.
//!
//! The start, `doyen config check` and `doyen doctor` all run these checks. The files that a server
//! only reads are checked with the configuration.

use super::disk::nearest_existing;
use super::ownership;
use super::stores::backend;
use anyhow::anyhow;
use doyen_auth::engine_user::EngineUser;
use doyen_config::features::engine_user;
use doyen_config::{BinaryKind, Configuration, Problem, Settings};
use doyen_stores::binaries::cache;
use doyen_support::exit;
use doyen_support::exit::Failure;
use rustix::fs::{Access, AtFlags, CWD, accessat};
use std::io::ErrorKind;
use std::net::{IpAddr, UdpSocket};
use std::path::Path;

const DATA_DIR: &str = "doyen.data-dir";
const CACHE: &str = "spark.jobserver.daorootdir";
const BINARIES_DIR: &str = "doyen.binaries-dir";
const AUDIT_LOG: &str = "doyen.access.audit-log";

/// Something on this host that keeps a server from starting.
pub(crate) struct Obstacle {
    /// The name of the check in `doyen doctor`.
    pub(crate) check: &'static str,
    pub(crate) problem: Problem,
    exit_code: u8,
}

/// The first obstacle of each check.
pub(crate) fn obstacles(configuration: &Configuration) -> Vec<Obstacle> {
    let settings = &configuration.settings();
    let access = &configuration.security.access;
    let data = &settings.data_dir;
    let audit_log = access.audit_log_in(data);
    let audit_log = audit_log.map_or(Ok(()), |file| appendable(&file, data));
    let account = access.engine_user.as_deref();
    let account = account.map_or(Ok(()), |name| may_enter(name, data));
    let checks = [
        ("data-dir", DATA_DIR, data_dir(settings)),
        (
            "store",
            DATA_DIR,
            backend(&settings.store).check_host(settings),
        ),
        ("cache", CACHE, cache_dir(&settings.cache_dir)),
        ("binaries", BINARIES_DIR, binaries(settings)),
        ("audit-log", AUDIT_LOG, audit_log),
        ("engine-user", engine_user::KEY, account),
    ];
    let obstacle = |(check, key, result): (_, &str, Result<(), Failure>)| {
        let Failure { code, message } = result.err()?;
        let place = settings.sources.get(key).and_then(|source| source.place());
        let problem = Problem {
            place: place.map(str::to_owned),
            key: Some(key.to_owned()),
            message,
        };
        Some(Obstacle {
            check,
            problem,
            exit_code: code,
        })
    };
    checks.into_iter().filter_map(obstacle).collect()
}

/// Stops a start at the first obstacle, before it has created anything.
pub(crate) fn require(configuration: &Configuration) -> Result<(), Failure> {
    match obstacles(configuration).first() {
        Some(obstacle) => Err(Failure {
            code: obstacle.exit_code,
            message: obstacle.problem.to_string(),
        }),
        None => Ok(()),
    }
}

/// A warning for each IP address to listen on that this host does not have now. No name is resolved.
pub(crate) fn foreign_addresses(settings: &Settings) -> Vec<String> {
    let addresses = [
        ("spark.jobserver.bind-address", settings.http.bind.as_str()),
        (
            "akka.remote.netty.tcp.hostname",
            settings.cluster.address.host(),
        ),
    ];
    let warning = |(key, host): (&str, &str)| {
        let error = UdpSocket::bind((host.parse::<IpAddr>().ok()?, 0)).err()?;
        Some(format!(
            "{key}: a server does not start on this host until it has the address {host}: {error}"
        ))
    };
    addresses.into_iter().filter_map(warning).collect()
}

/// A folder that hosts share is never created: if its mount is missing, it would be this host's alone.
pub(crate) fn shared_folder(settings: &Settings) -> anyhow::Result<()> {
    let folder = &settings.binaries_dir;
    if folder.starts_with(&settings.data_dir) || folder.is_dir() {
        return Ok(());
    }
    Err(anyhow!(
        "the shared folder {} does not exist: mount it, or create it for the server's user",
        folder.display()
    ))
}

fn data_dir(settings: &Settings) -> Result<(), Failure> {
    ownership::check_server(settings)?;
    let own = ["spool", "drivers"].map(|name| settings.data_dir.join(name));
    let store = backend(&settings.store).local_files(settings);
    let mut folders = own.into_iter().chain(store.map(|files| files.folder));
    folders.try_for_each(|folder| creatable(&folder))
}

fn cache_dir(folder: &Path) -> Result<(), Failure> {
    creatable(folder)?;
    cache::inspect(folder).map_err(|error| Failure {
        code: match error.kind() {
            ErrorKind::InvalidInput => exit::USAGE,
            _ => exit::FAILED,
        },
        message: format!("{}: {error}", folder.display()),
    })
}

fn binaries(settings: &Settings) -> Result<(), Failure> {
    if settings.binaries != BinaryKind::Files {
        return Ok(());
    }
    shared_folder(settings).map_err(Failure::failed)?;
    creatable(&settings.binaries_dir.join("binaries"))
}

/// Whether the audit log can be opened once the data directory is there. Its folder is not created.
fn appendable(file: &Path, data_dir: &Path) -> Result<(), Failure> {
    let folder = file.parent().unwrap_or(file);
    let reason = if file.is_dir() || file.as_os_str().as_encoded_bytes().ends_with(b"/") {
        "it is a folder: name a file".to_owned()
    } else if file.exists() {
        return permitted(file, Access::WRITE_OK);
    } else if let Ok(target) = file.read_link()
        && let Some(folder) = folder.join(target).parent().filter(|it| !it.is_dir())
    {
        format!("it links into {}, which does not exist", folder.display())
    } else if folder.exists() || data_dir.starts_with(folder) {
        return creatable(folder);
    } else {
        let folder = folder.display();
        format!("{folder} does not exist: create it for the server's user")
    };
    let file = file.display();
    Err(Failure::failed(format!(
        "cannot open the audit log {file}: {reason}"
    )))
}

/// An account that cannot be used would fail every context, so it stops the server.
fn may_enter(name: &str, data_dir: &Path) -> Result<(), Failure> {
    let user = EngineUser::find(name).map_err(Failure::usage)?;
    let inside = user.open(&data_dir.join("absent"));
    if inside.is_err_and(|error| error.kind() == ErrorKind::PermissionDenied) {
        let folder = data_dir.display();
        return Err(Failure::usage(format!(
            "{name} cannot enter {folder}; allow it with `chmod o+x` on that folder and those above it"
        )));
    }
    Ok(())
}

/// Whether this user can write in a folder, or create it.
fn creatable(folder: &Path) -> Result<(), Failure> {
    let existing = nearest_existing(folder);
    if !existing.is_dir() {
        let shown = existing.display();
        let message = format!("{shown} is not a folder: move it away, or name another folder");
        return Err(Failure::failed(message));
    }
    permitted(existing, Access::WRITE_OK | Access::EXEC_OK)
}

fn permitted(path: &Path, access: Access) -> Result<(), Failure> {
    accessat(CWD, path, access, AtFlags::EACCESS).map_err(|error| {
        Failure::failed(format!(
            "this user cannot write to {}: {error}; give it to the server's user, and run this \
             command as that user",
            path.display()
        ))
    })
}
