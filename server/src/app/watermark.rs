//! Keeps the server's [`Watermark`] in the data folder, so that it notices a store that went back
//! while it was stopped (rule F9).
//!
//! An outdated file only notices less, so the servers of one data folder may overwrite each other's.
//! A server without a readable file is a new host (F13), so a power cut must leave the old or the new one.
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
    /// The file as it was at the start.
    first: Watermark,
}

impl WatermarkFile {
    pub(super) fn open(data_dir: &Path) -> Self {
        let path = data_dir.join(FILE);
        let saved = fs::read(&path).and_then(|text| Ok(serde_json::from_slice(&text)?));
        let first = match saved {
            Ok(saved) => saved,
            Err(error) if error.kind() == ErrorKind::NotFound => Watermark::default(),
            Err(error) => {
                tracing::warn!(
                    "cannot read {}, so this server starts like one on a new host: {error}",
                    path.display()
                );
                Watermark::default()
            }
        };
        Self {
            data_dir: data_dir.to_owned(),
            latest: watch::Sender::new(first.clone()),
            first,
        }
    }

    /// Whether this host had served that cluster, or any, before this start.
    pub(super) fn remembers(&self, cluster: Option<&ClusterId>) -> bool {
        match cluster {
            Some(cluster) => self.first.remembers(cluster),
            None => self.first != Watermark::default(),
        }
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
        temporary.as_file().sync_data()?;
        temporary.persist(self.data_dir.join(FILE))?;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_readable_file_remembers() {
        let folder = tempfile::tempdir().unwrap();
        let remembers = || WatermarkFile::open(folder.path()).remembers(Some(&ClusterId::new("a")));
        assert!(!remembers());
        for (text, is_remembered) in [
            (r#"{"clusters": [{"id": "a", "writes": {}}]}"#, true),
            ("", false),
        ] {
            fs::write(folder.path().join(FILE), text).unwrap();
            assert_eq!(remembers(), is_remembered);
        }
    }
}
