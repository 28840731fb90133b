//! The folder of recordings: the names of files, and the limit of old ones.
//!
//! Servers may share a folder. Each locks the file that it writes, and only unlocked files are deleted.

use doyen_core::identity::Identity;
use std::fs::{self, DirBuilder, File, OpenOptions, TryLockError};
use std::io;
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::Path;
use std::time::Duration;
use time::OffsetDateTime;
use time::macros::format_description;

const SUFFIX: &str = ".recording.gz";
/// A smaller file counts as this much, so that a restart loop cannot leave millions.
const COUNTED_BYTES_MIN: u64 = 64 << 10;

/// Names sort by the time of the start.
pub(super) fn file_name(identity: &Identity, wall: Duration) -> String {
    let format = format_description!("[year][month][day]T[hour][minute][second]Z");
    let start = (OffsetDateTime::UNIX_EPOCH + wall).format(format);
    let start = start.unwrap_or_default();
    let address = &identity.address;
    let host = address.host().replace([':', '%'], "_");
    let port = address.port();
    let incarnation = identity.incarnation;
    format!("{start}-{host}-{port}-{incarnation}{SUFFIX}")
}

/// Creates a recording that only its owner can read, after deleting old ones beyond the limit.
pub(super) fn create(path: &Path, history_bytes_max: u64) -> io::Result<File> {
    if let Some(dir) = path.parent() {
        DirBuilder::new().recursive(true).mode(0o700).create(dir)?;
        prune(dir, history_bytes_max)?;
    }
    let mut options = OpenOptions::new();
    let file = options
        .write(true)
        .create_new(true)
        .mode(0o600)
        .open(path)?;
    // Without locks, a neighbour counts this file as ended, but still as the newest.
    let _ = file.lock();
    Ok(file)
}

fn prune(dir: &Path, bytes_max: u64) -> io::Result<()> {
    let is_written = |path: &Path| {
        let lock = File::open(path).map(|file| file.try_lock_shared());
        matches!(lock, Ok(Err(TryLockError::WouldBlock)))
    };
    let mut ended = Vec::new();
    for entry in fs::read_dir(dir)? {
        let entry = entry?;
        if entry.file_name().to_string_lossy().ends_with(SUFFIX)
            && let Ok(metadata) = entry.metadata()
            && metadata.is_file()
            && !is_written(&entry.path())
        {
            ended.push((metadata.modified()?, entry.path(), metadata.len()));
        }
    }
    ended.sort();
    let mut total: u64 = 0;
    for (_, path, bytes) in ended.into_iter().rev() {
        total = total.saturating_add(bytes.max(COUNTED_BYTES_MIN));
        if total > bytes_max {
            let file = path.display();
            match fs::remove_file(&path) {
                Ok(()) => tracing::info!(%file, "deleted an old flight recording"),
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                Err(error) => {
                    tracing::warn!(%file, %error, "cannot delete an old flight recording");
                }
            }
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::UNIX_EPOCH;

    #[test]
    fn deletes_only_oldest_ended_recordings() {
        let dir = tempfile::tempdir().unwrap();
        let path = |name: &str| dir.path().join(format!("{name}{SUFFIX}"));
        let aged = |file: &File, seconds| {
            let time = UNIX_EPOCH + Duration::from_secs(seconds);
            file.set_modified(time).unwrap();
        };
        let written = create(&path("written"), u64::MAX).unwrap();
        aged(&written, 1);
        aged(&File::create(dir.path().join("notes")).unwrap(), 1);
        for (name, seconds) in [("a", 4), ("b", 2), ("c", 3)] {
            aged(&File::create(path(name)).unwrap(), seconds);
        }
        create(&path("new"), 2 * COUNTED_BYTES_MIN).unwrap();
        let exists = ["written", "a", "b", "c", "new"].map(|name| path(name).exists());
        assert_eq!(exists, [true, true, false, true, true]);
        assert!(dir.path().join("notes").exists());
    }
}
