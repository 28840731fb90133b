//! The secret by which a provider knows this client. It is read for each use, so it can be replaced.

use anyhow::anyhow;
use doyen_support::named_file;
use doyen_support::reloadable::Reloadable;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Mutex;

const READ_TIMEOUT: Duration = Duration::from_secs(2);

pub(super) struct SecretFile {
    /// The reading thread holds the lock, so a file system that hangs blocks one thread only.
    path: Arc<Mutex<PathBuf>>,
    last: Reloadable<String>,
}

impl SecretFile {
    pub(super) fn open(path: &Path) -> anyhow::Result<Self> {
        let text = named_file::read_text(path);
        let text = text.map_err(|error| anyhow!("cannot read {}: {error}", path.display()))?;
        Ok(Self {
            path: Arc::new(Mutex::new(path.to_owned())),
            last: Reloadable::new(text),
        })
    }

    /// While the file is empty or unreadable, its last content.
    pub(super) async fn get(&self) -> String {
        let last = self.last.clone();
        let read = async {
            let path = Arc::clone(&self.path).lock_owned().await;
            let read = tokio::task::spawn_blocking(move || match named_file::read_text(&path) {
                Ok(text) if text.trim().is_empty() => {}
                Ok(text) => last.set(text),
                Err(error) => {
                    tracing::warn!(file = %path.display(), %error, "using the last client secret");
                }
            });
            read.await
        };
        let _ = tokio::time::timeout(READ_TIMEOUT, read).await;
        self.last.get().trim().to_owned()
    }
}
