//! `harmless_load`: load alone moves no singleton, and ends or restarts no context.
//!
//! Assumes that no fault has begun. A job that is told to fail may end or restart its context.
//! Rule A6.

use crate::env::job_processes::{TOLD_TO_BE_INVALID, TOLD_TO_FAIL};
use crate::oracle::support::facts::Facts;
use crate::oracle::support::kinds;
use crate::oracle::support::load::has_had_fault;
use crate::oracle::support::records::Change;
use crate::oracle::support::report::violation;
use crate::oracle::{CheckResult, Oracle};
use crate::trace::observation::Observation;
use doyen_core::records::context::{ContextRecord, ContextState};
use doyen_core::time::Time;

const NAME: &str = "harmless_load";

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

/// A spare's refusal and a job that is told to fail come from the schedule, not from load.
fn has_failed(context: &ContextRecord) -> bool {
    let cause = match (&context.error, context.state) {
        (Some(error), _) if error.is_refusal_of_spare() => return false,
        (Some(error), ContextState::Error) => error.message.clone(),
        (None, ContextState::Error) => return true,
        (_, ContextState::Restarting) => context.restarts().cause,
        _ => return false,
    };
    !cause.contains(TOLD_TO_FAIL) && !cause.contains(TOLD_TO_BE_INVALID)
}
