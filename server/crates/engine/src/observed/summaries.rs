//! Copies the summaries of jobs to the store. No job's end waits for that.

use super::Publication;
use super::pace::Pace;
use crate::spark_view::SparkView;
use doyen_core::identity::JobId;
use doyen_stores::logs::summary::{Summary, SummaryRecord};
use futures_util::{StreamExt, stream};
use std::collections::BTreeMap;
use std::pin::pin;
use std::time::Duration;
use tokio::time::{Instant, sleep};

const PAUSE_AFTER_FAILURE: Duration = Duration::from_secs(10);
/// How long a summary waits for a store that does not take it.
const TIMEOUT: Duration = Duration::from_secs(600);
const WRITES_AT_ONCE: usize = 4;

/// Until `over` resolves, and then once more.
pub(super) async fn ship(
    view: &SparkView,
    publication: &Publication,
    pace: &Pace,
    over: impl Future,
) {
    let mut over = pin!(over);
    let mut failing_since = BTreeMap::new();
    loop {
        let pause = async {
            match failing_since.is_empty() {
                true => pace.tick().await,
                false => sleep(PAUSE_AFTER_FAILURE).await,
            }
        };
        let is_over = tokio::select! {
            biased;
            _ = &mut over => true,
            () = pause => false,
        };
        let earlier = std::mem::take(&mut failing_since);
        let writes = stream::iter(view.waiting()).map(|(job, summary)| async move {
            (store(publication, &job, &summary).await, job, summary)
        });
        let mut writes = writes.buffer_unordered(WRITES_AT_ONCE);
        while let Some((outcome, job, summary)) = writes.next().await {
            if let Err(error) = outcome {
                let since = earlier.get(&job).copied().unwrap_or_else(Instant::now);
                if !is_over && since.elapsed() < TIMEOUT {
                    failing_since.insert(job, since);
                    continue;
                }
                tracing::warn!(%job, %error, "the summary of a job could not be stored");
            }
            view.forget(&job, &summary);
        }
        if is_over {
            return;
        }
    }
}

async fn store(publication: &Publication, job: &JobId, summary: &Summary) -> anyhow::Result<()> {
    let stores = &publication.stores;
    let key = stores.layout.summary(job.as_str());
    let stored = stores.read::<SummaryRecord>(&key).await?;
    let record = SummaryRecord {
        attempt: publication.attempt,
        summary: summary.clone(),
    };
    if stored
        .as_ref()
        .is_none_or(|it| it.value.attempt <= record.attempt)
    {
        stores
            .write(&key, stored.map(|it| it.version), Some(&record))
            .await?;
    }
    Ok(())
}
