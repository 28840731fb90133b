//! Invalidates the stored bounds after a reload has changed the quotas (Q8). What this server admitted
//! without a quota is in none of them.

use super::catalog::transaction_id;
use super::{Error, Service};
use doyen_core::jobs::quota::{invalidate_bound, quota_records};
use doyen_core::store::key::Key;
use doyen_core::store::transaction::{CommitOutcome, Query};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{sleep, timeout};

const RETRY_INTERVAL: Duration = Duration::from_secs(5);
/// For one record in one pass; admissions write it too.
const ATTEMPTS_MAX: usize = 32;
/// The request timeout may be infinite.
const SECOND_PASS_DELAY_MAX: Duration = Duration::from_secs(600);

pub(super) fn start(service: &Arc<Service>) {
    let mut settings = service.extras.quotas.settings.subscribe();
    let delay = service.settings.request_timeout.min(SECOND_PASS_DELAY_MAX);
    let weak = Arc::downgrade(service);
    service.extras.tasks.spawn("doyen.quotas", async move {
        while settings.changed().await.is_ok()
            && let Some(service) = weak.upgrade()
        {
            loop {
                until_invalidated(&service).await;
                tracing::info!(
                    event = "quotas-applied",
                    "the reloaded quotas count all that exists"
                );
                if timeout(delay, settings.changed()).await.is_err() {
                    break;
                }
            }
            // For requests that began under the old quotas, and committed after the first pass.
            until_invalidated(&service).await;
        }
    });
}

async fn until_invalidated(service: &Service) {
    while let Err(error) = invalidate_all(service).await {
        tracing::warn!(%error, "the reloaded quotas may not count all that exists yet; trying again");
        sleep(RETRY_INTERVAL).await;
    }
}

async fn invalidate_all(service: &Service) -> Result<(), Error> {
    let mut next = Some(quota_records(&service.layout()?));
    while let Some(query) = next {
        let snapshot = service.read(query.clone()).await?;
        for key in snapshot.records.keys() {
            invalidate(service, key).await?;
        }
        next = query.next_pages(&snapshot);
    }
    Ok(())
}

async fn invalidate(service: &Service, key: &Key) -> Result<(), Error> {
    for _ in 0..ATTEMPTS_MAX {
        let snapshot = service.read(Query::keys([key.clone()])).await?;
        let Some(transaction) = invalidate_bound(&snapshot, key, transaction_id(service)) else {
            return Ok(());
        };
        if let CommitOutcome::Committed { .. } = service.metadata.commit(transaction).await {
            return Ok(());
        }
    }
    Err(Error::unavailable("a quota's record cannot be written"))
}
