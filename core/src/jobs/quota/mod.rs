//! Quotas of contexts, jobs and bytes (rules Q).
//!
//! The code that builds such a transaction is unaware of quotas. The gateway holds the transaction
//! back until it is admitted, and [`Charged`] does so for a task. Each kind of record has a stated
//! demand (`demand`); a write of any other record is refused.
//!
//! Nothing is reserved, so nothing leaks when a process dies, and drivers and the singleton holder
//! need not know about quotas. Usage is counted from the real records (`census`). The server that
//! writes a context operation, a job, a Livy object or an upload decides (`admission`).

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
