//! Removes the folders of ended drivers on this host. Their logs are kept for as long as their
//! contexts' records. A killed driver also leaves Spark's files behind.

use super::lock::{LockState, probe};
use super::paths::DriverFolder;
use doyen_core::identity::ContextId;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

/// The interval between two cleanups.
const EVERY: Duration = Duration::from_secs(3_600);

/// Runs the cleanup for ever. Even with a retention of zero, logs are kept for an hour.
pub async fn keep_removing(data_dir: PathBuf, unused_for: Duration) {
    keep_removing_every(EVERY, data_dir, unused_for).await;
}

/// The same at another interval.
pub async fn keep_removing_every(interval: Duration, data_dir: PathBuf, unused_for: Duration) {
    loop {
        tokio::time::sleep(interval).await;
        let data_dir = data_dir.clone();
        let remove = move || remove_past(&data_dir, unused_for.max(interval));
        match tokio::task::spawn_blocking(remove).await {
            Ok(0) | Err(_) => {}
            Ok(removed) => tracing::info!(removed, "folders of past drivers were removed"),
        }
    }
}

/// Removes the folders below `data_dir` that nobody has used for this long. Returns their number.
/// Blocks.
pub fn remove_past(data_dir: &Path, unused_for: Duration) -> usize {
    let past = folders(data_dir).filter(|(_, folder)| is_past(folder, unused_for));
    past.filter(|(_, folder)| remove(folder)).count()
}

/// The contexts whose driver, or one of its descendants, is running on this host. Blocks.
pub fn standing(data_dir: &Path) -> Vec<ContextId> {
    let held = folders(data_dir).filter(|(_, folder)| probe(&folder.lock()) == LockState::Held);
    held.map(|(context, _)| context).collect()
}

fn folders(data_dir: &Path) -> impl Iterator<Item = (ContextId, DriverFolder)> {
    // Without this folder no driver was ever started here.
    let entries = fs::read_dir(data_dir.join("drivers")).into_iter().flatten();
    entries.filter_map(|entry| {
        let context = ContextId::new(entry.ok()?.file_name().into_string().ok()?);
        let folder = DriverFolder::new(data_dir, &context).ok()?;
        Some((context, folder))
    })
}

/// Whether no process holds the attempt's lock, and none has written a log recently.
fn is_past(folder: &DriverFolder, unused_for: Duration) -> bool {
    let written = |path: &Path| fs::metadata(path).and_then(|found| found.modified()).ok();
    let logs = [folder.driver_log(), folder.engine_log(), folder.jobs()];
    let last = logs.iter().filter_map(|path| written(path)).max();
    let last = last.or_else(|| written(folder.path()));
    let age = last.and_then(|last| SystemTime::now().duration_since(last).ok());
    age.is_some_and(|age| age >= unused_for) && probe(&folder.lock()) != LockState::Held
}

fn remove(folder: &DriverFolder) -> bool {
    let removed = [folder.temporary(), folder.path().to_owned()].map(fs::remove_dir_all);
    match &removed[1] {
        Ok(()) => true,
        Err(error) => {
            let folder = folder.path().display();
            tracing::warn!(%folder, %error, "the folder of a past driver cannot be removed");
            false
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::lock::DriverLock;
    use super::*;

    #[test]
    fn removes_only_old_unused_folders() {
        let data = tempfile::tempdir().unwrap();
        let week = Duration::from_secs(7 * 86_400);
        let made = |name: &str, age: Duration| {
            let folder = DriverFolder::new(data.path(), &ContextId::new(name)).unwrap();
            folder.make().unwrap();
            fs::create_dir_all(folder.temporary().join("blockmgr")).unwrap();
            let log = fs::File::create(folder.driver_log()).unwrap();
            log.set_modified(SystemTime::now() - age).unwrap();
            folder
        };
        let [past, young, held] = [
            made("past-0123456789ab", week * 2),
            made("young-123456789abc", week / 2),
            made("held-0123456789abcd", week * 2),
        ];
        let _lock = DriverLock::take(&held.lock()).unwrap();
        assert_eq!(
            standing(data.path()),
            [ContextId::new("held-0123456789abcd")]
        );
        assert_eq!(remove_past(data.path(), week), 1);
        let there = [&past, &young, &held].map(|folder| folder.path().exists());
        assert_eq!(there, [false, true, true]);
        assert!(!past.temporary().exists() && held.temporary().exists());
        assert_eq!(remove_past(&data.path().join("absent"), week), 0);
    }
}
