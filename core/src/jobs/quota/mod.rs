//! Quotas of contexts, jobs and bytes (rules Q).
//!
//! Nothing is reserved, so nothing can leak: usage is counted from the real records (`census`). A
//! transaction that creates something also writes one record for each quota, guarded by the version
//! that was read before the count (`admission`). That record holds an upper bound of the usage, so
//! the records are counted only when the bound reaches the limit.
//!
//! The code that builds such a transaction is unaware of quotas. The gateway holds the transaction
//! back until it is admitted, and [`Charged`] does so for a task. Each kind of record has a stated
//! demand (`demand`); a write of any other record is refused.

mod admission;
mod census;
mod demand;
mod invalidation;
mod tasks;
#[cfg(test)]
mod tests;

pub(super) use admission::{Admission, Verdict};
pub use invalidation::{invalidate_bound, quota_records};
pub use tasks::{Charged, Refusal, RoomCheck, Usage, UsageSurvey};
