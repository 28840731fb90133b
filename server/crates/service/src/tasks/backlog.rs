//! Measures the context operations that wait for the singleton holder, for metrics and `/readyz`.
//!
//! Every server reads the store for this, so a backlog also shows while there is no holder.

use doyen_core::records::call::{CallRecord, CallState};
use doyen_core::records::layout::Layout;
use doyen_core::store::transaction::{Query, ReadOutcome};
use doyen_runtime::host::HostHandle;
use doyen_runtime::store::MetaDataDao;
use doyen_support::lock::lock;
use std::sync::{Arc, Mutex};
use std::time::Duration;

const INTERVAL: Duration = Duration::from_secs(5);
/// The count stops here, so that it adds little to the load of the store.
const COUNTED_MAX: usize = 500;
const PAGE_RECORDS: usize = 125;
/// A failover takes far less.
const WARN_AFTER: Duration = Duration::from_secs(10);

/// The operations that are not decided yet.
#[derive(Clone, Copy, Default)]
pub struct Backlog {
    pub operations: usize,
    pub longest_wait: Duration,
}

impl Backlog {
    pub fn warning(self) -> Option<String> {
        let is_cut = self.operations >= COUNTED_MAX;
        (is_cut || self.longest_wait >= WARN_AFTER).then(|| {
            format!(
                "backlog of context operations: {}{} undecided, the oldest for {} s; if it \
                 persists, check the singleton holder's log and the store's latency",
                if is_cut { "at least " } else { "" },
                self.operations,
                self.longest_wait.as_secs()
            )
        })
    }
}

/// The last measurement that succeeded.
pub type LastBacklog = Arc<Mutex<Backlog>>;

pub async fn keep_measuring(metadata: Arc<dyn MetaDataDao>, handle: HostHandle, last: LastBacklog) {
    loop {
        tokio::time::sleep(INTERVAL).await;
        let layout = handle.view().cluster.as_ref().map(Layout::new);
        if let Some(layout) = layout
            && let Some(backlog) = measure(&*metadata, &layout).await
        {
            *lock(&last) = backlog;
        }
    }
}

/// Ids grow with time, so the first pages have the oldest operations.
async fn measure(metadata: &dyn MetaDataDao, layout: &Layout) -> Option<Backlog> {
    let mut backlog = Backlog::default();
    let mut next = Some(Query::default().with_page(layout.calls(), PAGE_RECORDS));
    while let Some(query) = next.filter(|_| backlog.operations < COUNTED_MAX) {
        let ReadOutcome::Snapshot(found) = metadata.read(query.clone()).await else {
            return None;
        };
        for (_, stored) in found.in_folder(&layout.calls()) {
            // The holder reports damaged records.
            let call = stored.value.read::<CallRecord>();
            if call.is_ok_and(|call| call.progress == CallState::Open) {
                let wait = Duration::from_millis(found.stamp.0.saturating_sub(stored.created.0));
                backlog.longest_wait = backlog.longest_wait.max(wait);
                backlog.operations = COUNTED_MAX.min(backlog.operations + 1);
            }
        }
        next = query.next_pages(&found);
    }
    Some(backlog)
}
