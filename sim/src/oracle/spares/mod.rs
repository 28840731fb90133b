//! Oracles of warm spares.

pub(super) mod kept_pools;
pub(super) mod single_use_spares;
