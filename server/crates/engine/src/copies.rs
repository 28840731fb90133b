//! A driver's private copies of binaries, which jobs share: `packages/` in its folder.
//!
//! The fetched file belongs to the cache, so its mode and name must not change. A copy is kept
//! while a job uses it, or while it is the last requested version of its binary. A removed copy's
//! name is never reused, because Spark remembers it for as long as the context runs.

use super::host_fault::{copy_error_or, error_or};
use super::paths::plain_name;
use doyen_auth::engine_user::{Access, share};
use doyen_core::records::job::{ClassPathEntry, JobError};
use doyen_support::errors::named;
use doyen_support::hex::hex;
use sha2::{Digest, Sha256};
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard};

/// How an engine wants its copies of binaries.
pub(super) struct CopyForm {
    /// The word for them in messages.
    pub(super) what: &'static str,
    /// The end of the name.
    pub(super) ending: &'static str,
    /// Its permissions.
    pub(super) mode: u32,
}

/// The copies of one driver.
pub(super) struct Copies {
    folder: PathBuf,
    inventory: Mutex<Inventory>,
}

#[derive(Default)]
struct Inventory {
    by_path: BTreeMap<PathBuf, Use>,
    /// How many copies were removed. It makes the names of later ones unique.
    gone: u64,
}

/// The reasons to keep a copy.
struct Use {
    content: String,
    jobs: usize,
    /// The binaries whose last requested version it is.
    last_of: BTreeSet<String>,
}

/// A copy that stays until this is dropped.
pub(super) struct UsedCopy {
    copies: Arc<Copies>,
    path: PathBuf,
}

impl Copies {
    pub(super) fn new(folder: PathBuf) -> Arc<Self> {
        Arc::new(Self {
            folder,
            inventory: Mutex::default(),
        })
    }

    /// Makes the copy of a fetched binary, for this job or context, unless there is one.
    pub(super) async fn of(
        self: &Arc<Self>,
        fetched: PathBuf,
        entry: &ClassPathEntry,
        user: &str,
        form: &'static CopyForm,
    ) -> Result<UsedCopy, JobError> {
        let copies = Arc::clone(self);
        let entry = entry.clone();
        let user = user.to_owned();
        let classify = match entry.hash {
            Some(_) => error_or,
            None => copy_error_or,
        };
        let make = move || copies.make(&fetched, &entry, &user, form);
        let made = tokio::task::spawn_blocking(make).await;
        made.unwrap_or_else(|e| Err(io::Error::other(e)))
            .map_err(|e| {
                let message = format!("{} cannot be prepared: {e}", form.what);
                classify("doyen.DriverError", message, &e)
            })
    }

    /// Forgets and returns the copies that are no longer needed. The caller deletes them.
    pub(super) fn unused(&self) -> Vec<PathBuf> {
        let mut inventory = self.inventory();
        let is_used = |usage: &Use| usage.jobs > 0 || !usage.last_of.is_empty();
        let (used, unused) = std::mem::take(&mut inventory.by_path)
            .into_iter()
            .partition(|(_, usage)| is_used(usage));
        inventory.by_path = used;
        let unused: BTreeMap<PathBuf, Use> = unused;
        inventory.gone += unused.len() as u64;
        unused.into_keys().collect()
    }

    /// Without a hash, the copy is named after its content, so that jobs do not each leave a file.
    /// Until it is hashed, it is named `user`.
    fn make(
        self: &Arc<Self>,
        from: &Path,
        entry: &ClassPathEntry,
        user: &str,
        form: &CopyForm,
    ) -> io::Result<UsedCopy> {
        if let Some(hash) = &entry.hash {
            let copy = self.take(&entry.name, plain_name(hash)?, form.ending);
            private_copy(from, &copy.path, form.mode)?;
            return Ok(copy);
        }
        let own = self.folder.join(plain_name(user)?);
        private_copy(from, &own, form.mode)?;
        let copy = self.take(&entry.name, &sha256_of(&own)?, form.ending);
        fs::rename(&own, &copy.path).map_err(|e| named(&e, "cannot make", &copy.path))?;
        Ok(copy)
    }

    /// The path for a copy with this content. The copy counts as in use from now on.
    fn take(self: &Arc<Self>, binary: &str, hash: &str, ending: &str) -> UsedCopy {
        let mut inventory = self.inventory();
        for usage in inventory.by_path.values_mut() {
            usage.last_of.remove(binary);
        }
        let content = format!("{hash}{ending}");
        let there = inventory
            .by_path
            .iter()
            .find(|(_, usage)| usage.content == content);
        let path = there.map(|(path, _)| path.clone()).unwrap_or_else(|| {
            let name = match inventory.gone {
                0 => content.clone(),
                gone => format!("{hash}-{gone}{ending}"),
            };
            self.folder.join(name)
        });
        let usage = inventory
            .by_path
            .entry(path.clone())
            .or_insert_with(|| Use {
                content,
                jobs: 0,
                last_of: BTreeSet::new(),
            });
        usage.jobs += 1;
        usage.last_of.insert(binary.to_owned());
        drop(inventory);
        UsedCopy {
            copies: Arc::clone(self),
            path,
        }
    }

