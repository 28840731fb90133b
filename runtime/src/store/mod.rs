//! The traits that a store implements: transactions for metadata, streams for binaries.

#[cfg(any(test, feature = "conformance"))]
pub mod conformance;
pub mod memory;

use async_trait::async_trait;
use bytes::Bytes;
use doyen_core::store::transaction::{Change, CommitOutcome, Query, ReadOutcome, Transaction};
use futures_util::stream::BoxStream;
use std::time::Duration;

/// A stream of changes; ends when the store is closed.
pub type Changes = BoxStream<'static, Change>;

/// A stream of an object's bytes.
pub type Content = BoxStream<'static, Result<Bytes, BinaryError>>;

/// A metadata store. The contract is limited to what ZooKeeper provides: version guards, ordered
/// names, events without data, commits with unknown outcomes, and transactions of limited size.
#[async_trait]
pub trait MetaDataDao: Send + Sync + 'static {
    /// Applies a transaction atomically. Returns within the store timeout, with
    /// [`CommitOutcome::Unknown`] if no response came by then.
    async fn commit(&self, transaction: Transaction) -> CommitOutcome;

    /// Reads in a round that starts after this call, so it sees every commit that was acknowledged
    /// before (rule B2). Several records need not be from the same moment: a concurrent commit may
    /// show in only some of them, since ZooKeeper reads one at a time.
    async fn read(&self, query: Query) -> ReadOutcome;

    /// Streams every future change, by any process, until the stream is dropped. Events may be
    /// merged. It yields [`Change::Everything`] first, once the watch is set, and again whenever
    /// events were lost.
    async fn watch(&self) -> Changes;

    /// The store's id, by which peers that use another store are refused (F7). It never changes,
    /// and is the same for every process. `None` while the store is unavailable.
    async fn store_id(&self) -> Option<String>;

    /// Why the store is unavailable, and the remedy, for users. `None` while it is available, or if
    /// the store cannot tell.
    fn trouble(&self) -> Option<String> {
        None
    }

    /// The location and the remedy, if the store is known to have no space for new records. Must be
    /// cheap.
    fn full_disk(&self) -> Option<String> {
        None
    }

    /// How often the store is known to have lost commits; `None` while it cannot tell. A driver
    /// that uses it through servers exits when this changes.
    #[doc(hidden)]
    fn losses(&self) -> Option<u64> {
        Some(0)
    }
}

/// A store of named objects: binaries and large payloads. The caller chooses the names: a content
/// hash for binaries, `<hash>-result-<job>` and `<hash>-config-<job>` for jobs' payloads.
#[async_trait]
pub trait BinaryDao: Send + Sync + 'static {
    /// Streams an object into the store, without holding all of it in memory. It becomes visible
    /// atomically. An existing object keeps its content, but its age is reset.
    ///
    /// # Errors
    ///
    /// The backend or the content stream failed. Nothing becomes visible.
    async fn put(&self, name: &str, content: Content) -> Result<u64, BinaryError>;

    /// Streams an object.
    ///
    /// # Errors
    ///
    /// [`BinaryError::NotFound`] if no object has this name.
    async fn get(&self, name: &str) -> Result<Content, BinaryError>;

    /// Removes an object. A missing object is no error.
    ///
    /// # Errors
    ///
    /// The backend failed.
    async fn delete(&self, name: &str) -> Result<(), BinaryError>;

    /// The names of all objects.
    ///
    /// # Errors
    ///
    /// The backend failed.
    async fn list(&self) -> Result<Vec<String>, BinaryError>;

    /// A page of at most [`OBJECTS_PAGE_MAX`] objects with their ages. `after` is the previous
    /// page's `next`, or `None` for the first page. An object that exists throughout is on exactly
    /// one page. A backend that does not know ages returns an empty page.
    ///
    /// # Errors
    ///
    /// The backend failed.
    async fn page(&self, after: Option<&str>) -> Result<ObjectPage, BinaryError> {
        let _ = after;
        Ok(ObjectPage::default())
    }

    /// Removes an object unless it is younger than `age`, and returns whether it did. If a
    /// concurrent put of this name succeeds, the object exists afterwards.
    ///
    /// # Errors
    ///
    /// The backend failed.
    async fn delete_older(&self, name: &str, age: Duration) -> Result<bool, BinaryError> {
        let _ = (name, age);
        Ok(false)
    }

    /// The last known availability of the store; this sends no request. A backend that is always
    /// available keeps the default.
    fn reach(&self) -> Reach {
        Reach::Reached
    }
}

/// Whether a binary store is available. If not, it holds the reason and the remedy, for users.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Reach {
    /// It responds.
    Reached,
    /// It has responded before, but does not now.
    Lost(String),
    /// It has never responded to this process.
    NotYet(String),
}

/// The maximum number of objects on a page.
pub const OBJECTS_PAGE_MAX: usize = 1_000;

/// One page of the list of all objects.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ObjectPage {
    /// Names, and the time since each was put last, by the backend's clock.
    pub objects: Vec<(String, Duration)>,
    /// Where the next page begins; `None` on the last one.
    pub next: Option<String>,
}

/// Why an object could not be stored or read.
#[derive(Debug, thiserror::Error)]
pub enum BinaryError {
    /// No object of this name.
    #[error("no object `{0}` in the binary store")]
    NotFound(String),
    /// The content stream ended early, exceeded its limit, or is malformed.
    #[error("{0}")]
    Content(String),
    /// The backend failed.
    #[error("the binary store failed: {0}")]
    Backend(#[from] std::io::Error),
}
