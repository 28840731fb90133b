//! Oracles for the singleton: fencing, hand-over and take-over.

pub(super) mod fast_takeover;
pub(super) mod justified_takeover;
pub(super) mod single_effective_singleton;
pub(super) mod singleton_returns;
pub(super) mod sound_handover;
pub(super) mod timely_failover;
