//! The local cache of binaries: files that engines can open, fetched from any [`BinaryDao`].
//!
//! This is spark-jobserver's `spark.jobserver.daorootdir`. Files are named by the hash of their
//! content, so they never change, and several processes may share the folder.

use super::temporary::{self, Temporary, at, blocking};
use doyen_runtime::store::{BinaryDao, BinaryError};
use doyen_support::hex::hex;
use sha2::{Digest, Sha256};
use std::collections::BTreeMap;
use std::fs::{self, DirBuilder, File};
use std::io;
use std::os::unix::fs::{DirBuilderExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::SystemTime;

/// The default limit of all files together.
pub const CACHE_BYTES_MAX: u64 = 4 * 1024 * 1024 * 1024;

/// The folder of temporaries inside of the cache.
const TEMPORARIES: &str = "tmp";

/// A folder of cached binaries with a size limit; the least recently used files are evicted first.
/// A file above the limit stays, alone, until the next download: a binary that a server has
/// accepted must be able to run.
#[derive(Debug)]
pub struct BinaryCache {
    folder: PathBuf,
    bytes_max: u64,
    /// One lock for each file that is being fetched, so that it is downloaded once.
    fetching: Mutex<BTreeMap<PathBuf, Weak<tokio::sync::Mutex<()>>>>,
}

impl BinaryCache {
    /// Opens a cache in `folder`, creates it if needed, and removes old temporary files.
    ///
    /// # Errors
    ///
    /// The folder cannot be created or read; the error names the path.
    /// [`io::ErrorKind::InvalidInput`] if other users could change its files: another folder must
    /// be configured.
    pub fn open(folder: &Path, bytes_max: u64) -> Result<Self, BinaryError> {
        check_link(folder).map_err(at(folder))?;
        let made = DirBuilder::new().recursive(true).mode(0o700).create(folder);
        made.map_err(at(folder))?;
        // The path may include a link, as systemd creates them.
        let folder = fs::canonicalize(folder).map_err(at(folder))?;
        prepare(&folder)?;
        let temporaries = folder.join(TEMPORARIES);
        temporary::remove_leftovers(&temporaries).map_err(at(&temporaries))?;
        Ok(Self {
            folder,
            bytes_max,
            fetching: Mutex::default(),
        })
    }

    /// The path of the file with this hash, which is downloaded if it is not cached.
    ///
    /// `hash` is the SHA-256 in lower-case hex, or spark-jobserver's form without leading zeros; it
    /// is the object's name in `dao`. `extension` is `jar`, `egg`, `whl`, …
    ///
    /// # Errors
    ///
    /// Those of `dao`, or [`BinaryError::Content`] if the object has another hash, or the hash or
    /// extension is malformed. No file is left behind.
    pub async fn fetch(
        &self,
        dao: &dyn BinaryDao,
        hash: &str,
        extension: &str,
    ) -> Result<PathBuf, BinaryError> {
        let path = self.folder.join(file_name(hash, extension)?);
        let lock = self.lock_of(&path);
        let _alone = lock.lock().await;
        prepare(&self.folder)?;
        if self.touch(&path).await? {
            return Ok(path);
        }
        match self.download(dao, hash, &path).await {
            Err(error) if is_full(&error) => {
                // On a full disk, files that can be fetched again are evicted.
                self.make_room(self.bytes_max).await?;
                self.download(dao, hash, &path).await?;
            }
            downloaded => downloaded?,
        }
        Ok(path)
    }

    async fn download(
        &self,
        dao: &dyn BinaryDao,
        hash: &str,
        path: &Path,
    ) -> Result<(), BinaryError> {
        let created = Temporary::create(&self.folder.join(TEMPORARIES)).await;
        let (temporary, mut file) = created.map_err(at(&self.folder))?;
        let content = dao.get(hash).await?;
        let mut digest = Sha256::new();
        let length = temporary::write(&mut file, content, |piece| digest.update(piece)).await?;
        let found = hex(&digest.finalize());
        if found.trim_start_matches('0') != hash.trim_start_matches('0') {
            return Err(BinaryError::Content(format!(
                "the object `{hash}` of the binary store is damaged: its SHA-256 is {found}"
            )));
        }
        self.make_room(length).await?;
        // Another process may have been quicker, with the same content.
        temporary.publish(path.to_owned()).await.map_err(at(path))?;
        Ok(())
    }

    fn lock_of(&self, path: &Path) -> Arc<tokio::sync::Mutex<()>> {
        let locks = self.fetching.lock();
        let mut locks = locks.unwrap_or_else(PoisonError::into_inner);
        locks.retain(|_, lock| lock.strong_count() > 0);
        if let Some(lock) = locks.get(path).and_then(Weak::upgrade) {
            return lock;
        }
        let lock = Arc::default();
        locks.insert(path.to_owned(), Arc::downgrade(&lock));
        lock
    }

    /// Whether the file is here; marks it as used now.
    async fn touch(&self, path: &Path) -> Result<bool, BinaryError> {
        let name = path.to_owned();
        let touched = blocking(move || match File::options().append(true).open(&name) {
            Ok(file) => file.set_modified(SystemTime::now()).map(|()| true),
            Err(e) if e.kind() == io::ErrorKind::NotFound => Ok(false),
            Err(e) => Err(e),
        });
        touched.await.map_err(at(path))
    }

    /// Removes the least recently used files until `bytes` more fit.
    async fn make_room(&self, bytes: u64) -> Result<(), BinaryError> {
        let folder = self.folder.clone();
        let keep = self.bytes_max.saturating_sub(bytes);
        let made = blocking(move || {
            let mut files = cached(&folder)?;
            files.sort();
            let mut total: u64 = files.iter().map(|(_, length, _)| length).sum();
            for (_, length, path) in files {
                if total <= keep {
                    break;
                }
                match fs::remove_file(&path) {
                    Err(e) if e.kind() != io::ErrorKind::NotFound => return Err(e),
                    Ok(()) | Err(_) => total -= length,
                }
            }
            Ok(())
        });
        made.await.map_err(at(&self.folder))
    }
}

/// What [`BinaryCache::open`] would refuse of the folders that exist. Changes nothing.
pub fn inspect(folder: &Path) -> io::Result<()> {
    check_link(folder)?;
    let Ok(folder) = fs::canonicalize(folder) else {
        return Ok(());
    };
    let folders = [folder.join(TEMPORARIES), folder];
    let mut existing = folders.iter().filter(|it| it.symlink_metadata().is_ok());
    existing.try_for_each(|folder| check_ours(folder))
}

/// Creates the folders, and checks that they are ours. Below `/tmp` they are cleaned up after some
/// days without use, and any user may create them again.
fn prepare(folder: &Path) -> Result<(), BinaryError> {
    let temporaries = folder.join(TEMPORARIES);
    let made = DirBuilder::new()
        .recursive(true)
        .mode(0o700)
        .create(&temporaries);
    made.map_err(at(&temporaries))?;
    for folder in [folder, &temporaries] {
        check_ours(folder).map_err(at(folder))?;
    }
    Ok(())
}

/// Where any user may create links, as in `/tmp`, another user's link may point anywhere.
fn check_link(folder: &Path) -> io::Result<()> {
    // Without a slash at its end, which would follow the link.
    let folder: PathBuf = folder.components().collect();
    match fs::symlink_metadata(folder) {
        Ok(found) if found.is_symlink() && !may_lead_us(found.uid()) => Err(refusal(
            "it is a symbolic link of another user: remove it, or name another folder in \
             `spark.jobserver.daorootdir`",
        )),
        Err(e) if e.kind() != io::ErrorKind::NotFound => Err(e),
        Ok(_) | Err(_) => Ok(()),
    }
}

/// Whether links of this user are followed: root's and our own.
fn may_lead_us(owner: u32) -> bool {
    owner == 0 || owner == rustix::process::getuid().as_raw()
}

fn refusal(text: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidInput, text)
}

