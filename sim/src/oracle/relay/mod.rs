//! Drivers that reach the store through servers.

pub(super) mod continuous_store_access;
pub(super) mod driver_confinement;
pub(super) mod transparent_relay;
