//! The stores that the settings name, opened alike for servers and drivers.

use super::watch_filter::FilteredStore;
use crate::admin::stores::{History, Rollback, backend};
use doyen_config::{BinaryKind, Settings};
use doyen_core::jobs::driver::WatchFilter;
use doyen_metadata::folders::FolderList;
use doyen_metadata::zookeeper::Watched;
use doyen_runtime::store::{BinaryDao, MetaDataDao};
use doyen_stores::binaries::apart::Apart;
use doyen_stores::binaries::checked::Checked;
use doyen_stores::binaries::files::FileBinaries;
use doyen_stores::binaries::hdfs::HdfsBinaries;
use doyen_stores::binaries::postgres::PostgresBinaries;
use doyen_stores::binaries::s3::S3Binaries;
use doyen_support::exit::Failure;
use std::path::Path;
use std::sync::Arc;

/// Where a process keeps what must outlive it.
pub(super) struct Stores {
    /// Records.
    pub(super) metadata: Arc<dyn MetaDataDao>,
    pub(super) folders: Arc<dyn FolderList>,
    /// Binaries and large payloads.
    pub(super) binaries: Arc<dyn BinaryDao>,
    pub(super) rolled_back: Rollback,
    pub(super) history: History,
}

/// Whether S3 or PostgreSQL is probed while no binary is used. Only a server has a `/readyz`.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Probing {
    On,
    Off,
}

impl Stores {
    /// Opens both stores; `data_dir` is the host's. An unavailable store is retried indefinitely.
    pub(super) fn open(settings: &Settings, data_dir: &Path) -> Result<Self, Failure> {
        Self::open_with(settings, data_dir, Probing::On, Watched::All)
    }

    /// Like [`Self::open`], for a command that is not a server.
    pub(super) fn open_unprobed(settings: &Settings, data_dir: &Path) -> Result<Self, Failure> {
        Self::open_with(settings, data_dir, Probing::Off, Watched::All)
    }

    fn open_with(
        settings: &Settings,
        data_dir: &Path,
        probing: Probing,
        watched: Watched,
    ) -> Result<Self, Failure> {
        let client = backend(&settings.store).open(settings, data_dir, watched)?;
        Ok(Self {
            metadata: client.metadata,
            folders: client.folders,
            binaries: binaries(settings, probing)?,
            rolled_back: client.rolled_back,
            history: client.history,
        })
    }

    /// Like [`Self::open`], for a driver, which gets only the changes that pass its filter: a busy
    /// store has thousands of changes a second, and a host may have many drivers.
    pub(super) fn open_for(
        filter: WatchFilter,
        settings: &Settings,
        data_dir: &Path,
    ) -> Result<Self, Failure> {
        let watched = Watched::Part {
            records: filter.watched(),
            folder: filter.jobs().clone(),
        };
        let stores = Self::open_with(settings, data_dir, Probing::Off, watched)?;
        let store = stores.metadata;
        let metadata = Arc::new(FilteredStore { store, filter });
        Ok(Self { metadata, ..stores })
    }
}

fn binaries(settings: &Settings, probing: Probing) -> Result<Arc<dyn BinaryDao>, Failure> {
    match &settings.binaries {
        BinaryKind::Files => {
            crate::admin::preflight::shared_folder(settings).map_err(Failure::failed)?;
            let files = FileBinaries::open(&settings.binaries_dir).map_err(Failure::failed)?;
            Ok(Arc::new(Checked(files)))
        }
        BinaryKind::S3(options) => {
            let store = S3Binaries::open(options).map_err(Failure::usage)?;
            if probing == Probing::On {
                store.keep_probing();
            }
            Ok(Arc::new(Checked(store)))
        }
        BinaryKind::Postgres(options) => {
            let store = PostgresBinaries::open(options.clone());
            if probing == Probing::On {
                store.keep_probing();
            }
            Ok(Arc::new(Checked(store)))
        }
        BinaryKind::Hdfs(options) => {
            let open = || HdfsBinaries::open(options.clone()).map_err(Failure::usage);
            // The Kerberos library blocks its thread while it waits for a ticket, without a
            // timeout.
            if options.has_kerberos() {
                let apart = Apart::open(open, Failure::failed)?;
                Ok(Arc::new(Checked(apart)))
            } else {
                Ok(Arc::new(Checked(open()?)))
            }
        }
    }
}
