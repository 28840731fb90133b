//! What drivers publish for every server to show: logs, progress and named objects.
//!
//! A driver may run on a host without a server, and accepts connections only for tunnels. So
//! all of it goes through the shared stores, and so does the one command, to drop an object.
//!
//! | record | written by | while |
//! |---|---|---|
//! | `<job or context>-log` | the driver | there is new output; older output is in the binary store |
//! | `<context>-progress` | the driver | Spark jobs make progress, or Spark Connect has sessions |
//! | `<context>-objects` | the driver; a server adds names to drop | there are named objects |
//! | `<context>-connect` | the driver | it starts, if servers offer Spark Connect or Spark's UI |
//! | `<job>-summary` | the driver | the job runs stages |
//!
//! No decision depends on these records, so they need no fence. Each names the attempt that wrote
//! it, and an earlier attempt never overwrites a later one.

pub mod cleanup;
pub mod endpoint;
pub mod log;
pub mod log_writer;
pub mod status;
pub mod streams;
pub mod summary;
#[cfg(test)]
mod tests;
pub mod warnings;

use anyhow::anyhow;
use doyen_core::records::layout::Layout;
use doyen_core::store::content::{Content, Record};
use doyen_core::store::key::Key;
use doyen_core::store::transaction::{
    CommitOutcome, Query, ReadOutcome, Snapshot, Transaction, TransactionId, Version,
};
use doyen_core::store::{Versioned, decode};
use doyen_runtime::store::{BinaryDao, MetaDataDao};
use std::sync::Arc;

/// The shared stores of one cluster.
#[derive(Clone)]
pub struct SharedStores {
    pub layout: Layout,
    pub metadata: Arc<dyn MetaDataDao>,
    pub(crate) binaries: Arc<dyn BinaryDao>,
}

impl SharedStores {
    pub fn new(
        layout: Layout,
        metadata: &Arc<dyn MetaDataDao>,
        binaries: &Arc<dyn BinaryDao>,
    ) -> Self {
        Self {
            layout,
            metadata: Arc::clone(metadata),
            binaries: Arc::clone(binaries),
        }
    }

    async fn query(&self, query: Query) -> anyhow::Result<Snapshot> {
        match self.metadata.read(query).await {
            ReadOutcome::Snapshot(found) => Ok(found),
            ReadOutcome::Failed { reason } => Err(anyhow!(reason)),
        }
    }

    pub async fn read<T: Record>(&self, key: &Key) -> anyhow::Result<Option<Versioned<T>>> {
        let found = self.query(Query::keys([key.clone()])).await?;
        let stored = found.records.get(key);
        let record = stored.map(|stored| decode(key, "a driver's report", stored));
        record.transpose().map_err(anyhow::Error::msg)
    }

    /// Creates, replaces or deletes a record, if it is still in the version `read` (`None`: absent).
    /// Returns its new version. After an error the write may or may not have happened.
    pub async fn write<T: Record>(
        &self,
        key: &Key,
        read: Option<Version>,
        record: Option<&T>,
    ) -> anyhow::Result<Option<Version>> {
        let empty = Transaction::new(transaction_id());
        let key = key.clone();
        let (transaction, version) = match (read, record.map(Content::try_of).transpose()?) {
            (None, None) => return Ok(None),
            (None, Some(content)) => (empty.create(key, content), Some(Version(0))),
            (Some(read), Some(content)) => (empty.put(key, content, read), Some(read.next())),
            (Some(read), None) => (empty.delete(key, read), None),
        };
        match self.metadata.commit(transaction).await {
            CommitOutcome::Committed { .. } => Ok(version),
            CommitOutcome::Refused { .. } => Err(anyhow!("the record was changed meanwhile")),
            CommitOutcome::Unknown => Err(anyhow!("the store did not respond in time")),
            CommitOutcome::NotSent { reason } => Err(anyhow!(reason)),
        }
    }
}

pub(crate) fn transaction_id() -> TransactionId {
    TransactionId(format!("observe/{}", uuid::Uuid::new_v4()))
}
