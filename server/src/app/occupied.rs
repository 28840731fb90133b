//! Holds back a starting server's writes of `cluster`.
//!
//! It bootstraps no cluster over the records of another, whose `cluster` record was lost (rule F9).
//! Core finds those only by its watermark, since a query cannot list folders. And it changes no roster
//! before its guard has admitted it (F12).

use super::recovery::Admission;
use async_trait::async_trait;
use doyen_core::jobs::recovery::Guard;
use doyen_core::records::layout::{Layout, cluster_key};
use doyen_core::store::transaction::{CommitOutcome, Operation, Query, ReadOutcome, Transaction};
use doyen_metadata::folders::FolderList;
use doyen_runtime::store::{Changes, MetaDataDao};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

const RETRY_INTERVAL: Duration = Duration::from_millis(500);
const LIST_TIMEOUT: Duration = Duration::from_secs(15);
/// How long a bootstrap waits for the check. After that core repeats it.
const WAIT_MAX: Duration = Duration::from_millis(200);

#[derive(Clone, PartialEq, Eq)]
enum Bootstrap {
    Unchecked,
    Refused(String),
    Allowed,
}

struct GuardedStore {
    store: Arc<dyn MetaDataDao>,
    bootstrap: watch::Receiver<Bootstrap>,
    admission: watch::Receiver<Admission>,
}

/// The same store, which takes no bootstrap until it was seen empty or with a `cluster` record.
pub(super) fn guard(
    store: Arc<dyn MetaDataDao>,
    folders: &Arc<dyn FolderList>,
    admission: watch::Receiver<Admission>,
) -> Arc<dyn MetaDataDao> {
    let (verdict, bootstrap) = watch::channel(Bootstrap::Unchecked);
    let checked = Arc::clone(&store);
    let folders = Arc::clone(folders);
    tokio::spawn(async move {
        loop {
            let found = check(&*checked, &*folders).await;
            let before = verdict.send_replace(found.clone());
            match &found {
                Bootstrap::Allowed => return folders.release().await,
                Bootstrap::Refused(why) if found != before => tracing::warn!("{why}"),
                Bootstrap::Refused(_) | Bootstrap::Unchecked => {}
            }
            sleep(RETRY_INTERVAL).await;
        }
    });
    Arc::new(GuardedStore {
        store,
        bootstrap,
        admission,
    })
}

async fn check(store: &dyn MetaDataDao, folders: &dyn FolderList) -> Bootstrap {
    let mut query = Query::keys([cluster_key()]);
    match store.read(query.clone()).await {
        ReadOutcome::Snapshot(found) if found.records.is_empty() => {}
        ReadOutcome::Snapshot(_) => return Bootstrap::Allowed,
        ReadOutcome::Failed { .. } => return Bootstrap::Unchecked,
    }
    let top = Layout::clusters();
    let listing = timeout(LIST_TIMEOUT, folders.subfolders(&top)).await;
    match listing.unwrap_or_else(|late| Err(late.into())) {
        Ok(all) => query
            .folders
            .extend(all.into_iter().filter(|root| root.is_in(&top))),
        Err(error) => {
            return Bootstrap::Refused(format!("cannot check that the store is empty: {error}"));
        }
    }
    // Another seed node may have bootstrapped meanwhile, and ZooKeeper lists empty folders too.
    let ReadOutcome::Snapshot(found) = store.read(query).await else {
        return Bootstrap::Unchecked;
    };
    match found.records.keys().next() {
        Some(key) if !found.records.contains_key(&cluster_key()) => Bootstrap::Refused(format!(
            "the cluster's record `cluster` is missing, while `{key}` is there; run `doyen repair`"
        )),
        _ => Bootstrap::Allowed,
    }
}

#[warn(clippy::missing_trait_methods, reason = "a wrapper forwards all")]
#[async_trait]
impl MetaDataDao for GuardedStore {
    async fn commit(&self, transaction: Transaction) -> CommitOutcome {
        if let Some(Operation::Create { key, .. }) = transaction.operations.first()
            && *key == cluster_key()
        {
            let mut bootstrap = self.bootstrap.clone();
            let allowed = bootstrap.wait_for(|found| *found == Bootstrap::Allowed);
            if !matches!(timeout(WAIT_MAX, allowed).await, Ok(Ok(_))) {
                let reason = "the store is not known to be empty".to_owned();
                return CommitOutcome::NotSent { reason };
            }
        }
        if Guard::holds_back(&transaction) {
            let mut admission = self.admission.clone();
            let admitted = admission.wait_for(|found| *found == Admission::Admitted);
            if !matches!(timeout(WAIT_MAX, admitted).await, Ok(Ok(_))) {
                let reason = "the store is not known to have all commits".to_owned();
                return CommitOutcome::NotSent { reason };
            }
        }
        self.store.commit(transaction).await
    }

    async fn read(&self, query: Query) -> ReadOutcome {
        self.store.read(query).await
    }

    async fn watch(&self) -> Changes {
        self.store.watch().await
    }

    async fn store_id(&self) -> Option<String> {
        self.store.store_id().await
    }

    fn trouble(&self) -> Option<String> {
        match &*self.bootstrap.borrow() {
            Bootstrap::Refused(why) => Some(why.clone()),
            Bootstrap::Unchecked | Bootstrap::Allowed => self.store.trouble(),
        }
    }

    fn full_disk(&self) -> Option<String> {
        self.store.full_disk()
    }

    fn losses(&self) -> Option<u64> {
        self.store.losses()
    }
}
