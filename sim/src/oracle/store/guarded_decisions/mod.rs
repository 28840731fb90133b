//! `guarded_decisions`: a transaction guards every record that its decision was based on, by
//! version or by absence.
//!
//! | decision | based on |
//! | --- | --- |
//! | removing a member | `singleton` (R5) |
//! | a new bootstrap | `pulse` and `singleton` (F4, F5) |
//! | "no such context" | the absence of its name, or of the pinned context (W3, C7) |
//! | "the context exists" | the name and its context (W3) |
//! | ending an attempt | the driver status (E8) |
//! | a driver takes its context | the intent that launched it (E2) |
//!
//! Assumes nothing.

use crate::oracle::support::facts::Facts;
use crate::oracle::support::kinds;
use crate::oracle::support::records::{Change, Kind};
use crate::oracle::support::report::{ensure, violation};
use crate::oracle::support::shape::{Broken, Shape};
use crate::oracle::{CheckResult, Oracle};
use crate::trace::describe;
use crate::trace::observation::{Observation, Written};
use doyen_core::identity::Role;
use doyen_core::records::call::{CallOutcome, CallRecord, CallState};
use doyen_core::records::context::{ContextRecord, OwnerRecord};
use doyen_core::time::Time;

const NAME: &str = "guarded_decisions";

/// The oracle `guarded_decisions`.
#[derive(Debug, Default)]
pub(crate) struct GuardedDecisions;

impl Oracle for GuardedDecisions {
    fn name(&self) -> &'static str {
        NAME
    }

    fn listens(&self) -> u32 {
        kinds::STORE
    }

    fn seen(&mut self, at: Time, observation: &Observation<'_>, facts: &Facts) -> CheckResult {
        let Observation::Store(written) = observation else {
            return Ok(());
        };
        let Some(process) = facts.process(written.by.incarnation) else {
            return Ok(());
        };
        let shape = Shape::new(written.transaction, facts);
        let found = match process.role {
            Role::Driver => return taken(at, written, &shape, facts),
            Role::Server => roster(written, &shape, facts).or_else(|| records(&shape)),
        };
        found.map_or(Ok(()), |(rule, what)| {
            let text = format!(
                "{} {what}; it {}",
                process.name,
                describe::transaction(written)
            );
            Err(violation(NAME, at, rule, text))
        })
    }
}

/// E2: a driver takes its context for the intent that launched it.
fn taken(at: Time, written: &Written<'_>, shape: &Shape<'_>, facts: &Facts) -> CheckResult {
    let Some(launched) = facts.launched.get(&written.by.incarnation) else {
        return Ok(());
    };
    let owner: Option<OwnerRecord> = shape.content(Kind::Owner);
    if let Some(owner) = owner.filter(|record| record.owner.is_some()) {
        ensure!(
            NAME,
            at,
            owner.intent == launched.intent,
            "another's intent",
            "{} was launched under intent {} but took its context under intent {} (rule E2)",
            written.by,
            launched.intent.0,
            owner.intent.0
        );
    }
    Ok(())
}

/// Checks a roster change, which is recognised only once it is committed.
fn roster(written: &Written<'_>, shape: &Shape<'_>, facts: &Facts) -> Broken {
    let step = facts.changes.iter().find_map(|change| match change {
        Change::Cluster(step) => Some(step),
        _ => None,
    })?;
    let before = &step.was()?.roster;
    let after = &step.now()?.roster;
    let removes_member = before.listed.iter().any(|member| !after.lists(member));
    if removes_member && !shape.guards(Kind::Singleton) {
        return Some((
            "leaves out",
            "removed a member without guarding `singleton` (rule R5)",
        ));
    }
    if !before.lists(written.by) && !shape.guards(Kind::Pulse) {
        return Some((
            "founding anew",
            "bootstrapped the cluster again without guarding `pulse` (rule F4)",
        ));
    }
    None
}

/// Checks decisions on contexts and attempts, committed or not.
fn records(shape: &Shape<'_>) -> Broken {
    let settled: Option<CallRecord> = shape.content(Kind::Settled);
    let is_pinned = settled.as_ref().is_some_and(|call| call.pin().is_some());
    if let Some(CallState::Settled { outcome }) = settled.map(|call| call.progress) {
        let is_absent =
            shape.checks_absent(Kind::Name) || (is_pinned && shape.checks_absent(Kind::Context));
        if outcome == CallOutcome::ContextNotFound && !is_absent {
            return Some((
                "absence",
                "found no context without guarding the absence of its name (rule W3)",
            ));
        }
        let exists = shape.guards(Kind::Name) && shape.guards(Kind::Context);
        if outcome == CallOutcome::ContextExists && !exists {
            return Some((
                "presence",
                "found a context without guarding it and its name (rule W3)",
            ));
        }
    }
    let owner: Option<OwnerRecord> = shape.content(Kind::Owner);
    let context: Option<ContextRecord> = shape.content(Kind::Context);
    let ends = owner.is_some_and(|record| record.owner.is_none())
        && context.is_some_and(|context| context.ending.is_some() || context.intent.is_none());
    (ends && !shape.guards(Kind::Life)).then_some((
        "life",
        "ended an attempt without guarding its driver status (rule E8)",
    ))
}

#[cfg(test)]
mod tests;