    fn inventory(&self) -> MutexGuard<'_, Inventory> {
        super::held(&self.inventory)
    }
}

impl UsedCopy {
    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    /// Keeps it for as long as the engine runs.
    pub(super) fn keep(self) -> PathBuf {
        if let Some(usage) = self.copies.inventory().by_path.get_mut(&self.path) {
            usage.jobs += 1;
        }
        self.path.clone()
    }
}

impl Drop for UsedCopy {
    fn drop(&mut self) {
        if let Some(usage) = self.copies.inventory().by_path.get_mut(&self.path) {
            usage.jobs -= 1;
        }
    }
}

fn private_copy(from: &Path, to: &Path, mode: u32) -> io::Result<()> {
    use std::os::unix::fs::PermissionsExt;
    if to.exists() {
        return Ok(());
    }
    let folder = to.parent().unwrap_or(Path::new("."));
    let mut copy = tempfile::NamedTempFile::new_in(folder)
        .map_err(|e| named(&e, "cannot write into", folder))?;
    let mut source = fs::File::open(from).map_err(|e| named(&e, "cannot read", from))?;
    io::copy(&mut source, copy.as_file_mut()).map_err(|e| named(&e, "cannot write", to))?;
    copy.as_file()
        .set_permissions(fs::Permissions::from_mode(mode))?;
    share(copy.path(), Access::Use)?;
    // The writing handle is closed before the rename, since an open file may not be executed.
    copy.into_temp_path()
        .persist(to)
        .map_err(|e| named(&e.error, "cannot make", to))
}

fn sha256_of(path: &Path) -> io::Result<String> {
    use std::io::BufRead;
    let mut file = io::BufReader::with_capacity(64 * 1024, fs::File::open(path)?);
    let mut digest = Sha256::new();
    loop {
        let piece = file.fill_buf()?;
        if piece.is_empty() {
            break;
        }
        digest.update(piece);
        let length = piece.len();
        file.consume(length);
    }
    Ok(hex(&digest.finalize()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use doyen_core::records::job::BinaryType;

    const FORM: CopyForm = CopyForm {
        what: "the package",
        ending: ".zip",
        mode: 0o600,
    };

    struct Trial {
        folder: tempfile::TempDir,
        copies: Arc<Copies>,
    }

    impl Trial {
        fn new() -> Self {
            let folder = tempfile::tempdir().unwrap();
            let copies = Copies::new(folder.path().to_owned());
            Self { folder, copies }
        }

        /// The copy of a binary of this content, for a job.
        fn copy(&self, binary: &str, content: &str, hash: Option<&str>, job: &str) -> UsedCopy {
            let upload = tempfile::NamedTempFile::new().unwrap();
            fs::write(upload.path(), content).unwrap();
            let entry = ClassPathEntry {
                name: binary.into(),
                binary_type: BinaryType::Wheel,
                hash: hash.map(str::to_owned),
            };
            let copy = self.copies.make(upload.path(), &entry, job, &FORM).unwrap();
            assert_eq!(fs::read_to_string(copy.path()).unwrap(), content);
            copy
        }

        fn drop_unused(&self) -> usize {
            let unused = self.copies.unused();
            unused
                .iter()
                .for_each(|copy| fs::remove_file(copy).unwrap());
            fs::read_dir(self.folder.path()).unwrap().count()
        }
    }

    #[test]
    fn unhashed_binary_named_by_content() {
        let trial = Trial::new();
        let first = trial.copy("file:/a.whl", "one", None, "1");
        let again = trial.copy("file:/a.whl", "one", None, "2");
        assert_eq!(again.path(), first.path());
        let changed = trial.copy("file:/a.whl", "two", None, "3");
        assert_ne!(changed.path(), first.path());
        let uploaded = trial.copy("a", "one", Some("hash"), "4");
        assert_eq!(uploaded.path(), trial.folder.path().join("hash.zip"));
    }

    /// Their names are not reused.
    #[test]
    fn unused_old_versions_are_removed() {
        let trial = Trial::new();
        let long = trial.copy("jobs", "one", Some("1"), "long");
        for version in ["2", "3", "4"] {
            drop(trial.copy("jobs", version, Some(version), version));
            assert_eq!(
                trial.drop_unused(),
                2,
                "that of the long job, and the last one"
            );
        }
        drop(trial.copy("other", "one", Some("1"), "other"));
        let name = long.path().to_owned();
        drop(long);
        assert_eq!(trial.drop_unused(), 2, "the last version of each");
        drop(trial.copy("other", "two", Some("2"), "other"));
        assert_eq!(trial.drop_unused(), 2);
        let back = trial.copy("jobs", "one", Some("1"), "old");
        assert_ne!(back.path(), name);
    }

    #[test]
    fn kept_copy_is_not_removed() {
        let trial = Trial::new();
        let jar = trial.copy("jar", "one", Some("1"), "context").keep();
        drop(trial.copy("jar", "two", Some("2"), "job"));
        assert_eq!(trial.drop_unused(), 2);
        assert!(jar.exists());
    }
}
