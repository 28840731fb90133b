//! `goodput_recovery`: after any fault, goodput returns while the load goes on.
//!
//! It has three seconds after a fault of the store. After other faults, membership must converge
//! first. Assumes that a server is running: one that left or crashed may stay down until the faults
//! end. It expects the goodput of `sustained_goodput`. Rules A5 to A7.

use crate::oracle::support::facts::Facts;
use crate::oracle::support::kinds;
use crate::oracle::support::load::has_had_fault;
use crate::oracle::support::report::violation;
use crate::oracle::support::{envelope, liveness};
use crate::oracle::{CheckResult, Oracle};
use crate::trace::observation::Observation;
use doyen_core::time::Time;
use std::time::Duration;

const NAME: &str = "goodput_recovery";
const RECOVERY_MAX: Duration = Duration::from_secs(3);

/// The oracle `goodput_recovery`.
#[derive(Debug, Default)]
pub(crate) struct GoodputRecovery;

impl Oracle for GoodputRecovery {
    fn name(&self) -> &'static str {
        NAME
    }

    fn listens(&self) -> u32 {
        kinds::VIEWS
    }

    fn seen(&mut self, at: Time, _: &Observation<'_>, facts: &Facts) -> CheckResult {
        if facts.load.loads.is_empty() || !has_had_fault(facts) || facts.servers().next().is_none()
        {
            return Ok(());
        }
        let Some(healed) = facts.envelope.healed_since() else {
            return Ok(());
        };
        let mut faults = facts.faults.iter().map(envelope::classes);
        let limit = match faults.all(|classes| classes == envelope::STORE) {
            true => RECOVERY_MAX,
            false => RECOVERY_MAX + liveness::membership_limit(facts),
        };
        let slots = facts.limits.jobs_per_context;
        let Some(what) = facts.load.shortfall(slots, healed.after(limit), at) else {
            return Ok(());
        };
        let what = format!("{:.1?} after the last fault, {what}", at.since(healed));
        Err(violation(NAME, at, "stays down", what))
    }
}
