//! Doyen's stores, as an import writes to them: with retries, and not at all in a dry run.

use super::source::{Error, Result};
use bytes::Bytes;
use doyen_core::identity::ClusterId;
use doyen_core::records::cluster::ClusterRecord;
use doyen_core::records::job::{INLINE_BYTES_MAX, Payload};
use doyen_core::records::layout::{Layout, cluster_key};
use doyen_core::store::content::Record;
use doyen_core::store::key::Key;
use doyen_core::store::transaction::{
    CommitOutcome, Query, ReadOutcome, Snapshot, TRANSACTION_BYTES_MAX, Transaction, TransactionId,
};
use doyen_core::store::{Versioned, decode};
use doyen_core::time::Stamp;
use doyen_runtime::store::{BinaryDao, Content, MetaDataDao};
use doyen_support::retry::{Retry, RetryPolicy};
use futures_util::{StreamExt, stream};
use std::sync::Arc;
use std::time::Duration;

/// How long the metadata store may be unavailable, as in a failover.
const RETRY: RetryPolicy =
    RetryPolicy::every(Duration::from_millis(200)).within(Duration::from_secs(30));

pub(super) struct Target {
    metadata: Arc<dyn MetaDataDao>,
    binaries: Arc<dyn BinaryDao>,
    pub(super) layout: Layout,
    /// The store's time at the start of the import.
    pub(super) now: Stamp,
    pub(super) is_dry_run: bool,
}

impl Target {
    pub(super) async fn open(
        metadata: Arc<dyn MetaDataDao>,
        binaries: Arc<dyn BinaryDao>,
        is_dry_run: bool,
    ) -> Result<Self> {
        let found = read(&*metadata, &Query::keys([cluster_key()])).await?;
        let cluster = match record::<ClusterRecord>(&found, &cluster_key())? {
            Some(cluster) => cluster.value.id,
            // Nothing is stored under this id, so everything counts as new.
            None if is_dry_run => ClusterId::new("none"),
            None => {
                let reason = "Doyen's store holds no cluster yet; start a server with this \
                              configuration first";
                return Err(Error::Fatal(reason.to_owned()));
            }
        };
        Ok(Self {
            metadata,
            binaries,
            layout: Layout::new(&cluster),
            now: found.stamp,
            is_dry_run,
        })
    }

    pub(super) async fn read(&self, keys: impl IntoIterator<Item = Key>) -> Result<Snapshot> {
        read(&*self.metadata, &Query::keys(keys)).await
    }

    /// Returns whether the guards held. After a lost answer the transaction is sent again, so a
    /// refusal may also mean that it was carried out: the caller reads, and decides again.
    pub(super) async fn commit(
        &self,
        build: impl FnOnce(Transaction) -> Transaction,
    ) -> Result<bool> {
        let id = TransactionId(format!("import/{}", uuid::Uuid::now_v7()));
        let transaction = build(Transaction::new(id));
        if transaction.encoded_bytes() > TRANSACTION_BYTES_MAX {
            let reason = format!(
                "its record has more than {} KiB",
                TRANSACTION_BYTES_MAX >> 10
            );
            return Err(Error::Record(reason));
        }
        if self.is_dry_run {
            return Ok(true);
        }
        let mut retry = RETRY.start();
        loop {
            let reason = match self.metadata.commit(transaction.clone()).await {
                CommitOutcome::Committed { .. } => return Ok(true),
                CommitOutcome::Refused { .. } => return Ok(false),
                CommitOutcome::Unknown => "a commit was not answered".to_owned(),
                CommitOutcome::NotSent { reason } => reason,
            };
            pause(&mut retry, &reason).await?;
        }
    }

    pub(super) async fn put(&self, name: &str, content: Content) -> Result<()> {
        if !self.is_dry_run {
            let stored = self.binaries.put(name, content).await;
            stored.map_err(|error| Error::Fatal(format!("cannot write to Doyen: {error}")))?;
        }
        Ok(())
    }

    /// A job's configuration or result. A large one becomes an object whose name ends with `what`.
    pub(super) async fn payload(&self, what: &str, text: String) -> Result<Payload> {
        if text.len() <= INLINE_BYTES_MAX {
            return Ok(Payload::Inline(text));
        }
        let name = doyen_stores::binaries::checked::name_of(what, text.as_bytes());
        let content = stream::iter([Ok(Bytes::from(text))]);
        self.put(&name, content.boxed()).await?;
        Ok(Payload::Object(name))
    }
}

/// The record under this key, if the snapshot has it.
pub(super) fn record<T: Record>(found: &Snapshot, key: &Key) -> Result<Option<Versioned<T>>> {
    let stored = found.records.get(key);
    let decoded = stored.map(|stored| decode(key, "a record of Doyen", stored));
    decoded
        .transpose()
        .map_err(|error| Error::Record(error.to_string()))
}

async fn read(metadata: &dyn MetaDataDao, query: &Query) -> Result<Snapshot> {
    let mut retry = RETRY.start();
    loop {
        match metadata.read(query.clone()).await {
            ReadOutcome::Snapshot(found) => return Ok(found),
            ReadOutcome::Failed { reason } => pause(&mut retry, &reason).await?,
        }
    }
}

async fn pause(retry: &mut Retry, reason: &str) -> Result<()> {
    let unavailable = || Error::Fatal(format!("Doyen's store is unavailable: {reason}"));
    retry.wait().await.then_some(()).ok_or_else(unavailable)
}
