//! A folder that becomes a package. Its modes do not depend on the builder's umask.

use anyhow::{Context, Result};
use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

const FILE: u32 = 0o644;
/// Of folders, too.
const EXECUTABLE: u32 = 0o755;
/// What Python, Maven and sbt leave in a source folder.
const BUILD_OUTPUT: [&str; 5] = ["__pycache__", "build", "dist", "target", "project"];

pub(super) struct Tree {
    root: PathBuf,
}

impl Tree {
    pub(super) const fn new(root: PathBuf) -> Self {
        Self { root }
    }

    pub(super) fn root(&self) -> &Path {
        &self.root
    }

    pub(super) fn write(&self, path: &str, content: impl AsRef<[u8]>) -> Result<()> {
        self.put(path, FILE, |file| fs::write(file, content))
    }

    pub(super) fn write_script(&self, path: &str, text: &str) -> Result<()> {
        self.put(path, EXECUTABLE, |file| fs::write(file, text))
    }

    /// Copies a file, or the [`files_below`] a folder.
    pub(super) fn copy(&self, source: &Path, path: &str) -> Result<()> {
        let metadata = fs::metadata(source).with_context(|| source.display().to_string())?;
        if metadata.is_dir() {
            let copy = |file: &String| self.copy(&source.join(file), &format!("{path}/{file}"));
            return files_below(source)?.iter().try_for_each(copy);
        }
        let is_executable = metadata.permissions().mode() & 0o100 != 0;
        let mode = if is_executable { EXECUTABLE } else { FILE };
        self.put(path, mode, |file| fs::copy(source, file).map(drop))
    }

    fn put(
        &self,
        path: &str,
        mode: u32,
        write: impl FnOnce(&Path) -> io::Result<()>,
    ) -> Result<()> {
        let file = self.root.join(path);
        let put = || {
            fs::create_dir_all(file.parent().unwrap_or(&self.root))?;
            let folders = file.ancestors().skip(1);
            for folder in folders.take_while(|folder| folder.starts_with(&self.root)) {
                fs::set_permissions(folder, Permissions::from_mode(EXECUTABLE))?;
            }
            write(&file)?;
            fs::set_permissions(&file, Permissions::from_mode(mode))
        };
        put().with_context(|| file.display().to_string())
    }
}

/// The relative paths of the files below a folder, sorted, without hidden files and build output.
pub(super) fn files_below(folder: &Path) -> Result<Vec<String>> {
    let mut files = Vec::new();
    for entry in fs::read_dir(folder).with_context(|| folder.display().to_string())? {
        let entry = entry?;
        let name = entry.file_name().to_string_lossy().into_owned();
        if name.starts_with('.') || name.ends_with(".egg-info") || BUILD_OUTPUT.contains(&&*name) {
            continue;
        }
        if entry.path().is_dir() {
            let below = files_below(&entry.path())?;
            files.extend(below.iter().map(|file| format!("{name}/{file}")));
        } else {
            files.push(name);
        }
    }
    files.sort();
    Ok(files)
}
