//! Deletes what drivers published, as [`ReportCleanup`] decides.

use super::{SharedStores, transaction_id};
use doyen_core::jobs::retention::ReportCleanup;
use doyen_support::task_runner::{request_of_storage, run_task};
use std::time::Duration;

/// Cleans one of the 256 folders. Returns how many records it deleted.
pub async fn clean_shard(
    stores: &SharedStores,
    shard: u8,
    retention: Duration,
) -> anyhow::Result<usize> {
    let mut cleanup = ReportCleanup::new(stores.layout.clone(), shard, retention, transaction_id());
    let perform = |request| request_of_storage(&*stores.binaries, &|| true, request);
    let outcome = run_task(&mut cleanup, &stores.metadata, perform).await;
    outcome.map_err(anyhow::Error::msg)
}
