//! Keeps the server's [`Watermark`] in the data folder, so that it notices a store that went back
//! while it was stopped (rule F9).
//!
//! An outdated or unreadable file only notices less. So the file is not synced, and the servers of one
//! data folder may overwrite each other's. Only a missing one shows a new host (F13).
//!
//! A loss goes unnoticed if it includes no write of the cluster's five records, of which one is
//! written every 2 s. It also does if all servers were stopped, and the first to start got an old
//! file with the store. A later server still notices, but only for as long as the lost
//! time: if the store went back an hour, it must start within an hour of the first.

use super::recovery::Admission;
use doyen_core::cluster::Watermark;
use doyen_core::identity::ClusterId;
use std::fs;
use std::io::{self, ErrorKind, Write};
use std::path::{Path, PathBuf};
use tokio::sync::watch;

const FILE: &str = "watermark.json";

#[derive(Clone)]
pub(super) struct WatermarkFile {
    data_dir: PathBuf,
    latest: watch::Sender<Watermark>,
    /// The file as it was at the start; `None` if it could not be read, as after a power cut.
    first: Option<Watermark>,
}

impl WatermarkFile {
    pub(super) fn open(data_dir: &Path) -> Self {
        let path = data_dir.join(FILE);
        let saved = fs::read(&path).and_then(|text| Ok(serde_json::from_slice(&text)?));
        let first = match saved {
            Ok(saved) => Some(saved),
            Err(error) if error.kind() == ErrorKind::NotFound => Some(Watermark::default()),
            Err(error) => {
                tracing::warn!(
                    "cannot read {}, so this server cannot tell whether the store went back while it \
                     was stopped: {error}",
                    path.display()
                );
                None
            }
        };
        Self {
            data_dir: data_dir.to_owned(),
            latest: watch::Sender::new(first.clone().unwrap_or_default()),
            first,
        }
    }

    /// Whether this host had served that cluster, or any, before this start.
    pub(super) fn remembers(&self, cluster: Option<&ClusterId>) -> bool {
        self.first.as_ref().is_none_or(|first| match cluster {
            Some(cluster) => first.remembers(cluster),
            None => *first != Watermark::default(),
        })
    }

    pub(super) fn latest(&self) -> Watermark {
        self.latest.borrow().clone()
    }

    pub(super) fn update(&self, watermark: &Watermark) {
        if *self.latest.borrow() != *watermark {
            self.latest.send_replace(watermark.clone());
        }
    }

    /// Saves each change, for ever. A server remembers nothing of a store that it still doubts (F13).
    pub(super) async fn keep_saving(self, mut admission: watch::Receiver<Admission>) {
        let mut changes = self.latest.subscribe();
        if *self.latest.borrow() != Watermark::default() {
            // It may have changed before this task began.
            changes.mark_changed();
        }
        let admitted = admission.wait_for(|found| *found == Admission::Admitted);
        if admitted.await.is_err() {
            return;
        }
        let path = self.data_dir.join(FILE);
        let mut has_failed = false;
        while changes.changed().await.is_ok() {
            let file = self.clone();
            let saved = tokio::task::spawn_blocking(move || file.save()).await;
            let saved = saved.unwrap_or_else(|panicked| Err(panicked.into()));
            if let (Err(error), false) = (&saved, has_failed) {
                tracing::warn!("cannot write {}: {error}", path.display());
            }
            has_failed = saved.is_err();
        }
    }

    fn save(&self) -> io::Result<()> {
        let text = serde_json::to_vec(&*self.latest.borrow())?;
        let mut temporary = tempfile::NamedTempFile::with_prefix_in(".watermark-", &self.data_dir)?;
        temporary.write_all(&text)?;
        temporary.persist(self.data_dir.join(FILE))?;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_that_a_power_cut_has_emptied_shows_no_new_host() {
        let folder = tempfile::tempdir().unwrap();
        let remembers = || WatermarkFile::open(folder.path()).remembers(Some(&ClusterId::new("a")));
        assert!(!remembers());
        fs::write(folder.path().join(FILE), "").unwrap();
        assert!(remembers());
    }
}
