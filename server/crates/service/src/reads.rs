//! Reads of the store, and waits for it and for the cluster.

use super::shared_reads::{Pending, SharedReads};
use super::{Error, Service};
use doyen_core::records::context::ContextRecord;
use doyen_core::records::layout::Layout;
use doyen_core::store::content::Record;
use doyen_core::store::key::Key;
use doyen_core::store::transaction::{Query, Snapshot};
use doyen_core::store::{RecordError, Versioned, decode};
use doyen_core::time::Stamp;
use doyen_stores::records::records;
use doyen_support::retry::RetryPolicy;
use std::borrow::Borrow;
use std::future::Future;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// Queues may be long and configurations large, so folders are read in pages.
const RECORDS_PER_READ: usize = 500;
/// The pause between two tries of a store that fails at once.
const RETRY_PAUSE: Duration = Duration::from_millis(50);
/// How often a held request checks whether the server has joined.
const JOIN_POLL_INTERVAL: Duration = Duration::from_millis(10);

/// Folders that have records, and maybe more; `None` if the store cannot tell now.
type Folders = Option<Arc<[Key]>>;

/// The listings under way, by the parent of their folders.
pub(super) type Listings = SharedReads<Key, Folders>;

/// One listing of a folder's subfolders. It can begin before it is known to be needed.
pub(super) struct Listing<'a> {
    service: &'a Service,
    parent: Option<Key>,
    pending: Option<Pending<Folders>>,
}

impl<'a> Listing<'a> {
    /// Of the folders with the same parent as this one.
    pub(super) fn beside(service: &'a Service, any: &Key) -> Self {
        Self {
            service,
            parent: any.folder(),
            pending: None,
        }
    }

    pub(super) fn begin(&mut self) {
        let (Some(list), Some(parent)) = (self.service.extras.folders.clone(), self.parent.take())
        else {
            return;
        };
        let deadline = self.service.settings.read_deadline;
        self.pending = Some(self.service.listings.join(parent.clone(), async move {
            let listed = tokio::time::timeout(deadline, list.subfolders(&parent))
                .await
                .ok()?;
            if let Err(error) = &listed {
                tracing::debug!(error = error.to_string(), %parent, "cannot list the folders");
            }
            listed.ok().map(Arc::from)
        }));
    }

    /// The folders when the listing began.
    pub(super) async fn folders(&mut self) -> Folders {
        self.begin();
        self.pending.clone()?.await.flatten()
    }
}

impl Service {
    /// Holds a request to a server that has just started: a read until the server knows its cluster,
    /// a write until it is a member. `/healthz` answers before that, and clients take it for ready.
    ///
    /// The wait ends `operation_timeout` after the start, or `short_timeout` after it if the store
    /// reports an error. The request is then refused with the cause.
    pub async fn wait_until_joined(&self, writes: bool) {
        loop {
            let age = self.started.elapsed();
            if age >= self.settings.operation_timeout || self.has_joined.load(Ordering::Relaxed) {
                return;
            }
            let view = self.gateway.view();
            if view.takes_calls {
                return self.has_joined.store(true, Ordering::Relaxed);
            }
            // A server that has read a roster hides the id only of a damaged cluster (F10).
            let is_damaged = view.cluster.is_none() && view.generation.0 > 0;
            if self.is_stuck(age) || is_damaged || (!writes && view.cluster.is_some()) {
                return;
            }
            tokio::time::sleep(JOIN_POLL_INTERVAL).await;
        }
    }

    /// Whether [`Self::wait_until_joined`] may still hold a read.
    pub(super) fn is_starting(&self) -> bool {
        let age = self.started.elapsed();
        age < self.settings.operation_timeout
            && self.gateway.view().cluster.is_none()
            && !self.is_stuck(age)
    }

    /// A store reports an error until its first connection, so that counts only after a while.
    fn is_stuck(&self, age: Duration) -> bool {
        age >= self.settings.short_timeout && self.metadata.trouble().is_some()
    }

    /// Where this cluster's records lie.
    pub(super) fn layout(&self) -> Result<Layout, Error> {
        let view = self.gateway.view();
        let cluster = view.cluster.as_ref();
        cluster.map(Layout::new).ok_or_else(|| {
            let why = view.not_ready.as_deref().unwrap_or("it is starting");
            Error::unavailable(format!("this server is in no cluster yet: {why}"))
        })
    }

