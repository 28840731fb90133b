//! Oracles for the split-brain resolver: who is downed after a partition, and when.

pub(super) mod justified_downing;
pub(super) mod lasting_service;
pub(super) mod no_split_brain;
pub(super) mod outsiders_wait;
pub(super) mod rightful_survivors;
pub(super) mod someone_survives;
