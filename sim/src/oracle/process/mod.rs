//! Oracles for any one process and the runtime that hosts it.

pub(super) mod bounded_resources;
pub(super) mod complete_log;
pub(super) mod justified_exit;
pub(crate) mod no_panic;
pub(super) mod runtime_contract;
pub(super) mod status_reporting;
pub(super) mod timely_reactions;
