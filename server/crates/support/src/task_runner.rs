//! Carries out the steps of core's tasks: waits and store operations here, all else through the caller.

use async_trait::async_trait;
use doyen_core::jobs::retention::{StorageRequest, StorageResponse};
use doyen_core::jobs::task::{Reply, Step, Task};
use doyen_core::store::transaction::{CommitOutcome, Query, ReadOutcome, Transaction};
use doyen_core::time::Time;
use doyen_runtime::store::{BinaryDao, MetaDataDao};
use std::sync::Arc;
use tokio::time::{Instant, sleep};

/// The metadata store, as a task uses it.
#[async_trait]
pub trait TaskStore: Sync {
    async fn read_for_task(&self, query: Query) -> ReadOutcome;
    async fn commit_for_task(&self, transaction: Transaction) -> CommitOutcome;
}

#[async_trait]
impl TaskStore for Arc<dyn MetaDataDao> {
    async fn read_for_task(&self, query: Query) -> ReadOutcome {
        self.read(query).await
    }

    async fn commit_for_task(&self, transaction: Transaction) -> CommitOutcome {
        self.commit(transaction).await
    }
}

/// Runs a task to its end. Its clock starts at zero with each run.
pub async fn run_task<T: Task, F: Future<Output = T::Response>>(
    task: &mut T,
    store: &dyn TaskStore,
    mut perform: impl FnMut(T::Request) -> F,
) -> T::Outcome {
    let began = Instant::now();
    let mut reply = Reply::Resumed;
    loop {
        reply = match task.next(Time::ZERO.after(began.elapsed()), reply) {
            Step::Wait(wait) => {
                sleep(wait).await;
                Reply::Resumed
            }
            Step::Read(query) => Reply::Read(store.read_for_task(query).await),
            Step::Commit(transaction) => Reply::Committed(store.commit_for_task(transaction).await),
            Step::Request(request) => Reply::Response(perform(request).await),
            Step::Done(outcome) => return outcome,
            _ => unreachable!("a step that this server does not know"),
        };
    }
}

/// Carries out a request of a task that deletes objects.
pub async fn request_of_storage(
    binaries: &dyn BinaryDao,
    is_holder: &(dyn Fn() -> bool + Sync),
    request: StorageRequest,
) -> StorageResponse {
    let response = match request {
        StorageRequest::IsHolder => Ok(StorageResponse::IsHolder(is_holder())),
        StorageRequest::List(after) => {
            let page = binaries.page(after.as_deref()).await;
            page.map(|page| StorageResponse::Page(page.objects, page.next))
        }
        StorageRequest::Delete(name) => {
            let deleted = binaries.delete(&name).await;
            deleted.map(|()| StorageResponse::Deleted(true))
        }
        StorageRequest::DeleteOlder(name, age) => {
            let deleted = binaries.delete_older(&name, age).await;
            deleted.map(StorageResponse::Deleted)
        }
        other => unreachable!("the binary store does not know {other:?}"),
    };
    response.unwrap_or_else(|error| StorageResponse::Failed(error.to_string()))
}