/// Jobs run these files, so no other user may own the folder or write to it.
fn check_ours(folder: &Path) -> io::Result<()> {
    let found = fs::symlink_metadata(folder)?;
    let ours = found.is_dir() && found.uid() == rustix::process::getuid().as_raw();
    if ours && found.mode() & 0o002 == 0 {
        return Ok(());
    }
    Err(refusal(
        "it must be a folder that this user owns and that not everybody can write to: fix that, or name \
         another one in `spark.jobserver.daorootdir`",
    ))
}

fn is_full(error: &BinaryError) -> bool {
    use io::ErrorKind::{QuotaExceeded, StorageFull};
    matches!(error, BinaryError::Backend(e) if matches!(e.kind(), StorageFull | QuotaExceeded))
}

/// Last use, length and path of every cached file. Files of other names are not ours.
fn cached(folder: &Path) -> io::Result<Vec<(SystemTime, u64, PathBuf)>> {
    let mut files = Vec::new();
    for entry in fs::read_dir(folder)? {
        let path = entry?.path();
        let name = path.file_name().and_then(|name| name.to_str());
        let ours = name
            .and_then(|name| name.split_once('.'))
            .is_some_and(|(hash, extension)| file_name(hash, extension).is_ok());
        // One that another process just removed is no error.
        if let (true, Ok(metadata)) = (ours, fs::metadata(&path)) {
            files.push((metadata.modified()?, metadata.len(), path));
        }
    }
    Ok(files)
}

fn file_name(hash: &str, extension: &str) -> Result<String, BinaryError> {
    let is_hex = |byte: u8| byte.is_ascii_digit() || (b'a'..=b'f').contains(&byte);
    // spark-jobserver's form has at least 32 digits.
    if !(32..=64).contains(&hash.len()) || !hash.bytes().all(is_hex) {
        return Err(BinaryError::Content(format!(
            "`{hash}` is not a SHA-256 in lower-case hex"
        )));
    }
    let fits = (1..=8).contains(&extension.len());
    if !fits || !extension.bytes().all(|byte| byte.is_ascii_alphanumeric()) {
        return Err(BinaryError::Content(format!(
            "`{extension}` is not a file extension: expected one to eight letters or digits"
        )));
    }
    Ok(format!("{hash}.{extension}"))
}

#[cfg(test)]
mod tests;
