//! Reads the files that a configuration names: logins, keys, certificates and passwords.
//!
//! They are read more than once, to check them and to follow their changes. A pipe gives its
//! content only once, so that content is kept for the life of the process.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};

pub(crate) const EMPTY_PIPE: &str =
    "it is a pipe or a device, and gave nothing; check the command that writes it";
const BYTES_MAX: u64 = 16 * 1024 * 1024;

static PIPES: Mutex<BTreeMap<PathBuf, Vec<u8>>> = Mutex::new(BTreeMap::new());

/// Whether a second read may give something else although nobody has changed the file.
pub(crate) fn is_pipe(path: &Path) -> bool {
    let found = path.metadata();
    path != Path::new("/dev/null") && found.is_ok_and(|found| !found.is_file() && !found.is_dir())
}

/// What a regular file holds now, or what a pipe gave the first time.
pub(crate) fn read(path: &Path) -> io::Result<Vec<u8>> {
    if path.is_file() {
        return read_now(path);
    }
    let mut pipes = PIPES.lock().unwrap_or_else(PoisonError::into_inner);
    if let Some(bytes) = pipes.get(path) {
        return Ok(bytes.clone());
    }
    let is_pipe = is_pipe(path);
    let bytes = read_now(path)?;
    if is_pipe {
        if bytes.is_empty() {
            return Err(io::Error::other(EMPTY_PIPE));
        }
        pipes.insert(path.to_owned(), bytes.clone());
    }
    Ok(bytes)
}

pub(crate) fn read_to_string(path: &Path) -> io::Result<String> {
    io::read_to_string(read(path)?.as_slice())
}

fn read_now(path: &Path) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    let file = File::open(path)?;
    file.take(BYTES_MAX + 1).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > BYTES_MAX {
        return Err(io::Error::other("it is larger than 16 MiB"));
    }
    Ok(bytes)
}
