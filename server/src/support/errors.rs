//! Errors as messages for people.

use std::io;
use std::path::Path;

/// An error of a file together with what was done to which path.
#[must_use]
pub fn named(error: &io::Error, what: &str, path: &Path) -> io::Error {
    io::Error::new(error.kind(), format!("{what} {}: {error}", path.display()))
}
