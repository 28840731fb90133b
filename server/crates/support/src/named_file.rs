//! Reads the files that a configuration names: logins, keys, certificates and passwords.
//!
//! They are read more than once, to check them and to follow their changes. A pipe gives its
//! content only once, so that content is kept until the process exits.

use super::encoding;
use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};

pub const EMPTY_PIPE: &str =
    "it is a pipe or a device, and gave nothing; check the command that writes it";
const BYTES_MAX: u64 = 16 * 1024 * 1024;

static PIPES: Mutex<BTreeMap<PathBuf, Vec<u8>>> = Mutex::new(BTreeMap::new());

/// Whether a second read may give something else although nobody has changed the file.
pub fn is_pipe(path: &Path) -> bool {
    let found = path.metadata();
    path != Path::new("/dev/null") && found.is_ok_and(|found| !found.is_file() && !found.is_dir())
}

/// The current content of a regular file, or the first content of a pipe.
pub fn read(path: &Path) -> io::Result<Vec<u8>> {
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

/// The same as text, decoded by [`encoding::text`]. Invalid bytes are an error.
pub fn read_text(path: &Path) -> io::Result<String> {
    let text = encoding::text(&read(path)?);
    if let Some(line) = encoding::undecodable_line(&text) {
        let message =
            format!("line {line} is not valid UTF-8 (is it Latin-1?): save the file as UTF-8");
        return Err(io::Error::new(io::ErrorKind::InvalidData, message));
    }
    Ok(text)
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_text_as_editors_save() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let read = |bytes: &[u8]| {
            std::fs::write(file.path(), bytes).unwrap();
            read_text(file.path())
        };
        let saved = "\u{feff}für\r\n";
        let utf16: Vec<u8> = saved.encode_utf16().flat_map(u16::to_le_bytes).collect();
        assert_eq!(read(saved.as_bytes()).unwrap(), "für\n");
        assert_eq!(read(&utf16).unwrap(), "für\n");
        assert_eq!(read(&utf16[2..]).unwrap(), "für\n");
        let error = read(b"a\r\nf\xfcr").unwrap_err().to_string();
        assert!(error.starts_with("line 2 is not valid UTF-8"), "{error}");
    }
}
