//! `no_foreign_context`: a submission or deletion reaches only the context for which its client's
//! permission was checked, not a later one of the same name.
//!
//! Assumes nothing. Rule C7.

use crate::oracle::support::facts::Facts;
use crate::oracle::support::kinds;
use crate::oracle::support::records::Change;
use crate::oracle::support::report::ensure;
use crate::oracle::{CheckResult, Oracle};
use crate::trace::observation::Observation;
use doyen_core::identity::ContextId;
use doyen_core::input::{Command, Input};
use doyen_core::records::call::CallState;
use doyen_core::time::Time;
use std::collections::BTreeMap;

const NAME: &str = "no_foreign_context";

/// The oracle `no_foreign_context`.
#[derive(Debug, Default)]
pub(crate) struct NoForeignContext {
    /// The checked context, by the id of the job or deletion.
    checked: BTreeMap<String, ContextId>,
}

impl Oracle for NoForeignContext {
    fn name(&self) -> &'static str {
        NAME
    }

    fn listens(&self) -> u32 {
        kinds::COMMAND | kinds::STORE
    }

    fn seen(&mut self, at: Time, observation: &Observation<'_>, facts: &Facts) -> CheckResult {
        match observation {
            Observation::Input {
                input: Input::Command(Command::Pinned { context, command }),
                ..
            } => {
                let id = match command.unpinned() {
                    Command::Call { call, .. } => call.id.to_string(),
                    Command::Submit { job, .. } => job.id.to_string(),
                    _ => return Ok(()),
                };
                self.checked.insert(id, context.clone());
            }
            Observation::Store(_) => {
                for (what, id, reached) in facts.changes.iter().filter_map(reached) {
                    let checked = self.checked.get(id).unwrap_or(reached);
                    ensure!(
                        NAME,
                        at,
                        checked == reached,
                        "reached",
                        "{what} {id} was permitted for context {checked}, but reached {reached}"
                    );
                }
            }
            _ => {}
        }
        Ok(())
    }
}

/// The job or deletion that this change ties to a context.
fn reached(change: &Change) -> Option<(&'static str, &str, &ContextId)> {
    match change {
        Change::Job(id, step) => Some(("job", id.as_str(), &step.now()?.context)),
        Change::Call(id, step) => match &step.now()?.progress {
            CallState::Accepted { context, .. } => Some(("deletion", id.as_str(), context)),
            CallState::Open | CallState::Settled { .. } => None,
        },
        _ => None,
    }
}
