//! Failure detection (rule R3): received heartbeats in the [`detector`], the pairs that monitor
//! each other in the [`ring`], and which members a node reaches directly or through others.

pub(super) mod connectivity;
pub mod detector;
pub(crate) mod neighbours;
pub mod ring;
pub(super) mod topology;
