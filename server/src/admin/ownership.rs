//! Whether the local stores of a site belong to the user who runs a command.
//!
//! The stores make their files private. What root creates in the folder of the service's user, that
//! user cannot open, and the servers then fail long after the command that caused it.

use super::stores::backend;
use doyen_config::{BinaryKind, Settings};
use doyen_support::exit::Failure;
use rustix::fs::{Access, access};
use rustix::process::geteuid;
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;
use std::process::Command;

/// Root may serve another user's folder, as it often does in a container; it is only warned.
pub(crate) fn check_server(settings: &Settings) -> Result<(), Failure> {
    let stores = [records(settings), binaries(settings)]
        .into_iter()
        .flatten();
    if !geteuid().is_root() {
        return check(stores, "server");
    }
    if let Err(failure) = check(stores.filter(|store| store.exists()), "server") {
        tracing::warn!("{}", failure.message);
    }
    Ok(())
}

/// A backup or a repair only reads the binary store, but may have to start the embedded one.
pub(crate) fn check_existing(settings: &Settings, verb: &str) -> Result<(), Failure> {
    let binaries = binaries(settings).filter(|_| !geteuid().is_root());
    let stores = records(settings).into_iter().chain(binaries);
    // One that is not there is reported as that.
    check(
        stores.filter(|store| store.try_exists().unwrap_or(true)),
        verb,
    )
}

pub(crate) fn check_restore(settings: &Settings) -> Result<(), Failure> {
    check(
        records(settings).into_iter().chain(binaries(settings)),
        "restore",
    )
}

fn records(settings: &Settings) -> Option<PathBuf> {
    Some(backend(&settings.store).local_files(settings)?.folder)
}

fn binaries(settings: &Settings) -> Option<PathBuf> {
    (settings.binaries == BinaryKind::Files).then(|| settings.binaries_dir.join("binaries"))
}

/// Looks at the folder of each store, or else at the one in which it would be created.
fn check(stores: impl Iterator<Item = PathBuf>, verb: &str) -> Result<(), Failure> {
    let user = geteuid();
    for store in stores {
        let mut folders = store.ancestors().take(2);
        let found = folders.find_map(|folder| Some((folder, folder.metadata().ok()?.uid())));
        let Some((folder, owner)) = found.filter(|(_, owner)| *owner != user.as_raw()) else {
            continue;
        };
        // A mounted volume is often root's and writable for a group.
        if user.is_root() || access(folder, Access::WRITE_OK | Access::EXEC_OK).is_err() {
            let owner = name_of(owner).unwrap_or_else(|| format!("'#{owner}'"));
            let user = name_of(user.as_raw()).unwrap_or_else(|| user.as_raw().to_string());
            return Err(Failure::failed(format!(
                "{} belongs to the user {owner}, but this command runs as {user}, and Doyen's files \
                 are private to one user. Run `sudo -u {owner} doyen {verb} ...`; or, if the servers \
                 are to run as {user}, stop them and run `chown -R {user}` on the data folder",
                folder.display()
            )));
        }
    }
    Ok(())
}

fn name_of(uid: u32) -> Option<String> {
    let mut getent = Command::new("getent");
    let entry = getent.args(["passwd", &uid.to_string()]).output().ok()?;
    let entry = String::from_utf8(entry.stdout).ok()?;
    Some(entry.split_once(':')?.0.to_owned())
}
