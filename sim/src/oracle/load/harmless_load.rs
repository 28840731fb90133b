//! `harmless_load`: load alone moves no singleton, and ends or restarts no context.
//!
//! Assumes that no fault has begun. Rule A6.

use crate::oracle::support::facts::Facts;
use crate::oracle::support::kinds;
use crate::oracle::support::load::has_had_fault;
use crate::oracle::support::records::Change;
use crate::oracle::support::report::violation;
use crate::oracle::{CheckResult, Oracle};
use crate::trace::observation::Observation;
use doyen_core::records::context::{ContextRecord, ContextState};
use doyen_core::records::job::JobError;
use doyen_core::time::Time;

const NAME: &str = "harmless_load";
const FAILED: [ContextState; 2] = [ContextState::Restarting, ContextState::Error];

/// The oracle `harmless_load`.
#[derive(Debug, Default)]
pub(crate) struct HarmlessLoad;

impl Oracle for HarmlessLoad {
    fn name(&self) -> &'static str {
        NAME
    }

    fn listens(&self) -> u32 {
        kinds::STORE
    }

    fn seen(&mut self, at: Time, _: &Observation<'_>, facts: &Facts) -> CheckResult {
        if facts.load.loads.is_empty() || has_had_fault(facts) {
            return Ok(());
        }
        for change in &facts.changes {
            match change {
                Change::Singleton(step) if step.was().is_some() => {
                    let what = "the singleton moved under load, without a fault".to_owned();
                    return Err(violation(NAME, at, "singleton", what));
                }
                Change::Context(id, step) | Change::Ended(id, step)
                    if step.now().is_some_and(has_failed) =>
                {
                    let what = format!("context {id} failed under load, without a fault");
                    return Err(violation(NAME, at, "context", what));
                }
                _ => {}
            }
        }
        Ok(())
    }
}

/// A spare refuses to start warm only where the schedule says so, which is a fault.
fn has_failed(context: &ContextRecord) -> bool {
    let error = context.error.as_ref();
    FAILED.contains(&context.state) && !error.is_some_and(JobError::is_refusal_of_spare)
}
