//! Reads the repository's texts for a package.

use anyhow::{Context, Result, ensure};
use doyen_tests::program;
use std::fs;
use std::path::Path;

pub(super) fn read(file: &Path) -> Result<String> {
    fs::read_to_string(file).with_context(|| file.display().to_string())
}

/// A file of the repository with some texts replaced.
pub(super) fn adapted(source: &str, replacements: &[(&str, &str)]) -> Result<String> {
    let mut text = read(&program::root().join(source))?;
    for (old, new) in replacements {
        ensure!(text.contains(old), "{source} no longer contains `{old}`");
        text = text.replace(old, new);
    }
    Ok(text)
}
