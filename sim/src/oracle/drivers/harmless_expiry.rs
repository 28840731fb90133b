//! `harmless_expiry`: a context that ends by its idle timeout or maximum age ends no acknowledged job.
//!
//! Such a context is still `RUNNING` when it ends, since nobody asked it to stop. A statement of Livy
//! is acknowledged without the driver, and ends with its session (L4). Assumes nothing. Rule E11.

use crate::oracle::support::facts::Facts;
use crate::oracle::support::kinds;
use crate::oracle::support::records::Change;
use crate::oracle::support::report::ensure;
use crate::oracle::{CheckResult, Oracle};
use crate::trace::observation::Observation;
use doyen_core::identity::JobId;
use doyen_core::records::context::{ContextRecord, ContextState};
use doyen_core::records::job::JobRecord;
use doyen_core::time::Time;
use std::collections::BTreeSet;

const NAME: &str = "harmless_expiry";

/// The oracle `harmless_expiry`.
#[derive(Debug, Default)]
pub(crate) struct HarmlessExpiry {
    /// Only a session writes jobs that are both synchronous and queued from the start.
    statements: BTreeSet<JobId>,
}

impl Oracle for HarmlessExpiry {
    fn name(&self) -> &'static str {
        NAME
    }

    fn listens(&self) -> u32 {
        kinds::STORE
    }

    fn seen(&mut self, at: Time, _: &Observation<'_>, facts: &Facts) -> CheckResult {
        for change in &facts.changes {
            let Change::Job(id, step) = change else {
                continue;
            };
            if step.was().is_none() && step.now().is_some_and(|job| job.sync && job.queued) {
                self.statements.insert(id.clone());
            }
            let was_acknowledged =
                step.was().is_some_and(JobRecord::is_listed) && !self.statements.contains(id);
            let Some(done) = facts.records.done.get(id).filter(|_| was_acknowledged) else {
                continue;
            };
            let job = &done.value;
            let error = job.error.as_ref().map_or("", |error| &error.message);
            let context = facts.records.contexts.get(&job.context);
            ensure!(
                NAME,
                at,
                !error.ends_with("for this job was terminated")
                    || !context.is_some_and(|context| can_only_have_expired(&context.value)),
                "job ended",
                "context {} reached a time limit and ended the acknowledged job {id}",
                job.context
            );
        }
        Ok(())
    }
}

fn can_only_have_expired(context: &ContextRecord) -> bool {
    context.state != ContextState::Stopping
        && !context.adhoc
        && !context.settings.contains("stop-context-on-job-error")
}
