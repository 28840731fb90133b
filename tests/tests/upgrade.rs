//! Rolling upgrades.
