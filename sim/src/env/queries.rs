//! Jobs that are SQL queries, and the rows that they put into the binary store.

use super::Env;
use super::executor::Executor;
use super::hosts::AttemptId;
use crate::trace::observation::Sink;
use doyen_core::identity::JobId;
use doyen_core::input::NewJob;
use doyen_core::records::job::Payload;
use doyen_core::records::job_kind::JobKind;
use doyen_core::records::rows::RowObjects;
use serde_json::json;

/// What a query does.
#[derive(Debug)]
pub(super) struct QueryPlan {
    /// It lasts and ends like a job of this class.
    pub(super) main_class: String,
    pieces: u32,
}

impl<X: Executor, S: Sink> Env<X, S> {
    /// Turns a new job into a query.
    pub(super) fn plan_query(&mut self, job: &mut NewJob, pieces: u32) {
        let main_class = std::mem::replace(&mut job.main_class, JobKind::Query.encode());
        self.queries
            .insert(job.id.clone(), QueryPlan { main_class, pieces });
    }

    /// A query stores its pieces while it runs, long before a record names them.
    pub(super) fn store_pieces(&mut self, id: AttemptId, job: &JobId) {
        let Some(rows) = self.rows_of(id, job) else {
            return;
        };
        for number in 0..rows.pieces {
            self.put_object(&rows.piece(job, number), job.as_str());
        }
    }

    /// Stores the index of a query's rows, and returns its result. `None` for another job.
    pub(super) fn finish_query(&mut self, id: AttemptId, job: &JobId) -> Option<Payload> {
        let rows = self.rows_of(id, job)?;
        self.put_object(&rows.index(job), job.as_str());
        Some(Payload::Inline(
            json!({"storage": {"objects": rows}}).to_string(),
        ))
    }

    fn rows_of(&self, id: AttemptId, job: &JobId) -> Option<RowObjects> {
        let plan = self.queries.get(job)?;
        Some(RowObjects::new(self.hosts[id].driver.0, plan.pieces))
    }
}
