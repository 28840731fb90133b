//! The coverage points of restart policies and forced deletions.

use super::CoveragePoint;
use crate::oracle::support::facts::Facts;
use crate::oracle::support::records::Change;
use doyen_core::records::call::{CallOutcome, CallState};
use doyen_core::records::context::ContextState;
use doyen_core::records::job::JobState;

/// The point that a change of a record reaches, if any.
pub(super) fn restart_point(change: &Change, facts: &Facts) -> Option<CoveragePoint> {
    let (point, is_reached) = match change {
        Change::Context(_, step) => {
            let old = step.was()?;
            let new = step.now()?;
            if old.ending.is_none() && new.ending == Some(ContextState::Error) {
                let has_run = matches!(old.state, ContextState::Running | ContextState::Restarting);
                let is_spent = has_run && new.restart_policy().is_some();
                (CoveragePoint::RestartsSpent, is_spent)
            } else {
                let runs =
                    (old.state, new.state) == (ContextState::Restarting, ContextState::Running);
                (CoveragePoint::ContextRestarted, runs)
            }
        }
        Change::Owner(id, step) => {
            let is_lost = step.was()?.given_up != step.now()?.given_up;
            let lease = facts.records.driver_status(id)?.value.lease();
            let is_stopping = facts.records.contexts.get(id)?.value.state == ContextState::Stopping;
            (
                CoveragePoint::LeaseExpired,
                is_lost && lease.is_some() && !is_stopping,
            )
        }
        Change::Done(_, step) => {
            let job = step.now()?;
            let ran_again = job.state == JobState::Finished && job.attempt() > Some(1);
            (CoveragePoint::JobRestarted, ran_again)
        }
        Change::Settled(_, step) => {
            let call = step.now()?;
            let stopped = matches!(
                call.progress,
                CallState::Settled {
                    outcome: CallOutcome::ContextStopped { .. }
                }
            );
            (CoveragePoint::DeletionForced, stopped && call.is_forced())
        }
        _ => return None,
    };
    is_reached.then_some(point)
}
