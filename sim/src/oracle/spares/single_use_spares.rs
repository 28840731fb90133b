//! `single_use_spares`: a spare serves one owner, once.
//!
//! - Only a spare is handed out, and only to a creation of its fit, whose name, user and settings it gets.
//! - Nothing runs in a context before it is handed out and its driver has confirmed that.
//!
//! Assumes nothing. Rules P2, P3.

use crate::oracle::support::facts::Facts;
use crate::oracle::support::kinds;
use crate::oracle::support::records::Change;
use crate::oracle::support::report::ensure;
use crate::oracle::{CheckResult, Oracle};
use crate::trace::observation::Observation;
use doyen_core::records::call::{CallOperation, CallRecord, CallState};
use doyen_core::records::context::{ContextRecord, ContextState};
use doyen_core::records::spare::fit_of;
use doyen_core::time::Time;

const NAME: &str = "single_use_spares";

/// The oracle `single_use_spares`.
#[derive(Debug, Default)]
pub(crate) struct SingleUseSpares;

impl Oracle for SingleUseSpares {
    fn name(&self) -> &'static str {
        NAME
    }

    fn listens(&self) -> u32 {
        kinds::STORE
    }

    fn seen(&mut self, at: Time, _: &Observation<'_>, facts: &Facts) -> CheckResult {
        for change in &facts.changes {
            let Change::Context(id, step) = change else {
                continue;
            };
            let (Some(old), Some(new)) = (step.was(), step.now()) else {
                continue;
            };
            if old.hand_out() != new.hand_out() || old.is_spare() != new.is_spare() {
                check_hand_out(at, old, new, facts)?;
            }
            // Jobs are written only for a running context (J1).
            let status = facts.records.driver_status(id);
            let is_unclaimed = new.is_spare() || status.is_some_and(|s| s.value.is_unclaimed());
            ensure!(
                NAME,
                at,
                new.state != ContextState::Running || !is_unclaimed,
                "unclaimed",
                "context {id} takes jobs, though it is a spare or its driver takes it for one"
            );
        }
        Ok(())
    }
}

fn check_hand_out(
    at: Time,
    old: &ContextRecord,
    new: &ContextRecord,
    facts: &Facts,
) -> CheckResult {
    let id = &new.id;
    ensure!(
        NAME,
        at,
        old.is_spare() && !new.is_spare(),
        "twice",
        "context {id} belonged to the creation of {}, and was handed out as {}",
        old.name,
        new.name
    );
    ensure!(
        NAME,
        at,
        old.spare().map(|spare| spare.fit) == fit_of(&new.settings),
        "fit",
        "spare {id} was handed out as {}, whose settings do not fit it",
        new.name
    );
    let call = facts.records.calls.get(&new.creation());
    ensure!(
        NAME,
        at,
        call.is_some_and(|call| is_served(&call.value, new)),
        "creation",
        "spare {id} became {}, but no accepted creation asks for that context",
        new.name
    );
    Ok(())
}

fn is_served(call: &CallRecord, by: &ContextRecord) -> bool {
    let wanted = CallOperation::CreateContext {
        name: by.name.clone(),
        settings: by.settings.clone(),
        adhoc: by.adhoc,
    };
    let names_it =
        matches!(&call.progress, CallState::Accepted { context, .. } if *context == by.id);
    names_it && call.operation == wanted && call.user == by.user
}
