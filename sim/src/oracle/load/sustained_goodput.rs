//! `sustained_goodput`: however much is offered, the site serves what its store can carry.
//!
//! Assumes that no fault has begun, and that the loads begin after the cluster has formed. Rules A1, A2.
//!
//! It allows twelve store operations for a request, the workload's included. With quotas it expects
//! half of that goodput while a flood sets in. Before a distant store, jobs whose clients hang up take
//! their share of a context's slots, and another user's at most an equal one.

use crate::oracle::support::facts::Facts;
use crate::oracle::support::kinds;
use crate::oracle::support::load::has_had_fault;
use crate::oracle::support::report::violation;
use crate::oracle::{CheckResult, Oracle};
use crate::trace::observation::Observation;
use doyen_core::time::Time;

const NAME: &str = "sustained_goodput";

/// The oracle `sustained_goodput`.
#[derive(Debug, Default)]
pub(crate) struct SustainedGoodput;

impl Oracle for SustainedGoodput {
    fn name(&self) -> &'static str {
        NAME
    }

    fn listens(&self) -> u32 {
        kinds::VIEWS
    }

    fn seen(&mut self, at: Time, _: &Observation<'_>, facts: &Facts) -> CheckResult {
        match facts
            .load
            .shortfall(facts.limits.jobs_per_context, Time::ZERO, at)
        {
            Some(what) if !has_had_fault(facts) => Err(violation(NAME, at, "collapse", what)),
            _ => Ok(()),
        }
    }
}
