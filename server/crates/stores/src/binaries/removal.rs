//! Orders the removal of an object's file against a put of the same object, by the file's lock.
//!
//! Nothing can keep a paused holder of the lock from deleting the file when it resumes. So a put
//! that does not get the lock fails, and a removal locks only what it is about to delete.

use doyen_support::retry::RetryPolicy;
use std::fs::{self, File, TryLockError};
use std::io::{self, ErrorKind};
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;
use std::time::{Duration, SystemTime};

/// How a put waits for the lock.
const WAIT: RetryPolicy = RetryPolicy::backoff(Duration::from_millis(1), Duration::from_millis(50))
    .within(Duration::from_secs(10));

/// An object's open file. Its lock ends when this is dropped.
pub(super) struct ObjectFile {
    pub(super) file: File,
    path: PathBuf,
}

impl ObjectFile {
    /// `None` if there is no such object.
    pub(super) fn open(path: PathBuf) -> io::Result<Option<Self>> {
        // For writing: NFS gives an exclusive lock for nothing less.
        let file = if_found(File::options().read(true).append(true).open(&path))?;
        Ok(file.map(|file| Self { file, path }))
    }

    /// Resets the object's age. Returns its length, unless it has been removed.
    pub(super) fn renew(&self) -> io::Result<Option<u64>> {
        wait_for(|| self.file.try_lock_shared())?;
        self.file.set_modified(SystemTime::now())?;
        Ok(self.current()?.map(|found| found.len()))
    }

    /// Removes a damaged object, so that it can be stored again.
    pub(super) fn discard(&self) -> io::Result<()> {
        wait_for(|| self.file.try_lock())?;
        self.remove_locked(|_| Ok(true)).map(drop)
    }

    /// Removes the object if it meets the condition and is not locked. Returns whether it did.
    pub(super) fn remove_if(
        &self,
        condition: impl Fn(&fs::Metadata) -> io::Result<bool>,
    ) -> io::Result<bool> {
        Ok(condition(&self.file.metadata()?)?
            && is_taken(self.file.try_lock())?
            && self.remove_locked(condition)?)
    }

    fn remove_locked(
        &self,
        condition: impl FnOnce(&fs::Metadata) -> io::Result<bool>,
    ) -> io::Result<bool> {
        Ok(self.current()?.as_ref().map_or(Ok(false), condition)?
            && if_found(fs::remove_file(&self.path))?.is_some())
    }

    /// The file's metadata, if it still has the object's name. Opening it bypasses the cache of NFS.
    fn current(&self) -> io::Result<Option<fs::Metadata>> {
        let inode = self.file.metadata()?.ino();
        let found = if_found(File::open(&self.path).and_then(|file| file.metadata()))?;
        Ok(found.filter(|found| found.ino() == inode))
    }
}

fn wait_for(lock: impl FnMut() -> Result<(), TryLockError>) -> io::Result<()> {
    if is_taken(WAIT.run_blocking(lock))? {
        return Ok(());
    }
    let text = "a stalled process holds the lock of this object; resume or end it (`lslocks`)";
    Err(io::Error::new(ErrorKind::TimedOut, text))
}

fn is_taken(lock: Result<(), TryLockError>) -> io::Result<bool> {
    match lock {
        Ok(()) => Ok(true),
        Err(TryLockError::WouldBlock) => Ok(false),
        Err(TryLockError::Error(e)) => Err(e),
    }
}

fn if_found<T>(outcome: io::Result<T>) -> io::Result<Option<T>> {
    match outcome {
        Err(e) if e.kind() == ErrorKind::NotFound => Ok(None),
        outcome => outcome.map(Some),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn put_before_lock_keeps_object() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let open = || ObjectFile::open(file.path().into()).unwrap().unwrap();
        open().file.set_modified(SystemTime::UNIX_EPOCH).unwrap();
        let removed = open().remove_if(|found| {
            let is_old = found.modified()? == SystemTime::UNIX_EPOCH;
            if is_old {
                assert_eq!(open().renew()?, Some(0));
            }
            Ok(is_old)
        });
        assert!(!removed.unwrap() && file.path().exists());
    }
}
