//! The stores that the settings name, opened alike for servers and drivers.

use super::heeded::HeededStore;
use doyen_config::{BinaryKind, Settings, StoreKind};
use doyen_core::jobs::driver::Heeded;
use doyen_core::jobs::recovery::StoreHistory;
use doyen_metadata::embedded::{EmbeddedStore, StoreError};
use doyen_metadata::folders::{EmbeddedFolders, FolderList};
use doyen_metadata::postgres::{DriverOptions, PostgresStore};
use doyen_metadata::zookeeper::{Watched, ZooKeeperOptions, ZooKeeperStore};
use doyen_runtime::store::{BinaryDao, MetaDataDao};
use doyen_stores::binaries::apart::Apart;
use doyen_stores::binaries::checked::Checked;
use doyen_stores::binaries::files::FileBinaries;
use doyen_stores::binaries::hdfs::HdfsBinaries;
use doyen_stores::binaries::postgres::PostgresBinaries;
use doyen_stores::binaries::s3::S3Binaries;
use doyen_support::exit::Failure;
use futures_util::future::{BoxFuture, FutureExt, pending};
use std::path::Path;
use std::sync::Arc;

/// Where a process keeps what must outlive it.
pub(super) struct Stores {
    /// Records.
    pub(super) metadata: Arc<dyn MetaDataDao>,
    pub(super) folders: Arc<dyn FolderList>,
    /// Binaries and large payloads.
    pub(super) binaries: Arc<dyn BinaryDao>,
    /// Resolves if the store of records loses commits. The process must exit then.
    pub(super) rolled_back: Rollback,
    pub(super) history: History,
}

type MetadataStore = (
    Arc<dyn MetaDataDao>,
    Arc<dyn FolderList>,
    Option<Arc<PostgresStore>>,
);

/// What the store of records says of its own past. Only PostgreSQL says anything.
#[derive(Clone)]
pub(super) struct History(Option<Arc<PostgresStore>>);

impl History {
    /// `None` while the store is not connected.
    pub(super) fn current(&self) -> Option<StoreHistory> {
        match &self.0 {
            Some(store) => store.history(),
            None => Some(StoreHistory::default()),
        }
    }
}

/// The reason of a rollback, should one happen.
pub(super) type Rollback = BoxFuture<'static, String>;

/// Whether S3 or PostgreSQL is probed while no binary is used. Only a server has a `/readyz`.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Probing {
    On,
    Off,
}

impl Stores {
    /// Opens both; `data_dir` is the host's. A store that is out of reach is dialled for ever.
    pub(super) fn open(settings: &Settings, data_dir: &Path) -> Result<Self, Failure> {
        Self::open_with(settings, data_dir, Probing::On, Watched::All)
    }

    /// The same for a command that is no server.
    pub(super) fn open_unprobed(settings: &Settings, data_dir: &Path) -> Result<Self, Failure> {
        Self::open_with(settings, data_dir, Probing::Off, Watched::All)
    }

    fn open_with(
        settings: &Settings,
        data_dir: &Path,
        probing: Probing,
        watched: Watched,
    ) -> Result<Self, Failure> {
        let (metadata, folders, postgres) = metadata(settings, data_dir, watched)?;
        let rolled_back = match &postgres {
            Some(store) => store.rolled_back().boxed(),
            None => pending().boxed(),
        };
        Ok(Self {
            metadata,
            folders,
            binaries: binaries(settings, probing)?,
            rolled_back,
            history: History(postgres),
        })
    }

    /// The same for a driver, which is told of nothing but what it heeds: a busy store has thousands
    /// of changes a second, and a host may have many drivers.
    pub(super) fn open_for(
        heeded: Heeded,
        settings: &Settings,
        data_dir: &Path,
    ) -> Result<Self, Failure> {
        let watched = Watched::Part {
            records: heeded.watched(),
            folder: heeded.jobs().clone(),
        };
        let stores = Self::open_with(settings, data_dir, Probing::Off, watched)?;
        let store = stores.metadata;
        let metadata = Arc::new(HeededStore { store, heeded });
        Ok(Self { metadata, ..stores })
    }
}

fn metadata(
    settings: &Settings,
    data_dir: &Path,
    watched: Watched,
) -> Result<MetadataStore, Failure> {
    match &settings.store {
        StoreKind::Embedded => {
            let program = std::env::current_exe().map_err(Failure::failed)?;
            let store = EmbeddedStore::open_watching(data_dir, program, watched);
            let store = store.map_err(|error| match error {
                StoreError::NetworkFileSystem { .. } => Failure::usage(error),
                _ => Failure::failed(error),
            })?;
            let bound = settings.core.times().store_timeout();
            let folders = Arc::new(EmbeddedFolders(data_dir.to_owned()));
            Ok((Arc::new(store.with_store_call(bound)), folders, None))
        }
        StoreKind::ZooKeeper(options) => {
            let options = ZooKeeperOptions {
                watched,
                ..options.clone()
            };
            let store = ZooKeeperStore::open(options).map_err(Failure::usage)?;
            Ok((Arc::new(store.clone()), Arc::new(store), None))
        }
        StoreKind::Postgres(options) => {
            let store = match watched {
                Watched::All => PostgresStore::open(options.clone()),
                Watched::Part { .. } => PostgresStore::open(DriverOptions(options.clone())),
            };
            let store = Arc::new(store);
            Ok((store.clone(), store.clone(), Some(store)))
        }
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
            // Nothing bounds how long Kerberos' library waits for a ticket, with its thread stopped.
            if options.has_kerberos() {
                let apart = Apart::open(open, Failure::failed)?;
                Ok(Arc::new(Checked(apart)))
            } else {
                Ok(Arc::new(Checked(open()?)))
            }
        }
    }
}
