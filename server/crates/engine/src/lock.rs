//! The lock file of a driver (rules E2, E3).
//!
//! The lock belongs to the open file, so it is held while any process that inherited it runs:
//! driver, keeper or engine child. All drivers of a context use one file, so each signs it with a
//! line: a free lock proves nothing about a driver that never held it.

use doyen_core::identity::Incarnation;
use doyen_support::errors::named;
use doyen_support::retry::RetryPolicy;
use rustix::fs::{FlockOperation, flock};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::fs::{File, OpenOptions};
use std::io::{self, Read};
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::time::Duration;

/// How long to retry. A verifier holds the lock for an instant, and an earlier launch's driver
/// holds it until it notices that it is superseded.
const TAKE_WITHIN: Duration = Duration::from_secs(10);

/// Signatures that a lock file keeps. Only superseded drivers sign after the one that is checked.
const SIGNATURES_MAX: usize = 16;
/// How much of a lock file is read.
const FILE_BYTES_MAX: u64 = 16 * 1024;

/// A driver that has held the lock.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Signature {
    pub(super) driver: Incarnation,
    /// It ran in a container whose main process was a server of this data directory.
    pub(super) ends_with_server: bool,
}

/// A line after the signatures: this driver was the last process of its attempt (E4). Releases that
/// do not know it skip it, and the next signature removes it.
#[derive(PartialEq, Eq, Serialize, Deserialize)]
struct CleanEnd {
    clean_end: Incarnation,
}

/// A driver's lock, while it is held.
#[derive(Debug)]
pub struct DriverLock(File);

impl DriverLock {
    /// Takes the lock, creating its file if needed. Blocks for at most ten seconds.
    ///
    /// # Errors
    /// `WouldBlock` if another attempt of the context holds it, or else the file system's error.
    pub fn take(path: &Path) -> io::Result<Self> {
        let file = OpenOptions::new()
            .create(true)
            .truncate(false)
            .read(true)
            .write(true)
            .open(path)
            .map_err(|e| named(&e, "cannot open the lock", path))?;
        let retry = RetryPolicy::every(Duration::from_millis(20)).within(TAKE_WITHIN);
        let locked =
            retry.run_blocking(
                || match flock(&file, FlockOperation::NonBlockingLockExclusive) {
                    Err(rustix::io::Errno::WOULDBLOCK) => Err(io::ErrorKind::WouldBlock),
                    outcome => Ok(outcome),
                },
            );
        let locked = locked.map_err(|kind| {
            let what = format!(
                "another process holds {}: a driver of this context, its keeper or its engine \
                 still lives",
                path.display()
            );
            io::Error::new(kind, what)
        })?;
        locked.map_err(|e| named(&e.into(), "cannot lock", path))?;
        Ok(Self(file))
    }

    /// Notes in the file that this driver holds the lock. Call it once, before the context is taken.
    pub(super) fn sign(&self, signature: Signature) -> io::Result<()> {
        let mut signatures = lines_in(&self.0)?;
        signatures.push(signature);
        let mut text = String::new();
        for signature in &signatures[signatures.len().saturating_sub(SIGNATURES_MAX)..] {
            text += &serde_json::to_string(signature)?;
            text.push('\n');
        }
        // The file must never be empty in between, since that identifies an older release.
        self.0.write_all_at(text.as_bytes(), 0)?;
        self.0.set_len(text.len() as u64)
    }

    /// Notes in the file that this driver is the last process of its attempt.
    pub(super) fn note_clean_end(&self, driver: Incarnation) -> io::Result<()> {
        let line = serde_json::to_string(&CleanEnd { clean_end: driver })? + "\n";
        self.0
            .write_all_at(line.as_bytes(), self.0.metadata()?.len())
    }

    /// Another handle of the same lock, for a process that inherits it.
    ///
    /// # Errors
    /// No file descriptor left.
    pub fn share(&self) -> io::Result<File> {
        self.0.try_clone()
    }
}

/// The state of a lock file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LockState {
    /// Some process holds it.
    Held,
    /// Nobody holds it.
    Free,
    /// There is no such file, which proves nothing (E3).
    Missing,
    /// It cannot be read.
    Unreadable,
}

/// Checks whether anybody holds the lock, by taking a shared lock for an instant.
#[must_use]
pub fn probe(path: &Path) -> LockState {
    inspect(path).0
}

/// The same, and for a free lock the drivers that have held it.
pub(super) fn inspect(path: &Path) -> (LockState, Vec<Signature>) {
    let read = File::open(path).and_then(|file| {
        flock(&file, FlockOperation::NonBlockingLockShared)?;
        lines_in(&file)
    });
    match read.map_err(|error| error.kind()) {
        Ok(signatures) => (LockState::Free, signatures),
        Err(io::ErrorKind::NotFound) => (LockState::Missing, Vec::new()),
        Err(io::ErrorKind::WouldBlock) => (LockState::Held, Vec::new()),
        Err(_) => (LockState::Unreadable, Vec::new()),
    }
}

/// Whether this driver has noted that it is the last process of its attempt.
pub(super) fn has_clean_end(path: &Path, driver: Incarnation) -> bool {
    let notes = File::open(path).and_then(|file| lines_in(&file));
    notes.is_ok_and(|notes| notes.contains(&CleanEnd { clean_end: driver }))
}

/// The lines of one type. A line that a power failure has damaged names no driver.
fn lines_in<T: DeserializeOwned>(file: &File) -> io::Result<Vec<T>> {
    let mut bytes = Vec::new();
    file.take(FILE_BYTES_MAX).read_to_end(&mut bytes)?;
    let lines = bytes.split(|byte| *byte == b'\n');
    Ok(lines.flat_map(serde_json::from_slice).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn held_until_last_handle_closes() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("lock");
        assert_eq!(probe(&path), LockState::Missing);
        let lock = DriverLock::take(&path).unwrap();
        assert_eq!(probe(&path), LockState::Held);
        let refused = DriverLock::take(&path).unwrap_err();
        assert_eq!(refused.kind(), io::ErrorKind::WouldBlock);
        let inherited = lock.share().unwrap();
        drop(lock);
        assert_eq!(probe(&path), LockState::Held);
        drop(inherited);
        assert_eq!(probe(&path), LockState::Free);
    }

    #[test]
    fn keeps_latest_signatures() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("lock");
        std::fs::write(&path, [0; 5000]).unwrap();
        let signature = |driver| Signature {
            driver: Incarnation(driver),
            ends_with_server: driver % 2 == 0,
        };
        for driver in 0..20 {
            let lock = DriverLock::take(&path).unwrap();
            lock.sign(signature(driver)).unwrap();
        }
        let kept = lines_in::<Signature>(&File::open(&path).unwrap()).unwrap();
        assert_eq!(kept, (4..20).map(signature).collect::<Vec<_>>());
    }
}
