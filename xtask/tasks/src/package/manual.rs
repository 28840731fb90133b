//! The book and the changelog, as they read in a package: without mdBook, and without the repository.

use super::texts::{adapted, read};
use super::tree::{Tree, files_below};
use anyhow::Result;
use doyen_tests::program;
use std::path::Path;

const SOURCE: &str = "docs/src";
/// The book's folder, beside the changelog.
const FOLDER: &str = "manual";

/// Copies the book, and puts the files that its pages include into them.
pub(super) fn add(tree: &Tree) -> Result<()> {
    let source = program::root().join(SOURCE);
    for name in files_below(&source)? {
        let file = source.join(&name);
        let path = format!("share/doc/doyen/{FOLDER}/{name}");
        if file.extension().is_some_and(|ending| ending == "md") {
            tree.write(&path, with_includes(&file)?)?;
        } else {
            tree.copy(&file, &path)?;
        }
    }
    Ok(())
}

/// The changelog, with links to the package's book.
pub(super) fn changelog() -> Result<String> {
    let old = format!("]({SOURCE}/");
    let new = format!("]({FOLDER}/");
    adapted("CHANGELOG.md", &[(&old, &new)])
}

fn with_includes(page: &Path) -> Result<String> {
    let expand = |line: &str| {
        let included = line.strip_prefix("{{#include ");
        match included.and_then(|rest| rest.trim_end().strip_suffix("}}")) {
            Some(file) => read(&page.with_file_name(file)),
            None => Ok(line.to_owned()),
        }
    };
    read(page)?.split_inclusive('\n').map(expand).collect()
}
