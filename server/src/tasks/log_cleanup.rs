//! Runs the deletion of what drivers published, which [`ReportCleanup`] decides.

use super::sweep::layout_if_holder;
use crate::storage::logs::{SharedStores, StoreResult, transaction_id};
use crate::support::task_runner::{request_of_storage, run_task};
use doyen_core::jobs::retention::ReportCleanup;
use doyen_runtime::host::HostHandle;
use doyen_runtime::store::{BinaryDao, MetaDataDao};
use std::sync::Arc;
use std::time::Duration;

/// Cleans one of the 256 folders. Returns how many records it deleted.
pub(crate) async fn clean_shard(
    stores: &SharedStores,
    shard: u8,
    retention: Duration,
) -> StoreResult<usize> {
    let mut cleanup = ReportCleanup::new(stores.layout.clone(), shard, retention, transaction_id());
    let perform = |request| request_of_storage(&*stores.binaries, &|| true, request);
    run_task(&mut cleanup, &stores.metadata, perform).await
}

/// The pause between two of the 256 folders: each is cleaned about once an hour.
const SHARD_INTERVAL: Duration = Duration::from_secs(14);

/// Cleans while this server is the singleton holder. The clock selects the first folder, so that
/// servers that are restarted often reach all of them.
pub(crate) async fn keep_cleaning(
    metadata: Arc<dyn MetaDataDao>,
    binaries: Arc<dyn BinaryDao>,
    handle: HostHandle,
    retention: Duration,
) {
    let now = std::time::UNIX_EPOCH.elapsed().unwrap_or_default();
    let [mut shard, ..] = (now.as_secs() / SHARD_INTERVAL.as_secs()).to_le_bytes();
    loop {
        tokio::time::sleep(SHARD_INTERVAL).await;
        shard = shard.wrapping_add(1);
        let Some(layout) = layout_if_holder(&handle) else {
            continue;
        };
        let stores = SharedStores::new(layout, &metadata, &binaries);
        if let Err(reason) = clean_shard(&stores, shard, retention).await {
            tracing::warn!("cleanup of old logs is postponed: {reason}");
        }
    }
}
