//! The embedded store, in the data directory of this host.

use super::{Backend, CHECK, Client, LocalFiles};
use crate::admin::disk::{self, nearest_existing};
use crate::admin::finding::Finding;
use async_trait::async_trait;
use doyen_config::Settings;
use doyen_core::store::content::Content;
use doyen_core::store::key::Key;
use doyen_core::time::Stamp;
use doyen_metadata::embedded::{self, EmbeddedStore, StoreError, listing};
use doyen_metadata::folders::{EmbeddedFolders, FolderList};
use doyen_metadata::zookeeper::Watched;
use doyen_service::headroom::Space;
use doyen_support::exit::Failure;
use std::path::Path;
use std::sync::Arc;

pub(super) struct Embedded;

#[async_trait]
impl Backend for Embedded {
    fn open(
        &self,
        settings: &Settings,
        data_dir: &Path,
        watched: Watched,
    ) -> Result<Client, Failure> {
        let program = doyen_support::own_program::path().map_err(Failure::failed)?;
        let store = EmbeddedStore::open_watching(data_dir, program, watched);
        let store = store.map_err(|error| match error {
            StoreError::NetworkFileSystem { .. } => Failure::usage(error),
            _ => Failure::failed(error),
        })?;
        let store = store.with_store_call(settings.core.times().store_timeout());
        let folders = EmbeddedFolders(data_dir.to_owned());
        Ok(Client::without_history(store, folders))
    }

    async fn inspect(&self, settings: &Settings) -> Vec<Finding> {
        vec![match embedded::inspect(&settings.data_dir).await {
            Ok(state) => Finding::ok(CHECK, state),
            Err(why) => Finding::failed(CHECK, why, "see the manual's troubleshooting page"),
        }]
    }

    async fn measure(&self, settings: &Settings) -> anyhow::Result<Space> {
        let file = listing::database(&settings.data_dir);
        Ok(Space {
            used_bytes: Some(file.metadata().map_or(0, |file| file.len())),
            ..disk::free_space(&file)?
        })
    }

    async fn read_once(
        &self,
        settings: &Settings,
        key: &Key,
    ) -> anyhow::Result<Option<(Content, Stamp)>> {
        listing::read_once(&settings.data_dir, key)
    }

    fn local_files(&self, settings: &Settings) -> Option<LocalFiles> {
        Some(LocalFiles {
            folder: settings.data_dir.join("store"),
            database: listing::database(&settings.data_dir),
        })
    }

    fn check_host(&self, settings: &Settings) -> Result<(), Failure> {
        embedded::refuse_network_file_system(nearest_existing(&settings.data_dir))
            .map_err(Failure::usage)
    }

    fn access_warning(&self) -> Option<&'static str> {
        None
    }

    fn bulk_folder_list(&self) -> Option<Arc<dyn FolderList>> {
        None
    }

    fn check_folder_size(&self, _: &str, _: usize) -> anyhow::Result<()> {
        Ok(())
    }

    fn empty_store_remedy(&self) -> &'static str {
        "move `store` and `binaries` out of the data folder, or set another doyen.data-dir"
    }
}
