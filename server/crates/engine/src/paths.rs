//! The paths of a driver's files below the data directory.

pub use doyen_auth::engine_user::make_private;
use doyen_auth::engine_user::{Access, share};
use doyen_core::identity::ContextId;
use doyen_jobs::warehouse::WAREHOUSES;
#[doc(hidden)]
pub use doyen_support::errors::named;
use rustix::fs::{CWD, Mode, mkfifoat};
use std::fs;
use std::io;
use std::path::{Path, PathBuf};

/// The folder of one context's driver: `data-dir/drivers/<context>`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DriverFolder(PathBuf);

impl DriverFolder {
    /// The folder of this context's driver. It creates nothing.
    ///
    /// The id must be a plain file name, since it comes from a store that others write too.
    ///
    /// # Errors
    /// `InvalidInput`, naming the id.
    pub fn new(data_dir: &Path, context: &ContextId) -> io::Result<Self> {
        Ok(Self(
            data_dir.join("drivers").join(plain_name(context.as_str())?),
        ))
    }

    /// Creates the folder, which only its owner may read: jobs' secrets pass through it.
    ///
    /// # Errors
    /// The file system's error.
    pub fn make(&self) -> io::Result<()> {
        make_private(&self.0)
    }

    /// The folder itself.
    #[must_use]
    pub fn path(&self) -> &Path {
        &self.0
    }

    /// The lock that driver, keeper and engine child hold (rules E2, E3).
    #[must_use]
    pub fn lock(&self) -> PathBuf {
        self.0.join("lock")
    }

    /// Standard output and error of the driver and its keeper.
    #[must_use]
    pub fn driver_log(&self) -> PathBuf {
        self.0.join("driver.log")
    }

    /// Output of the engine child.
    #[must_use]
    pub fn engine_log(&self) -> PathBuf {
        self.0.join("engine.log")
    }

    /// The files of jobs: `<job>.config`, `<job>.result`, `<job>.log`.
    #[must_use]
    pub fn jobs(&self) -> PathBuf {
        self.0.join("jobs")
    }

    /// Private copies of binaries: executables, and packages under a name that Spark accepts.
    #[must_use]
    pub fn packages(&self) -> PathBuf {
        self.0.join("packages")
    }

    /// Where jobs find this program.
    #[doc(hidden)]
    #[must_use]
    pub fn program(&self) -> PathBuf {
        self.packages().join("doyen")
    }

    /// The working directory of engine and jobs.
    #[must_use]
    pub fn work(&self) -> PathBuf {
        self.0.join("work")
    }

    /// `TMPDIR` of engine and jobs, which is emptied when the engine ends. Python creates sockets
    /// below it, and their paths are limited to 107 bytes. So the path is short: near the top, and
    /// named after the random end of the context's id.
    #[must_use]
    pub fn temporary(&self) -> PathBuf {
        let id = self.0.file_name().unwrap_or_default().to_string_lossy();
        let end = id.get(id.len().saturating_sub(12)..).unwrap_or(&id);
        self.data_dir().join("tmp").join(end)
    }

    /// Local copies of data files.
    #[doc(hidden)]
    pub fn data_files(&self) -> PathBuf {
        self.temporary().join("data-files")
    }

    /// The folder of all contexts' Hive warehouses.
    pub(crate) fn warehouses(&self) -> PathBuf {
        self.data_dir().join(WAREHOUSES)
    }

    fn data_dir(&self) -> &Path {
        self.0.ancestors().nth(2).unwrap_or(&self.0)
    }
}

/// Checks that a text is a plain file name. Ids of contexts, jobs and binaries come from records.
///
/// # Errors
/// `InvalidInput`, naming the text.
pub fn plain_name(text: &str) -> io::Result<&str> {
    let plain = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '_' | '.');
    let good =
        !text.is_empty() && text.len() <= 128 && !text.starts_with('.') && text.chars().all(plain);
    if good {
        Ok(text)
    } else {
        Err(io::Error::new(
            io::ErrorKind::InvalidInput,
            format!("`{text}` is not an id: expected letters, digits, `-`, `_` and `.`"),
        ))
    }
}

/// Makes a named pipe that the engine's account may use.
pub(crate) fn make_fifo(folder: &Path, name: &str) -> io::Result<PathBuf> {
    let path = folder.join(name);
    mkfifoat(CWD, &path, Mode::RUSR | Mode::WUSR)?;
    share(&path, Access::Use).map(|()| path)
}

/// The last `bytes_max` bytes of a file as text; empty when it cannot be read.
#[must_use]
pub fn tail_of(path: &Path, bytes_max: u64) -> String {
    use std::io::{Read, Seek, SeekFrom};
    let read = || -> io::Result<Vec<u8>> {
        let mut file = fs::File::open(path)?;
        let length = file.metadata()?.len();
        file.seek(SeekFrom::Start(length.saturating_sub(bytes_max)))?;
        let mut bytes = Vec::new();
        file.take(bytes_max).read_to_end(&mut bytes)?;
        Ok(bytes)
    };
    String::from_utf8_lossy(&read().unwrap_or_default()).into_owned()
}

/// Writes a file that only its owner can read.
pub(super) fn write_private(path: &Path, bytes: &[u8]) -> io::Result<()> {
    use std::io::Write;
    use std::os::unix::fs::OpenOptionsExt;
    fs::File::options()
        .write(true)
        .create(true)
        .truncate(true)
        .mode(0o600)
        .open(path)
        .and_then(|mut file| file.write_all(bytes))
        .map_err(|e| named(&e, "cannot write", path))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn escaping_id_is_refused() {
        for id in ["", "..", "a/b", ".hidden", "a\0b", "a b"] {
            let refused = DriverFolder::new(Path::new("/d"), &ContextId::new(id));
            assert!(refused.is_err(), "{id:?} was taken");
        }
        let folder = DriverFolder::new(Path::new("/d"), &ContextId::new("018e-7")).unwrap();
        assert_eq!(folder.lock(), Path::new("/d/drivers/018e-7/lock"));
    }

    #[test]
    fn tail_of_a_file() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("log");
        fs::write(&path, "0123456789").unwrap();
        assert_eq!(tail_of(&path, 4), "6789");
        assert_eq!(tail_of(&path, 40), "0123456789");
        assert_eq!(tail_of(&folder.path().join("absent"), 4), "");
    }
}
