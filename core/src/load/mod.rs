//! Overload control: how much work reaches the store, and whose (rules A).
//!
//! All processes share the store's queue, so its response time is a signal that all of them see.
//! [`Admission`] holds new requests back at a short response time. The window of each process holds
//! its store operations back only at a longer one. So new work at one server yields to admitted work
//! in every other process, without a message between them.
//!
//! The aim is a short queue at the store, so that its responses arrive before `store-timeout`.
//! These rules change no record and no message, and are the same for every store. Their times are
//! multiples of `store-timeout`, and are given for its default of 800 ms. Only the whole seconds of
//! A8 and the 12 s of A10 are fixed.

mod admission;
mod baseline;
mod flow;
mod limit;
mod response_time;
#[cfg(test)]
mod tests;
mod throughput;
mod urgency;
mod window;

pub use admission::{Admission, Decision, Refusal, Status};
pub use flow::{Class, EntryId};
pub use limit::Access;
pub use urgency::{is_urgent_commit, is_urgent_read};
pub use window::Priority;
pub(crate) use window::Window;
