//! Lists which folders exist. A query can only read folders whose names it knows.

use super::postgres::PostgresOptions;
use super::zookeeper::ZooKeeperStore;
use super::{embedded, postgres};
use async_trait::async_trait;
use doyen_core::store::key::Key;
use std::path::PathBuf;

#[async_trait]
pub(crate) trait FolderList: Send + Sync {
    /// Has every subfolder of `folder` that had a record when this was called, and maybe more.
    async fn subfolders(&self, folder: &Key) -> Result<Vec<Key>, String>;
}

/// The embedded store in this data directory.
pub(crate) struct EmbeddedFolders(pub(crate) PathBuf);

#[async_trait]
impl FolderList for EmbeddedFolders {
    async fn subfolders(&self, folder: &Key) -> Result<Vec<Key>, String> {
        let (data_dir, folder) = (self.0.clone(), folder.clone());
        let list = move || embedded::listing::folders(&data_dir, &folder);
        let listed = tokio::task::spawn_blocking(list).await;
        listed.map_err(|error| error.to_string())?
    }
}

#[async_trait]
impl FolderList for PostgresOptions {
    async fn subfolders(&self, folder: &Key) -> Result<Vec<Key>, String> {
        let listed = postgres::listing::folders(self, folder).await;
        listed.map_err(|error| error.to_string())
    }
}

#[async_trait]
impl FolderList for ZooKeeperStore {
    async fn subfolders(&self, folder: &Key) -> Result<Vec<Key>, String> {
        self.child_folders(folder).await
    }
}