    /// Refuses a write while this server takes none (rule F8).
    pub(super) fn check_ready(&self) -> Result<(), Error> {
        let view = self.gateway.view();
        if view.takes_calls {
            return Ok(());
        }
        let why = view
            .not_ready
            .as_deref()
            .unwrap_or("it is not a member of the cluster");
        Err(Error::not_ready(why))
    }

    /// One read; its barrier begins now.
    pub(super) async fn read(&self, query: Query) -> Result<Arc<Snapshot>, Error> {
        let deadline = self.settings.read_deadline;
        let reason = match tokio::time::timeout(deadline, self.rounds.read(query)).await {
            Ok(Ok(found)) => return Ok(found),
            Ok(Err(reason)) => reason.to_string(),
            Err(_) => format!("no response within {} ms", deadline.as_millis()),
        };
        Err(Error::StoreUnavailable(reason))
    }

    /// Repeats an operation until `timeout` has passed, while the store is unavailable.
    pub async fn patiently<T, R>(&self, timeout: Duration, read: impl Fn() -> R) -> Result<T, Error>
    where
        R: Future<Output = Result<T, Error>>,
    {
        let mut retry = RetryPolicy::every(RETRY_PAUSE).within(timeout).start();
        loop {
            match read().await {
                Err(Error::StoreUnavailable(_)) if retry.wait().await => {}
                other => return other,
            }
        }
    }

    /// One read, which waits for a store that is unavailable.
    pub(super) async fn read_within(
        &self,
        query: Query,
        timeout: Duration,
    ) -> Result<Arc<Snapshot>, Error> {
        self.patiently(timeout, || self.read(query.clone())).await
    }

    /// All records of a small folder.
    pub(super) async fn read_folder<T: Record>(
        &self,
        folder: Key,
        what: &'static str,
    ) -> Result<Vec<T>, Error> {
        let snapshot = self
            .read(Query::default().with_folder(folder.clone()))
            .await?;
        Ok(records(&snapshot, &folder, what))
    }

    /// All live contexts, spares included, and the store's time when their first page was read.
    pub(super) async fn read_contexts(&self) -> Result<(Vec<ContextRecord>, Stamp), Error> {
        let folders = vec![self.layout()?.contexts()];
        self.read_stamped_pages(folders, "a context", std::convert::identity)
            .await
    }

    /// What `keep` makes of each record of these folders, which are read page by page.
    pub(super) async fn read_pages<T: Record, U>(
        &self,
        folders: Vec<Key>,
        what: &'static str,
        keep: impl Fn(T) -> U,
    ) -> Result<Vec<U>, Error> {
        Ok(self.read_stamped_pages(folders, what, keep).await?.0)
    }

    async fn read_stamped_pages<T: Record, U>(
        &self,
        folders: Vec<Key>,
        what: &'static str,
        keep: impl Fn(T) -> U,
    ) -> Result<(Vec<U>, Stamp), Error> {
        let mut found = Vec::new();
        let mut stamp = None;
        let mut pages = Some(folders.into_iter().fold(Query::default(), |query, folder| {
            query.with_page(folder, RECORDS_PER_READ)
        }));
        while let Some(query) = pages {
            let snapshot = self.read(query.clone()).await?;
            stamp.get_or_insert(snapshot.stamp);
            for folder in query.pages.keys() {
                found.extend(records(&snapshot, folder, what).into_iter().map(&keep));
            }
            pages = query.next_pages(&snapshot);
        }
        Ok((found, stamp.unwrap_or_default()))
    }
}

/// The record that a request names, under the first of these keys that has one. A list leaves a
/// damaged record out; here that would pass for its absence.
pub(crate) fn first_record<T: Record>(
    snapshot: &Snapshot,
    keys: &[impl Borrow<Key>],
    what: &'static str,
) -> Result<Option<Versioned<T>>, Error> {
    let mut keys = keys.iter().map(Borrow::<Key>::borrow);
    let record = keys.find_map(|key| Some(decode(key, what, snapshot.records.get(key)?)));
    record.transpose().map_err(|error| damaged(&error))
}

/// The parser's reason may quote the record, whose owner is unknown, so only the log has it.
pub(crate) fn damaged(error: &RecordError) -> Error {
    tracing::error!(%error, "a record is damaged");
    Error::Internal(format!(
        "the stored record of {} is damaged; the server's log has its key and the cause",
        error.what
    ))
}
