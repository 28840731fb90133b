//! Lists which folders exist. A query can only read folders whose names it knows.

use super::postgres::{PlainConnection, PostgresOptions, PostgresStore};
use super::zookeeper::ZooKeeperStore;
use super::{embedded, postgres};
use async_trait::async_trait;
use doyen_core::store::key::Key;
use std::path::PathBuf;
use tokio::sync::Mutex;

#[async_trait]
pub trait FolderList: Send + Sync {
    /// Returns every subfolder of `folder` that had a record at the time of the call, and maybe
    /// more.
    async fn subfolders(&self, folder: &Key) -> anyhow::Result<Vec<Key>>;

    /// The folders with records at any depth, from `top` down.
    async fn all_below(&self, top: &Key) -> anyhow::Result<Vec<Key>> {
        self.subfolders(top).await
    }

    /// Closes a connection that was kept for the next list.
    async fn release(&self) {}
}

/// The embedded store in this data directory.
pub struct EmbeddedFolders(pub PathBuf);

#[async_trait]
impl FolderList for EmbeddedFolders {
    async fn subfolders(&self, folder: &Key) -> anyhow::Result<Vec<Key>> {
        let data_dir = self.0.clone();
        let folder = folder.clone();
        let list = move || embedded::listing::folders(&data_dir, &folder);
        let result = tokio::task::spawn_blocking(list).await;
        result?
    }
}

/// Lists folders on a separate connection, which is opened at the first use.
pub struct PostgresFolders(PostgresOptions, Mutex<Option<PlainConnection>>);

impl PostgresFolders {
    pub fn new(options: PostgresOptions) -> Self {
        Self(options, Mutex::default())
    }
}

#[async_trait]
impl FolderList for PostgresFolders {
    async fn subfolders(&self, folder: &Key) -> anyhow::Result<Vec<Key>> {
        let mut kept = self.1.lock().await;
        // After an error or a timeout it is closed, since the primary may have changed.
        let connection = match kept.take() {
            Some(connection) => connection,
            None => PlainConnection::open(&self.0)
                .await
                .map_err(anyhow::Error::msg)?,
        };
        let result = postgres::listing::folders_through(&connection, folder).await;
        *kept = result.is_ok().then_some(connection);
        result.map_err(anyhow::Error::msg)
    }

    async fn release(&self) {
        *self.1.lock().await = None;
    }
}

#[async_trait]
impl FolderList for PostgresStore {
    async fn subfolders(&self, folder: &Key) -> anyhow::Result<Vec<Key>> {
        self.folders(folder).await
    }
}

#[async_trait]
impl FolderList for ZooKeeperStore {
    async fn subfolders(&self, folder: &Key) -> anyhow::Result<Vec<Key>> {
        self.child_folders(folder).await
    }

    async fn all_below(&self, top: &Key) -> anyhow::Result<Vec<Key>> {
        self.folders(top).await
    }
}
