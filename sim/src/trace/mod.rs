//! The observations of a run: every input, output, transaction, effect, request and fault, in
//! order. Both backends emit them; oracles, the trace hash, coverage and `explain` consume them.

pub(crate) mod describe;
pub mod differ;
pub mod digest;
pub mod hash;
pub(crate) mod moved;
pub mod observation;
pub mod trail;

#[doc(hidden)]
pub use crate::compat::in_trace::*;
