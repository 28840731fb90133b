//! Quotas of contexts, jobs and bytes (rules Q).
//!
//! Nothing is reserved, so nothing can leak: the use is what the real records show (`census`). A
//! transaction that creates something also writes one record for each quota, under the version that was
//! read before the use was counted (`admission`). That record has an upper bound of the use, so the
//! records are counted only when the bound reaches the limit.
//!
//! Whoever writes such a transaction knows nothing of this. The gateway holds it back until it is
//! admitted, and [`Charged`] does so for a task.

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
