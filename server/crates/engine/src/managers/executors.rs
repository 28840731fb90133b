//! Ends the executors of a context's earlier attempts (rule E14), as [`Clearance`] decides.
//!
//! Before a restart, the process that starts Spark does this: in cluster mode the launching server,
//! since the old executors may hold the cores that the new driver needs, and in client mode the new
//! driver.
//!
//! The wait for the confirmation lasts at most 30 s, and at most a third of `context-init-timeout`
//! (client mode) or `forked-jvm-init-timeout` (cluster mode). Without a confirmation the attempt
//! starts with a warning. The old tasks then run until they finish, until their executor gives up
//! its driver (`spark.executor.heartbeat.maxFailures`, ten minutes or more), or:
//!
//! | reason | until |
//! | --- | --- |
//! | the manager is unavailable or refuses the kill | a kill succeeds: after a lost driver, servers repeat it every 5 s, if the manager lists the tag |
//! | the manager has lost an executor's host, or has forgotten the application | that host is back, if it still runs |
//! | a worker's web UI does not answer | the kill takes effect, on a healthy worker within 10 s |
//! | `spark.master-provider` chose another master | Spark ends them |
//!
//! On YARN only the application master's exit is confirmed, and other nodes get 3 s more. On
//! Kubernetes the pods with the label `doyen-executor-of` are deleted, with a grace period of 2 s.
//! On a standalone master, the application of a `SparkContext` that a factory made is not found if
//! its driver died before it was ready. It holds cores, but has run no job.

use super::manager::{Manager, Tag, Target};
use anyhow::{anyhow, bail};
use doyen_core::jobs::application::executors::{Clearance, Earlier, Step};
use doyen_core::time::Time;
use futures_util::{StreamExt, stream};
use std::fmt::Display;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout_at};

const POLL_EVERY: Duration = Duration::from_millis(300);
/// How long a request that is in flight at the timeout may still take.
const LAST_ANSWER_WITHIN: Duration = Duration::from_secs(1);
const KILLS_AT_ONCE: usize = 16;

/// What a driver needs to tag its application and to succeed earlier attempts.
#[derive(Clone, Copy, Debug)]
pub struct Succession {
    pub tag: Tag,
    /// `context-init-timeout`.
    pub start_timeout: Duration,
}

/// Returns a warning if executors may still run. It sends no request for a local master.
pub(crate) async fn end_executors(
    target: &Target,
    earlier: &Earlier,
    start_timeout: Duration,
) -> Option<String> {
    if !super::has_manager(&target.master) {
        return None;
    }
    let ended = match super::of(target) {
        Ok(manager) => kill_and_confirm(&*manager, earlier, Clearance::limit(start_timeout)).await,
        Err(why) => Err(why),
    };
    ended.err().map(unconfirmed)
}

/// The warning for a context whose earlier executors were not seen to end.
pub(crate) fn unconfirmed(why: impl Display) -> String {
    format!("executors of an earlier attempt may still run: {why:#}")
}

async fn kill_and_confirm(
    manager: &dyn Manager,
    earlier: &Earlier,
    limit: Duration,
) -> anyhow::Result<()> {
    let began = Instant::now();
    let cluster = manager.name();
    let last_answer = began + limit + LAST_ANSWER_WITHIN;
    let deadline = Time::default().after(limit);
    let mut clearance = Clearance::new(earlier.clone(), deadline, manager.kill_settles_in());
    let mut listed = Err(anyhow!("{cluster} did not answer"));
    let mut refusal = None;
    loop {
        // Only the timeout interrupts a request, and then the last list is the best explanation.
        if let Ok(answer) = timeout_at(last_answer, manager.executors(earlier)).await {
            listed = answer;
        }
        let now = Time::default().after(began.elapsed());
        let shown = listed.as_deref().map_err(|error| format!("{error:#}"));
        let due = match clearance.next(now, shown.as_deref().map_err(String::as_str)) {
            Step::Start => return Ok(()),
            Step::StartUnconfirmed(why) => match refusal {
                Some(refusal) => bail!("{why}; {refusal:#}"),
                None => bail!(why),
            },
            Step::Kill(due) => due,
            _ => Vec::new(),
        };
        let mut kills = stream::iter(due)
            .map(|executors| async move { (manager.kill_executors(&executors).await, executors) })
            .buffer_unordered(KILLS_AT_ONCE);
        while let Ok(Some((outcome, executors))) = timeout_at(last_answer, kills.next()).await {
            let application = executors.id;
            match outcome {
                Ok(()) => tracing::info!(
                    application,
                    cluster,
                    "killed an earlier attempt's executors"
                ),
                Err(why) => refusal = Some(why),
            }
        }
        sleep(POLL_EVERY).await;
    }
}
