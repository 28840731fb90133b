//! The holder accepts nothing beyond `contexts-max` and `calls-max`.
//!
//! The holder enforces these from what it has read, so simultaneous requests at several servers may
//! exceed them. Only records count that are old enough for the holder to have read them, even with
//! lost notifications.
//!
//! Assumes that the holder ran and reached the store meanwhile, and equal settings. Rule C1.

use crate::oracle::support::facts::{Facts, Process};
use crate::oracle::support::records::{Change, StoredRecord};
use doyen_core::records::call::CallState;
use doyen_core::time::Time;
use std::rc::Rc;
use std::time::Duration;

/// A broken rule and its description.
pub(super) type BrokenRule = (&'static str, String);

/// Checks a committed transaction against the limits.
pub(super) fn kept(at: Time, by: &Process, facts: &Facts) -> Result<(), BrokenRule> {
    let is_made = |change: &Change| match change {
        Change::Context(_, step) => step.before.is_none() && step.after.is_some(),
        _ => false,
    };
    let is_accepted = |change: &Change| match change {
        Change::Call(_, step) => {
            let call = step.now();
            call.is_some_and(|call| matches!(call.progress, CallState::Accepted { .. }))
        }
        _ => false,
    };
    let makes = facts.changes.iter().any(is_made);
    let accepts = facts.changes.iter().any(is_accepted);
    let span = known_after(facts);
    if !(makes || accepts) || facts.mixed || !facts.sound(by.node, span) {
        return Ok(());
    }
    let records = &facts.records;
    let limits = &facts.limits;
    let others = known(records.contexts.values(), at, span);
    if makes && others >= limits.contexts_max {
        let max = limits.contexts_max;
        let text = format!("a context was created beside {others} others; the limit is {max}");
        return Err(("contexts", text));
    }
    let open = known(records.calls.values(), at, span);
    // A new holder decides all waiting operations at once, so the others may be settled later.
    let tenure = records.singleton.as_ref();
    let is_new = tenure.is_none_or(|tenure| at.since(tenure.at) <= span);
    if accepts && !is_new && open > limits.calls_max {
        let max = limits.calls_max;
        let text = format!("an operation was accepted while {open} are open; the limit is {max}");
        return Err(("calls", text));
    }
    Ok(())
}

/// How many of these records are older than `span`.
fn known<'a, T: 'a>(
    records: impl Iterator<Item = &'a Rc<StoredRecord<T>>>,
    at: Time,
    span: Duration,
) -> usize {
    records
        .filter(|stored| at.since(stored.since) > span)
        .count()
}

/// The holder lists the newest records with every store heartbeat, and follows an accepted
/// operation to its context. One read may fail, and a timed-out commit may arrive late.
fn known_after(facts: &Facts) -> Duration {
    let times = &facts.times;
    let twice = times
        .store_heartbeat_interval()
        .saturating_add(times.store_timeout());
    twice.saturating_mul(2)
}
