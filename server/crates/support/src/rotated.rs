//! Log rotation: a full log is renamed, and a few old ones are kept.
//!
//! `x.log` is the newest, followed by `x.log.1` to `x.log.3`. Several processes may write to one
//! log. Each appends, and checks before each line that its file still has that name, so a log may
//! also be moved or removed by hand.

use std::fs::{self, File, Metadata, OpenOptions};
use std::io::{self, Write};
use std::os::fd::AsFd;
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

/// The size at which a log is rotated.
const BYTES_MAX: u64 = 4 * 1024 * 1024;
/// The number of rotated files that are kept.
const KEPT: u32 = 3;

/// A log that this process writes to, perhaps together with others.
#[derive(Debug)]
pub struct RotatedLog {
    path: PathBuf,
    bytes_max: u64,
    file: Option<File>,
}

impl RotatedLog {
    /// Opens a log. One that cannot be opened now is tried again with each line.
    #[must_use]
    pub fn open(path: PathBuf) -> Self {
        Self::with_limit(path, BYTES_MAX)
    }

    /// The log that is this process's standard error; `None` if that is not a file.
    #[must_use]
    pub fn of_standard_error() -> Option<Self> {
        let link = Path::new("/proc/self/fd/2");
        let path = fs::read_link(link).ok()?;
        let own = fs::metadata(link).ok()?;
        let is_it = own.is_file() && fs::metadata(&path).is_ok_and(|there| is_same(&own, &there));
        is_it.then(|| Self::open(path))
    }

    #[doc(hidden)]
    pub fn with_limit(path: PathBuf, bytes_max: u64) -> Self {
        let file = append(&path).ok();
        Self {
            path,
            bytes_max,
            file,
        }
    }

    /// Whether the file still has its name, and is not full.
    fn is_good(&self) -> bool {
        let own = self.file.as_ref().and_then(|file| file.metadata().ok());
        let there = fs::metadata(&self.path).ok();
        own.zip(there)
            .is_some_and(|(own, there)| is_same(&own, &there) && own.len() < self.bytes_max)
    }

    fn renew(&mut self) {
        // Another process may have rotated it already.
        if fs::metadata(&self.path).is_ok_and(|there| there.len() >= self.bytes_max) {
            set_aside(&self.path);
        }
        // If no new file can be opened, the line goes to the old one, whatever its name is now.
        if let Ok(new) = append(&self.path) {
            if let Some(old) = &self.file {
                take_along(old, &new);
            }
            self.file = Some(new);
        }
    }
}

impl Write for RotatedLog {
    /// A line that is written in one call stays in one file.
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        if !self.is_good() {
            self.renew();
        }
        match &mut self.file {
            Some(file) => file.write(line),
            None => Err(io::ErrorKind::NotFound.into()),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Opens a log for appending, which is safe with other writers.
///
/// # Errors
/// The file system's error.
pub fn append(path: &Path) -> io::Result<File> {
    OpenOptions::new()
        .create(true)
        .append(true)
        .mode(0o600)
        .open(path)
}

fn set_aside(path: &Path) {
    let name = |number: u32| {
        let mut name = path.as_os_str().to_owned();
        if number > 0 {
            name.push(format!(".{number}"));
        }
        PathBuf::from(name)
    };
    for number in (0..KEPT).rev() {
        let _ = fs::rename(name(number), name(number + 1));
    }
}

/// Redirects standard output and error to the new file if they went to the old one, since panics
/// and libraries write to them.
fn take_along(old: &File, new: &File) {
    let went_there = |stream: &dyn AsFd| {
        let stream = stream.as_fd().try_clone_to_owned().map(File::from);
        let found = stream.and_then(|stream| stream.metadata());
        let old = old.metadata();
        found.is_ok_and(|found| old.is_ok_and(|old| is_same(&old, &found)))
    };
    if went_there(&io::stdout()) {
        let _ = rustix::stdio::dup2_stdout(new);
    }
    if went_there(&io::stderr()) {
        let _ = rustix::stdio::dup2_stderr(new);
    }
}

fn is_same(first: &Metadata, second: &Metadata) -> bool {
    (first.dev(), first.ino()) == (second.dev(), second.ino())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The remaining lines of the log, oldest first.
    fn read(path: &Path) -> Vec<String> {
        let names = ["log.3", "log.2", "log.1", "log"];
        let texts = names.map(|name| fs::read_to_string(path.with_extension(name)));
        texts.into_iter().map(Result::unwrap_or_default).collect()
    }

    #[test]
    fn keeps_only_newest_whole_lines() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("driver.log");
        // Driver and keeper.
        let mut logs = [0, 1].map(|_| RotatedLog::with_limit(path.clone(), 1_000));
        for number in 0..1_000 {
            let line = format!("line {number:03}\n");
            logs[number % 2].write_all(line.as_bytes()).unwrap();
        }
        let files = read(&path);
        let lengths: Vec<usize> = files.iter().map(String::len).collect();
        assert_eq!(lengths[..3], [1_008, 1_008, 1_008]);
        let text = files.concat();
        let lines: Vec<&str> = text.lines().collect();
        let last: Vec<String> = (1_000 - lines.len()..1_000)
            .map(|number| format!("line {number:03}"))
            .collect();
        assert_eq!(lines, last);
        assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 4);
    }

    #[test]
    fn recreates_moved_or_removed_log() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("driver.log");
        let mut log = RotatedLog::open(path.clone());
        log.write_all(b"one\n").unwrap();
        fs::rename(&path, folder.path().join("driver.log.1")).unwrap();
        log.write_all(b"two\n").unwrap();
        assert_eq!(read(&path), ["", "", "one\n", "two\n"]);
        fs::remove_file(&path).unwrap();
        log.write_all(b"three\n").unwrap();
        assert_eq!(read(&path), ["", "", "one\n", "three\n"]);
    }
}
