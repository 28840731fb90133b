//! The stores of a site as blocking calls, which wait for a store that fails over.

use anyhow::{Result, anyhow};
use doyen_config::StoreKind;
use doyen_core::jobs::recovery::{FolderWalk, Recovery, Request, Response};
use doyen_core::jobs::task::{Reply, Step, Task};
use doyen_core::records::layout::Layout;
use doyen_core::records::restore::READ_FIRST;
use doyen_core::store::key::Key;
use doyen_core::store::transaction::{Query, ReadOutcome, Snapshot, Stored};
use doyen_core::time::Time;
use doyen_metadata::folders::FolderList;
use doyen_runtime::store::{BinaryDao, MetaDataDao};
use doyen_support::retry::RetryPolicy;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::runtime::Handle;

/// How long the metadata store may be unavailable.
const RETRY_TIMEOUT: Duration = Duration::from_secs(30);
const RETRY: RetryPolicy = RetryPolicy::every(Duration::from_millis(200)).within(RETRY_TIMEOUT);
/// Listing walks over all records of the store.
const LIST_TIMEOUT: Duration = Duration::from_secs(600);

/// Both stores of a site.
pub(crate) struct Site {
    pub(crate) runtime: Handle,
    pub(crate) metadata: Arc<dyn MetaDataDao>,
    pub(crate) binaries: Arc<dyn BinaryDao>,
    pub(crate) folders: Arc<dyn FolderList>,
    pub(crate) store_kind: StoreKind,
}

impl Site {
    /// Runs a task to its end. `perform` may block.
    pub(super) fn run<O>(
        &self,
        mut task: Recovery<O>,
        mut perform: impl FnMut(Request) -> Response,
    ) -> O {
        let began = Instant::now();
        let mut reply = Reply::Resumed;
        loop {
            reply = match task.next(Time::ZERO.after(began.elapsed()), reply) {
                Step::Wait(wait) => {
                    std::thread::sleep(wait);
                    Reply::Resumed
                }
                Step::Read(query) => Reply::Read(self.runtime.block_on(self.metadata.read(query))),
                Step::Commit(transaction) => {
                    Reply::Committed(self.runtime.block_on(self.metadata.commit(transaction)))
                }
                Step::Request(request) => Reply::Response(perform(request)),
                Step::Done(outcome) => return outcome,
                _ => unreachable!("a step that this command does not know"),
            };
        }
    }

    /// The folders with records, from `top` down, in order.
    fn folders(&self, top: &Key) -> Result<Vec<Key>> {
        let mut folders = retry(|| self.runtime.block_on(list(&*self.folders, top)))?;
        folders.sort();
        Ok(folders)
    }

    pub(super) fn read(&self, keys: impl IntoIterator<Item = Key>) -> Result<Snapshot> {
        let query = Query::keys(keys);
        retry(|| self.read_once(&query))
    }

    /// Passes the records of a folder to `see`, in order of their names.
    fn walk(&self, folder: &Key, mut see: impl FnMut(&Key, &Stored) -> Result<()>) -> Result<()> {
        let mut walk = FolderWalk::new(folder.clone());
        while walk.query().is_some() {
            let found = retry(|| {
                let query = walk.query().unwrap_or_default();
                self.read_once(&query).inspect_err(|_| walk.failed())
            })?;
            for (key, stored) in walk.answered(&found).map_err(anyhow::Error::msg)? {
                see(&key, &stored)?;
            }
        }
        Ok(())
    }

    /// Passes all records of a cluster to `see`, in the order that a survey needs.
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
}

pub(super) async fn list(folders: &dyn FolderList, top: &Key) -> Result<Vec<Key>> {
    let listing = tokio::time::timeout(LIST_TIMEOUT, folders.all_below(top)).await;
    listing.map_err(|_| anyhow!("no list of its folders within {LIST_TIMEOUT:?}"))?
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
