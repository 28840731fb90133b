//! A driver's store, which passes on only the changes that the driver watches.

use async_trait::async_trait;
use doyen_core::jobs::driver::WatchFilter;
use doyen_core::store::transaction::{CommitOutcome, Query, ReadOutcome, Transaction};
use doyen_runtime::store::{Changes, MetaDataDao};
use futures_util::StreamExt;
use std::sync::Arc;

pub(super) struct FilteredStore {
    pub(super) store: Arc<dyn MetaDataDao>,
    pub(super) filter: WatchFilter,
}

#[warn(clippy::missing_trait_methods, reason = "a wrapper forwards all")]
#[async_trait]
impl MetaDataDao for FilteredStore {
    async fn commit(&self, transaction: Transaction) -> CommitOutcome {
        self.store.commit(transaction).await
    }

    async fn read(&self, query: Query) -> ReadOutcome {
        self.store.read(query).await
    }

    async fn watch(&self) -> Changes {
        let filter = self.filter.clone();
        let changes = self.store.watch().await;
        let own = changes.filter(move |change| std::future::ready(filter.has(change)));
        own.boxed()
    }

    async fn store_id(&self) -> Option<String> {
        self.store.store_id().await
    }

    fn trouble(&self) -> Option<String> {
        self.store.trouble()
    }

    fn full_disk(&self) -> Option<String> {
        self.store.full_disk()
    }

    fn losses(&self) -> Option<u64> {
        self.store.losses()
    }
}
