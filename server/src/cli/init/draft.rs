//! New files, which reach the site's folder only when all are written and checked.

use anyhow::Context as _;
use std::fs::{self, DirBuilder, File, Permissions};
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};
use tempfile::TempDir;

/// Dropping it removes its files.
pub(super) struct Draft {
    folder: TempDir,
    /// In the order in which they were written.
    names: Vec<String>,
}

impl Draft {
    pub(super) fn within(parent: &Path) -> anyhow::Result<Self> {
        let folder = tempfile::Builder::new()
            .prefix(".doyen-init-")
            .permissions(Permissions::from_mode(0o700))
            .tempdir_in(parent);
        Ok(Self {
            folder: folder.with_context(|| format!("cannot write in {}", parent.display()))?,
            names: Vec::new(),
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

    /// Makes it a new folder. The system refuses to replace anything but an empty one.
    pub(super) fn create(self, target: &Path) -> anyhow::Result<()> {
        fs::rename(self.path(), target)
            .with_context(|| format!("cannot create {}", target.display()))
    }

    /// Moves the files into a folder. What they replace is first copied to `old/NUMBER` there.
    pub(super) fn merge(self, target: &Path) -> anyhow::Result<()> {
        let mut numbered = (1..u32::MAX).map(|number| target.join(format!("old/{number}")));
        let old = numbered
            .find(|folder| !folder.exists())
            .context("old/ is full")?;
        for name in self.names.iter().filter(|name| target.join(name).exists()) {
            let copy = old.join(name);
            let copied = create_parent(&copy).and_then(|()| fs::copy(target.join(name), &copy));
            copied.with_context(|| format!("cannot keep {name} in {}", old.display()))?;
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

fn create_parent(file: &Path) -> io::Result<()> {
    DirBuilder::new()
        .recursive(true)
        .mode(0o700)
        .create(file.parent().unwrap_or(file))
}
