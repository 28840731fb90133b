//! Runs queries in a spare, so that its owner's first one finds Spark's classes loaded and compiled.
//!
//! They run as a user's query does, but are not stored as jobs, and create nothing in the session.

use super::host::Host;
use super::{current_user, failed, query};
use crate::base::EngineBase;
use crate::job::{JobControl, JobEnd, JobFiles};
use doyen_core::identity::JobId;
use doyen_core::records::job::{JobError, JobRecord, Payload};
use doyen_core::records::job_kind::JobKind;
use serde_json::json;
use tokio::sync::watch;

/// Shuffles with aggregates, both kinds of join, sorts and a window. Each has few rows, so that none is stored.
const QUERIES: [&str; 5] = [
    "SELECT id % 7 AS k, count(*), sum(id), avg(id) FROM range(50000) GROUP BY 1 ORDER BY 1",
    "SELECT b.name, max(a.id), count(DISTINCT a.id) FROM range(5000) a \
     JOIN (SELECT id, concat('n', id) AS name FROM range(4)) b ON a.id % 4 = b.id GROUP BY 1",
    "SELECT /*+ MERGE(a) */ a.id, CAST(b.id AS STRING) FROM range(0, 5000, 2) a \
     LEFT JOIN range(0, 5000, 3) b ON a.id = b.id WHERE a.id > 9 ORDER BY 1 DESC LIMIT 3",
    "SELECT id, rank() OVER (PARTITION BY id % 2 ORDER BY id), date_add(current_date(), 1), \
     CASE WHEN id > 1 THEN 1.5 ELSE 0 END FROM range(4)",
    "SELECT CAST(id % 3 AS STRING) AS k, min(id * 0.5D), count(id) FROM range(50000) GROUP BY 1 ORDER BY 2",
];

/// # Errors
/// A query has failed: this Spark would fail its owner too.
pub(super) async fn run(host: &Host, base: &EngineBase) -> Result<(), JobError> {
    // The driver stops a spare by dropping this future.
    let kill = watch::Sender::new(false);
    let gone = watch::Sender::new(None);
    for (number, sql) in QUERIES.iter().enumerate() {
        let id = JobId::new(format!("warm-up-{number}"));
        current_user::announce(host, base, &id, None);
        let context = &base.context;
        let job = JobRecord {
            config: Payload::Inline(json!({"doyen": {"sql": sql}}).to_string()),
            ..JobRecord::new(
                id,
                context.id.clone(),
                "",
                JobKind::Query.encode(),
                context.started,
            )
        };
        let files = JobFiles::make(&base.folder, &job, &*base.setup.binaries).await;
        let files = files.map_err(|e| failed(format!("the warm-up cannot be prepared: {e}")))?;
        let control = JobControl {
            kill: kill.subscribe(),
            gone: gone.subscribe(),
            grace: None,
        };
        let end = query::run(host, base, &job, &files, control, async || {}).await;
        files.remove();
        let _ = std::fs::remove_file(&files.log);
        let error = match end {
            JobEnd::Returned => continue,
            JobEnd::Failed(error) | JobEnd::Exited(_, error) => error,
            JobEnd::Refused(refusal) => job.refused(&refusal),
            JobEnd::Killed(rung) => failed(format!("it was {rung}")),
        };
        let message = format!(
            "the query that warms the spare up failed: {}",
            error.message
        );
        return Err(JobError { message, ..error });
    }
    Ok(())
}
