//! Inspects an embedded store without creating it, starting it or opening its database.

use super::folder::refuse_network_file_system;
use super::link::hello;
use super::process::ProcessMark;
use super::{FORMAT, StoreError};
use anyhow::{anyhow, bail};
use std::fs::File;
use std::io::{ErrorKind, Read};
use std::os::fd::AsRawFd;
use std::path::Path;
use std::time::Duration;
use tokio::net::UnixStream;
use tokio::time::timeout;

const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);

/// The state of the store of a data directory, or why a server could not use it.
pub async fn inspect(data_dir: &Path) -> anyhow::Result<String> {
    let path = data_dir.join("store");
    let existing = path.ancestors().find(|path| path.exists());
    refuse_network_file_system(existing.unwrap_or(&path)).map_err(anyhow::Error::msg)?;
    let place = format!("the embedded store in {}", path.display());
    let folder = match File::open(&path) {
        Ok(folder) => folder,
        Err(error) if error.kind() == ErrorKind::NotFound => {
            return Ok(format!("the first server creates {place}"));
        }
        Err(error) => bail!("{place}: {error}"),
    };
    // The path of a socket may have only 107 bytes.
    let socket = format!("/proc/self/fd/{}/socket", folder.as_raw_fd());
    let Ok(stream) = UnixStream::connect(socket).await else {
        check_header(&path.join("meta.sqlite")).map_err(anyhow::Error::msg)?;
        return Ok(format!("{place} is not running; a server starts it"));
    };
    match timeout(HANDSHAKE_TIMEOUT, hello(stream)).await {
        Ok(Ok(Some(link))) => Ok(format!("{place} responds (pid {})", link.process.pid)),
        Ok(Ok(None)) => Ok(format!("{place} has just exited; a server starts it")),
        Ok(Err(why)) => Err(anyhow!("{place}: {why}")),
        Err(_) => Err(anyhow!("{place} sent nothing for {HANDSHAKE_TIMEOUT:?}")),
    }
}

/// The pid of the store process of a data directory, if one runs.
#[must_use]
pub fn serving_process(data_dir: &Path) -> Option<u32> {
    let lock = data_dir.join("store/lock");
    // The lock file of a copied directory names the process of the original.
    File::open(&lock).ok()?.try_lock_shared().err()?;
    let mark = ProcessMark::read(&lock).filter(ProcessMark::is_alive)?;
    Some(mark.pid)
}

/// Reads the format from SQLite's file header: even a read-only connection would create files.
fn check_header(path: &Path) -> Result<(), StoreError> {
    let mut header = Vec::new();
    match File::open(path).and_then(|file| file.take(64).read_to_end(&mut header)) {
        Ok(0) => return Ok(()),
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
        other => other.map_err(StoreError::file(path, "reading"))?,
    };
    let path = path.to_owned();
    let version = header.get(60..).and_then(|bytes| bytes.try_into().ok());
    let version = version.filter(|_| header.starts_with(b"SQLite format 3\0"));
    match version.map(|bytes| i64::from(i32::from_be_bytes(bytes))) {
        Some(found) if found <= FORMAT => Ok(()),
        Some(found) => Err(StoreError::NewerFormat {
            path,
            found,
            known: FORMAT,
        }),
        None => Err(StoreError::Database {
            path,
            reason: "it is not an SQLite database".to_owned(),
        }),
    }
}
