//! Everything that the program does differently for each metadata store, with one module for each.

mod embedded;
pub(super) mod postgres;
mod zookeeper;

use super::finding::Finding;
use async_trait::async_trait;
use doyen_config::{Settings, StoreKind};
use doyen_core::jobs::recovery::StoreHistory;
use doyen_core::store::content::Content;
use doyen_core::store::key::Key;
use doyen_core::time::Stamp;
use doyen_metadata::folders::FolderList;
use doyen_metadata::zookeeper::Watched;
use doyen_runtime::store::MetaDataDao;
use doyen_service::headroom::Space;
use doyen_support::exit::Failure;
use futures_util::future::{BoxFuture, FutureExt, pending};
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// The name of the check in `doyen doctor`.
const CHECK: &str = "store";

pub(crate) fn backend(kind: &StoreKind) -> &dyn Backend {
    match kind {
        StoreKind::Embedded => &embedded::Embedded,
        StoreKind::ZooKeeper(options) => options,
        StoreKind::Postgres(options) => options,
    }
}

/// A kind of metadata store. No method has a default, so that a new store must answer each.
///
/// Only [`open`](Self::open) may create anything.
#[async_trait]
pub(crate) trait Backend: Sync {
    /// Creates a client, which reconnects for as long as the store is unavailable. `data_dir` is
    /// the host's.
    fn open(
        &self,
        settings: &Settings,
        data_dir: &Path,
        watched: Watched,
    ) -> Result<Client, Failure>;

    /// The findings of `doyen doctor`.
    async fn inspect(&self, settings: &Settings) -> Vec<Finding>;

    /// Used and free space. May block its thread.
    async fn measure(&self, settings: &Settings) -> anyhow::Result<Space>;

    /// Reads a record and the time of its last change, without a client.
    async fn read_once(
        &self,
        settings: &Settings,
        key: &Key,
    ) -> anyhow::Result<Option<(Content, Stamp)>>;

    /// The store's files on this host, if it has any.
    fn local_files(&self, settings: &Settings) -> Option<LocalFiles>;

    /// Fails if a server cannot use the store on this host. Does not connect.
    fn check_host(&self, settings: &Settings) -> Result<(), Failure>;

    /// A warning if the settings leave the records open to other clients.
    fn access_warning(&self) -> Option<&'static str>;

    /// Lists folders for a backup or repair, if [`Client::folders`] would time out on a large site.
    fn bulk_folder_list(&self) -> Option<Arc<dyn FolderList>>;

    /// Fails if a backup's largest folder has more records than the store can hold in one.
    fn check_folder_size(&self, folder: &str, records: usize) -> anyhow::Result<()>;

    /// How an operator gets an empty store to restore into.
    fn empty_store_remedy(&self) -> &'static str;
}

pub(crate) struct LocalFiles {
    pub(crate) folder: PathBuf,
    /// Exists once a server has used the store.
    pub(crate) database: PathBuf,
}

/// Resolves with the reason if the store loses commits. The process must exit then.
pub(crate) type Rollback = BoxFuture<'static, String>;

/// Returns what the store knows of its own past, or `None` while it is not connected.
pub(crate) type History = Arc<dyn Fn() -> Option<StoreHistory> + Send + Sync>;

/// An open metadata store.
pub(crate) struct Client {
    pub(crate) metadata: Arc<dyn MetaDataDao>,
    pub(crate) folders: Arc<dyn FolderList>,
    pub(crate) rolled_back: Rollback,
    pub(crate) history: History,
}

impl Client {
    /// For a store that does not detect lost commits.
    fn without_history(metadata: impl MetaDataDao, folders: impl FolderList + 'static) -> Self {
        Self {
            metadata: Arc::new(metadata),
            folders: Arc::new(folders),
            rolled_back: pending().boxed(),
            history: Arc::new(|| Some(StoreHistory::default())),
        }
    }
}
