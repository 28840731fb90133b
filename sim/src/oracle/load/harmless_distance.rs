//! `harmless_distance`: a store with room causes no refusal, however late it is within its timeout.
//!
//! | check | assumes also |
//! | --- | --- |
//! | no request is refused by a server's admission | nothing |
//! | every request is served | its client waits for twelve round trips and 5 s, and 12 s more if the distance grows; a job's context has slots for eight round trips of its jobs |
//!
//! Assumes that no fault has begun, and that the site has room: no context floods it, and all loads
//! together ask for at most half of what the store carries, and for at most 16 requests in a round
//! trip. The distance may change at any time. Rules A1, A4, A6, A8, A9, A10.

use super::fair_goodput::TIMEOUT_MIN;
use crate::oracle::support::facts::Facts;
use crate::oracle::support::load::{LoadHistory, has_had_fault, has_slots};
use crate::oracle::support::report::violation;
use crate::oracle::{CheckResult, Oracle};
use crate::schedule::distance;
use crate::schedule::load::Load;
use crate::trace::observation::{LoadOutcome, Observation, TaskObservation};
use doyen_core::time::Time;

const NAME: &str = "harmless_distance";

/// The oracle `harmless_distance`.
#[derive(Debug, Default)]
pub(crate) struct HarmlessDistance;

impl Oracle for HarmlessDistance {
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
        let history = &facts.load;
        let is_disturbed = has_had_fault(facts) || !facts.flooding.is_empty();
        if history.round_trip.is_zero() || !has_room(history) || is_disturbed {
            return Ok(());
        }
        let load = &history.loads[load];
        let is_promised = history.patience(load) >= TIMEOUT_MIN && has_slots(load, facts);
        let check = match outcome {
            LoadOutcome::Refused => "refused",
            LoadOutcome::Failed if is_promised => "not served",
            LoadOutcome::Served | LoadOutcome::Failed => return Ok(()),
        };
        let what = format!(
            "a request of {} was {check} after {:.3?}, though the store has spare capacity and a \
             round trip of at most {:?}",
            load.user,
            at.since(sent),
            history.round_trip
        );
        Err(violation(NAME, at, check, what))
    }
}

fn has_room(history: &LoadHistory) -> bool {
    let with_retries = |load: &Load| u64::from(load.rate) * (u64::from(load.retries) + 1);
    let rate: u64 = history.loads.iter().map(with_retries).sum();
    2 * rate <= history.promised_rate && rate <= distance::promised_rate(history.round_trip)
}
