//! `fair_goodput`: a user who asks for little is served, whatever others send.
//!
//! | check | assumes |
//! | --- | --- |
//! | every request of a modest user is served | no fault has begun; no flood fills their context |
//! | none of their writes is refused before the shortest `operation-timeout` of a server | the only faults are outages of the whole store, and crashes |
//!
//! Rules A3 to A5.

use crate::oracle::support::facts::Facts;
use crate::oracle::support::load::{LoadHistory, has_had_fault, has_slots};
use crate::oracle::support::report::ensure;
use crate::oracle::{CheckResult, Oracle};
use crate::schedule::load::{Load, LoadRequest};
use crate::schedule::model::FaultKind;
use crate::trace::observation::{LoadOutcome, Observation, TaskObservation};
use doyen_core::config::Times;
use doyen_core::time::Time;
use std::time::Duration;

const NAME: &str = "fair_goodput";
/// Clients that hang up sooner are promised nothing.
pub(super) const TIMEOUT_MIN: Duration = Duration::from_secs(5);

/// The oracle `fair_goodput`.
#[derive(Debug, Default)]
pub(crate) struct FairGoodput;

impl Oracle for FairGoodput {
    fn name(&self) -> &'static str {
        NAME
    }

    fn listens(&self) -> u32 {
        0
    }

    fn seen(&mut self, _: Time, _: &Observation<'_>, _: &Facts) -> CheckResult {
        Ok(())
    }

    fn task_seen(
        &mut self,
        at: Time,
        observation: &TaskObservation<'_>,
        facts: &Facts,
    ) -> CheckResult {
        let TaskObservation::LoadAnswered {
            load,
            sent,
            outcome,
        } = *observation
        else {
            return Ok(());
        };
        let load = &facts.load.loads[load];
        if outcome == LoadOutcome::Served
            || !is_modest(load, &facts.load)
            || !has_slots(load, facts)
        {
            return Ok(());
        }
        let waited = at.since(sent);
        ensure!(
            NAME,
            at,
            has_had_fault(facts),
            "starved",
            "{} sends {} requests a second, and one was not served after {waited:.3?}",
            load.user,
            load.rate
        );
        let is_refused_early = outcome == LoadOutcome::Refused
            && load.ask != LoadRequest::ReadContext
            && waited < facts.truth.shortest(Times::operation_timeout);
        ensure!(
            NAME,
            at,
            !(is_refused_early && facts.faults.iter().all(is_waited_for)),
            "outage",
            "a write of {} was refused after {waited:.3?}, instead of waiting for a fault to end",
            load.user
        );
        Ok(())
    }
}

/// Whether its user asks for at most half of an equal share.
fn is_modest(load: &Load, history: &LoadHistory) -> bool {
    let loads = &history.loads;
    let own = loads.iter().filter(|other| other.user == load.user);
    let rate: u64 = own.map(|load| u64::from(load.rate)).sum();
    let shares_slots = |other: &Load| {
        let both_submit = [load.ask, other.ask] == [LoadRequest::Submit; 2];
        both_submit && other.user != load.user && other.context == load.context
    };
    2 * rate * loads.len() as u64 <= history.carried_rate()
        && history.patience(load) >= TIMEOUT_MIN
        && !loads.iter().any(shares_slots)
}

const fn is_waited_for(fault: &FaultKind) -> bool {
    match fault {
        FaultKind::StoreAway { targets, .. } => targets.is_empty(),
        FaultKind::Crash { .. } => true,
        _ => false,
    }
}
