//! Keeps the server's [`Watermark`] in the data folder, so that it notices a store that went back
//! while it was stopped (rule F9).
//!
//! An outdated or missing file only notices less. So the file is not synced, and the servers of one
//! data folder may overwrite each other's.
//!
//! A loss goes unnoticed if it includes no write of the cluster's five records, of which one is
//! written every 2 s. It also does if all servers were stopped, and the first to start has no file,
//! or got an old one with the store. A later server still notices, but only for as long as the lost
//! time: if the store went back an hour, it must start within an hour of the first.

use doyen_core::cluster::Watermark;
use std::fs;
use std::io::{self, ErrorKind, Write};
use std::path::{Path, PathBuf};
use tokio::sync::watch;

const FILE: &str = "watermark.json";

#[derive(Clone)]
pub(super) struct WatermarkFile {
    data_dir: PathBuf,
    latest: watch::Sender<Watermark>,
}

impl WatermarkFile {
    pub(super) fn open(data_dir: &Path) -> Self {
        let path = data_dir.join(FILE);
        let saved = fs::read(&path).and_then(|text| Ok(serde_json::from_slice(&text)?));
        if let Err(error) = &saved
            && error.kind() != ErrorKind::NotFound
        {
            tracing::warn!(
                "cannot read {}, so this server cannot tell whether the store went back while it \
                 was stopped: {error}",
                path.display()
            );
        }
        Self {
            data_dir: data_dir.to_owned(),
            latest: watch::Sender::new(saved.unwrap_or_default()),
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

    /// Saves each change until `rolled_back` resolves. That store has fenced all its processes itself,
    /// and the restarted ones may go on with what it holds, so the file is removed.
    pub(super) async fn save_until(self, rolled_back: impl Future<Output = String>) -> String {
        let (mut changes, mut has_failed) = (self.latest.subscribe(), false);
        let (mut rolled_back, path) = (std::pin::pin!(rolled_back), self.data_dir.join(FILE));
        loop {
            tokio::select! {
                biased;
                what = &mut rolled_back => {
                    // If the file stays, the next start asks for a repair.
                    let _ = fs::remove_file(path);
                    return what;
                }
                _ = changes.changed() => {}
            }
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
