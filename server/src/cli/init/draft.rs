//! New files, which reach the site's folder only when all are written and checked.

use anyhow::Context as _;
use doyen_support::{named_file, text};
use std::fs::{self, DirBuilder, File, Permissions};
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};
use tempfile::TempDir;

const PREFIX: &str = ".doyen-init-";

/// Dropping it removes its files.
pub(super) struct Draft {
    folder: TempDir,
    /// In the order in which they were written.
    names: Vec<String>,
    /// What [`Self::merge`] takes out of its folder.
    removed: Vec<String>,
    /// Tells other commands that the folder is in use.
    _lock: Option<File>,
}

impl Draft {
    pub(super) fn within(parent: &Path) -> anyhow::Result<Self> {
        let folder = tempfile::Builder::new()
            .prefix(PREFIX)
            .permissions(Permissions::from_mode(0o700))
            .tempdir_in(parent);
        let folder = folder.with_context(|| format!("cannot write in {}", parent.display()))?;
        let lock = File::open(folder.path())
            .ok()
            .filter(|file| file.lock().is_ok());
        let owner = folder.path().metadata()?.uid();
        for entry in fs::read_dir(parent).into_iter().flatten().flatten() {
            // What cannot be removed does not hinder this command.
            let _ = remove_if_abandoned(&entry, owner);
        }
        Ok(Self {
            folder,
            names: Vec::new(),
            removed: Vec::new(),
            _lock: lock,
        })
    }

    pub(super) fn path(&self) -> &Path {
        self.folder.path()
    }

    /// Only its owner may read the file, unless it is a certificate.
    pub(super) fn write(&mut self, name: &str, text: &str) -> anyhow::Result<PathBuf> {
        let path = self.path().join(name);
        let mode = if name.ends_with(".crt") { 0o644 } else { 0o600 };
        let write = || {
            create_parent(&path)?;
            let mut file = File::options()
                .write(true)
                .create_new(true)
                .mode(mode)
                .open(&path)?;
            file.write_all(text.as_bytes())?;
            file.sync_all()
        };
        write().with_context(|| format!("cannot write {}", path.display()))?;
        self.names.push(name.to_owned());
        Ok(path)
    }

    /// Changes only those lines of a file in `site` that differ between its generated texts, `old`
    /// and `new`. If the operator has edited such a line, it stays, and is reported.
    pub(super) fn update(
        &mut self,
        site: &Path,
        name: &str,
        old: &str,
        new: &str,
    ) -> anyhow::Result<PathBuf> {
        let path = site.join(name);
        if !path.exists() {
            return self.write(name, new);
        }
        let shown = path.display();
        let current =
            named_file::read_text(&path).with_context(|| format!("cannot read {shown}"))?;
        let mut lines: Vec<_> = current.lines().collect();
        for (from, to) in old.lines().zip(new.lines()).filter(|(from, to)| from != to) {
            if let Some(index) = lines.iter().position(|line| line.trim() == from) {
                lines[index] = to;
            } else if !lines.contains(&to) {
                text::error(&format!(
                    "doyen: {shown} keeps a line that you edited. Merge this into it: {to}"
                ));
            }
        }
        self.write(name, &(lines.join("\n") + "\n"))
    }

    /// Notes a file or folder that is to go, if it exists.
    pub(super) fn remove(&mut self, name: &str) {
        self.removed.push(name.to_owned());
    }

    /// Makes it a new folder. The system refuses to replace anything but an empty one.
    pub(super) fn create(self, target: &Path) -> anyhow::Result<()> {
        fs::rename(self.path(), target)
            .with_context(|| format!("cannot create {}", target.display()))
    }

    /// Moves the files into a folder. What is replaced or removed is kept in `old/NUMBER` there.
    pub(super) fn merge(self, target: &Path) -> anyhow::Result<()> {
        let mut numbered = (1..u32::MAX).map(|number| target.join(format!("old/{number}")));
        let old = numbered
            .find(|folder| !folder.exists())
            .context("old/ is full")?;
        for name in self.names.iter().filter(|name| target.join(name).exists()) {
            let copy = old.join(name);
            let copied = create_parent(&copy).and_then(|()| fs::copy(target.join(name), &copy));
            copied.with_context(|| format!("cannot keep {name} in {}", old.display()))?;
            text::error(&format!(
                "doyen: The previous {name} is kept as {}",
                copy.display()
            ));
        }
        for name in self
            .removed
            .iter()
            .filter(|name| target.join(name).exists())
        {
            let kept = old.join(name);
            let moved = create_parent(&kept).and_then(|()| fs::rename(target.join(name), &kept));
            moved.with_context(|| format!("cannot move {name} to {}", old.display()))?;
            text::error(&format!("doyen: {name} is kept as {}", kept.display()));
        }
        for name in &self.names {
            let path = target.join(name);
            let moved =
                create_parent(&path).and_then(|()| fs::rename(self.path().join(name), &path));
            moved.with_context(|| format!("cannot write {}", path.display()))?;
        }
        Ok(())
    }
}

/// Removes the draft of a killed command. An empty one may not have been locked yet.
fn remove_if_abandoned(entry: &fs::DirEntry, owner: u32) -> io::Result<()> {
    if !entry.file_name().to_string_lossy().starts_with(PREFIX) {
        return Ok(());
    }
    let path = entry.path();
    let metadata = entry.metadata()?;
    if metadata.is_dir() && metadata.uid() == owner && fs::read_dir(&path)?.next().is_some() {
        let lock = File::open(&path)?;
        if lock.try_lock().is_ok() {
            fs::remove_dir_all(&path)?;
        }
    }
    Ok(())
}

fn create_parent(file: &Path) -> io::Result<()> {
    DirBuilder::new()
        .recursive(true)
        .mode(0o700)
        .create(file.parent().unwrap_or(file))
}
