//! The stores of a site as blocking calls, which wait for a store that fails over.

use anyhow::{Result, anyhow, bail};
use doyen_core::records::layout::Layout;
use doyen_core::records::restore::READ_FIRST;
use doyen_core::store::key::Key;
use doyen_core::store::transaction::{
    CommitOutcome, Operation, Query, ReadOutcome, Snapshot, Stored, Transaction,
};
use doyen_metadata::embedded;
use doyen_metadata::postgres;
use doyen_metadata::postgres::PostgresOptions;
use doyen_metadata::zookeeper::ZooKeeperStore;
use doyen_runtime::store::{BinaryDao, MetaDataDao};
use doyen_support::retry::RetryPolicy;
use std::fmt::Display;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tokio::runtime::Handle;

/// How long the metadata store may be unavailable.
const RETRY_TIMEOUT: Duration = Duration::from_secs(30);
const RETRY: RetryPolicy = RetryPolicy::every(Duration::from_millis(200)).within(RETRY_TIMEOUT);
/// Listing walks over all records of the store.
const LIST_TIMEOUT: Duration = Duration::from_secs(600);
/// The records of one read. A longer one would keep the store from the servers.
const PAGE_RECORDS: usize = 250;

/// Lists the folders of a metadata store. Servers never need to, so [`MetaDataDao`] cannot.
pub(crate) enum Folders {
    /// In this data folder.
    Embedded(PathBuf),
    ZooKeeper(ZooKeeperStore),
    Postgres(Box<PostgresOptions>),
    #[cfg(test)]
    Memory(Arc<doyen_runtime::store::memory::MemoryStore>),
}

/// Both stores of a site.
pub(crate) struct Site {
    pub(crate) runtime: Handle,
    pub(crate) metadata: Arc<dyn MetaDataDao>,
    pub(crate) binaries: Arc<dyn BinaryDao>,
    pub(crate) folders: Folders,
}

impl Site {
    /// The kind of metadata store, as in `doyen.store`.
    pub(super) const fn store_kind(&self) -> &'static str {
        match self.folders {
            Folders::Embedded(_) => "embedded",
            Folders::ZooKeeper(_) => "zookeeper",
            Folders::Postgres(_) => "postgres",
            #[cfg(test)]
            Folders::Memory(_) => "memory",
        }
    }

    /// The folders with records, from `top` down, in order.
    pub(super) fn folders(&self, top: &Key) -> Result<Vec<Key>> {
        let mut folders = retry(|| match &self.folders {
            Folders::Embedded(data_dir) => embedded::listing::folders(data_dir, top),
            Folders::ZooKeeper(store) => self.listed(store.folders(top)),
            Folders::Postgres(options) => self.listed(postgres::listing::folders(options, top)),
            #[cfg(test)]
            Folders::Memory(store) => Ok(super::tests::folders(store, top)),
        })?;
        folders.sort();
        Ok(folders)
    }

    pub(super) fn read(&self, keys: impl IntoIterator<Item = Key>) -> Result<Snapshot> {
        let query = Query::keys(keys);
        retry(|| self.read_once(&query))
    }

    /// Shows the records of a folder to `see`, in order of their names.
    pub(super) fn walk(
        &self,
        folder: &Key,
        mut see: impl FnMut(&Key, &Stored) -> Result<()>,
    ) -> Result<()> {
        let mut next = Some(Query::default().with_page(folder.clone(), PAGE_RECORDS));
        while let Some(mut query) = next {
            let found = retry(|| {
                // A slow store may manage a smaller page within the timeout of one operation.
                self.read_once(&query).inspect_err(|_| {
                    let pages = query.pages.values_mut();
                    pages.for_each(|page| page.records = page.records.div_ceil(2));
                })
            })?;
            found
                .in_folder(folder)
                .try_for_each(|(key, stored)| see(key, stored))?;
            next = query.next_pages(&found);
            if next.is_none() && !found.more.is_empty() {
                bail!("the folder `{folder}` cannot be read to its end");
            }
        }
        Ok(())
    }

    /// Shows all records of a cluster to `see`, in the order that a survey needs.
    pub(super) fn walk_cluster(
        &self,
        layout: &Layout,
        mut see: impl FnMut(&Key, &Stored) -> Result<()>,
    ) -> Result<()> {
        let root = layout.root().clone();
        let first: Vec<Key> = READ_FIRST
            .concat()
            .iter()
            .map(|top| root.child(top))
            .collect();
        for top in &first {
            for folder in self.folders(top)? {
                self.walk(&folder, &mut see)?;
            }
        }
        let is_below = |folder: &Key, top: &Key| {
            let rest = folder.as_str().strip_prefix(top.as_str());
            rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
        };
        let mut others = self.folders(&root)?;
        others.retain(|folder| *folder != root && !first.iter().any(|top| is_below(folder, top)));
        // The root comes last: the index of data files there must know the latest upload.
        for folder in others.iter().chain([&root]) {
            self.walk(folder, &mut see)?;
        }
        Ok(())
    }

    /// Returns whether the guards held. The last operation must write or delete a record: after a
    /// lost answer the transaction is sent again, and that record tells whether it was carried out.
    pub(super) fn commit(&self, transaction: &Transaction) -> Result<bool> {
        let mut is_in_doubt = false;
        let is_committed = retry(|| {
            match self
                .runtime
                .block_on(self.metadata.commit(transaction.clone()))
            {
                CommitOutcome::Committed { .. } => Ok(true),
                CommitOutcome::Refused { .. } => Ok(false),
                CommitOutcome::NotSent { reason } => Err(anyhow!(reason)),
                CommitOutcome::Unknown => {
                    is_in_doubt = true;
                    Err(anyhow!("a write was not answered"))
                }
            }
        })?;
        let Some(last) = transaction
            .operations
            .last()
            .filter(|_| is_in_doubt && !is_committed)
        else {
            return Ok(is_committed);
        };
        let found = self.read([last.key().clone()])?;
        Ok(match found.records.get(last.key()) {
            Some(stored) => stored.written_by == transaction.id,
            None => matches!(last, Operation::Delete { .. }),
        })
    }

    pub(super) fn object_names(&self) -> Result<Vec<String>> {
        let names = self.runtime.block_on(self.binaries.list());
        names.map_err(|error| anyhow!("cannot list the binary store: {error}"))
    }

    fn read_once(&self, query: &Query) -> Result<Snapshot> {
        match self.runtime.block_on(self.metadata.read(query.clone())) {
            ReadOutcome::Snapshot(found) => Ok(found),
            ReadOutcome::Failed { reason } => Err(anyhow!(reason)),
        }
    }

    fn listed<E: Display>(
        &self,
        listing: impl Future<Output = Result<Vec<Key>, E>>,
    ) -> Result<Vec<Key>> {
        let listing = async { tokio::time::timeout(LIST_TIMEOUT, listing).await };
        match self.runtime.block_on(listing) {
            Ok(listed) => listed.map_err(|error| anyhow!("{error}")),
            Err(_) => Err(anyhow!("no list of its folders within {LIST_TIMEOUT:?}")),
        }
    }
}

fn retry<T>(mut attempt: impl FnMut() -> Result<T>) -> Result<T> {
    let mut failures = 0;
    let outcome = RETRY.run_blocking(|| {
        attempt().inspect_err(|reason| {
            failures += 1;
            if failures == 3 {
                tracing::warn!("retrying the metadata store for up to {RETRY_TIMEOUT:?}: {reason}");
            }
        })
    });
    outcome.map_err(|reason| anyhow!("the metadata store failed: {reason}"))
}
