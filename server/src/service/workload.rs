//! The live contexts and jobs of the whole cluster, counted in the store when a scrape asks.

use crate::api::reader::records;
use crate::api::reply::Failure;
use crate::api::{App, job_list};
use doyen_core::records::context::ContextRecord;
use doyen_core::records::context::ContextState::{Restarting, Running, Started, Stopping};
use doyen_core::records::job::JobState;
use doyen_core::records::transaction::Query;
use std::time::{Duration, Instant};
use tokio::sync::Mutex;
use tokio::time::timeout;

/// Well below Prometheus' default scrape timeout of 10 s: the other metrics matter most while the
/// store is unavailable.
const READ_TIMEOUT: Duration = Duration::from_secs(3);
/// A scrape needs no login by default, so this limits the load that scrapes put on the store.
const REUSED_FOR: Duration = Duration::from_secs(2);

#[derive(Clone, Default)]
pub(super) struct Workload {
    /// The number of contexts in each state that is not terminal.
    pub(super) contexts: [(&'static str, usize); 4],
    pub(super) restarts: u64,
    pub(super) consecutive_restarts_max: u32,
    pub(super) running_jobs: usize,
    pub(super) queued_jobs: usize,
    pub(super) longest_wait: Duration,
}

/// The last count and its time.
#[derive(Default)]
pub(super) struct WorkloadCache(Mutex<Option<(Instant, Option<Workload>)>>);

impl WorkloadCache {
    /// `None` if the store cannot be read. Concurrent scrapes share one count.
    pub(super) async fn get(&self, app: &App) -> Option<Workload> {
        let mut last = self.0.lock().await;
        if let Some((at, workload)) = &*last
            && at.elapsed() < REUSED_FOR
        {
            return workload.clone();
        }
        let workload = timeout(READ_TIMEOUT, count(app)).await;
        let workload = workload.ok().and_then(Result::ok);
        *last = Some((Instant::now(), workload.clone()));
        workload
    }
}

async fn count(app: &App) -> Result<Workload, Failure> {
    let folder = app.layout()?.contexts();
    let query = Query::default().with_folder(folder.clone());
    let snapshot = app.read(query).await?;
    let jobs = job_list::live(app).await?;
    let contexts: Vec<ContextRecord> = records(&snapshot, &folder, "a context");
    let mut workload = Workload {
        contexts: [Started, Running, Stopping, Restarting].map(|state| {
            let of_state = contexts.iter().filter(|context| context.state == state);
            (state.name(), of_state.count())
        }),
        ..Workload::default()
    };
    for restarts in contexts.iter().map(ContextRecord::restarts) {
        workload.restarts += u64::from(restarts.total);
    }
    let unstable = contexts.iter().filter_map(|context| {
        let (policy, restarts) = (context.restart_policy()?, context.restarts());
        // The record's count is reset only by the next failure.
        let ready_ms = restarts
            .ready
            .map(|at| snapshot.stamp.0.saturating_sub(at.0));
        let is_stable = ready_ms.is_some_and(|ms| ms >= policy.reset_after_ms);
        (!is_stable).then_some(restarts.consecutive)
    });
    workload.consecutive_restarts_max = unstable.max().unwrap_or(0);
    for job in jobs {
        if job.state == JobState::Running {
            workload.running_jobs += 1;
        } else if job.state == JobState::Submitted && job.queued {
            workload.queued_jobs += 1;
            let wait = Duration::from_millis(snapshot.stamp.0.saturating_sub(job.started.0));
            workload.longest_wait = workload.longest_wait.max(wait);
        }
    }
    Ok(workload)
}
