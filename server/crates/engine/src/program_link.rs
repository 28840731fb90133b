//! `DOYEN_PROGRAM`: a path at which jobs find this program for as long as their driver runs.
//!
//! It is a link to the installed file. If that is gone, or closed to the jobs' account, a copy of the
//! driver's own file takes the link's place before the next job.

use super::paths::DriverFolder;
use doyen_auth::engine_user::{self, Access, share};
use doyen_support::own_program::RUNNING;
use std::fs::{self, File, Permissions};
use std::io;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::Path;
use tempfile::NamedTempFile;

/// Makes the link, in place of an earlier attempt's.
pub(super) fn make(folder: &DriverFolder, program: &Path) -> io::Result<()> {
    let link = folder.program();
    let _ = fs::remove_file(&link);
    symlink(program, link)
}

/// Replaces a link that jobs cannot follow. A failure is only logged: most jobs never run the program.
pub(super) async fn repair(folder: &DriverFolder) {
    let link = folder.program();
    let is_usable = match engine_user::current() {
        Some(user) => user.open(&link).is_ok(),
        None => link.exists(),
    };
    if is_usable || !link.is_symlink() {
        return;
    }
    let folder = folder.clone();
    let copied = tokio::task::spawn_blocking(move || copy(&folder)).await;
    if let Err(error) = copied.unwrap_or_else(|error| Err(error.into())) {
        tracing::warn!(
            "jobs cannot get data files: they cannot run the installed program, and it cannot be \
             copied to {}: {error}",
            link.display()
        );
    }
}

fn copy(folder: &DriverFolder) -> io::Result<()> {
    let mut copy = NamedTempFile::new_in(folder.packages())?;
    io::copy(&mut File::open(RUNNING)?, copy.as_file_mut())?;
    // A file that is open for writing cannot be run.
    let copy = copy.into_temp_path();
    fs::set_permissions(&copy, Permissions::from_mode(0o500))?;
    share(&copy, Access::Use)?;
    Ok(copy.persist(folder.program())?)
}
