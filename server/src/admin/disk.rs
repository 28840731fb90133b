//! Paths that may not exist yet, and the space on their disks.

use doyen_service::headroom::Space;
use std::path::Path;

/// A link to nothing counts as existing: no folder can be created in its place.
pub(super) fn nearest_existing(path: &Path) -> &Path {
    let exists = |path: &&Path| path.symlink_metadata().is_ok();
    path.ancestors().find(exists).unwrap_or(path)
}

pub(super) fn free_space(path: &Path) -> anyhow::Result<Space> {
    let disk = rustix::fs::statvfs(nearest_existing(path))?;
    Ok(Space {
        free_bytes: Some(disk.f_bavail.saturating_mul(disk.f_frsize)),
        ..Space::default()
    })
}
