//! What a site promises while nothing goes wrong. Polls, retries and timeouts repair many bugs, so
//! that these show only as a delay or an error.

pub(super) mod low_latency;
pub(super) mod no_spurious_errors;
pub(super) mod prompt_formation;
#[cfg(test)]
mod tests;

use super::support::facts::Facts;
use super::support::load::has_had_fault;
use std::time::Duration;

/// The limit for a step that needs only a few round trips, or the start of an engine. It is shorter
/// than the polls of the gateway and the holder.
const STEP_MAX: Duration = Duration::from_millis(1_200);
/// With a shorter timeout, store operations fail without a fault.
const STORE_TIMEOUT_MIN: Duration = Duration::from_millis(200);

/// Whether no fault has begun, on a site with equal settings, no load and a fast store.
fn is_healthy(facts: &Facts) -> bool {
    !facts.mixed
        && facts.load.is_absent()
        && facts.flooding.is_empty()
        && facts.times.store_timeout() >= STORE_TIMEOUT_MIN
        && !has_had_fault(facts)
}
