//! Settles a job that its driver has not acknowledged by the client's deadline, in a context with a
//! restart policy (rule J7). The driver may be dead, and the next one may start only after its
//! lease.
//!
//! # Rules
//!
//! **J7** Under a restart policy, a server settles a job that is not acknowledged by its request's
//! deadline, guarded by the job's version. This does not apply to ad-hoc contexts.
//!
//! - A job without an attempt number (J6) never started. The request that wrote it deletes it as in
//!   J3, and answers 503. This needs a context without an owner, or an owner with a lease.
//! - An asynchronous job with a number may have started. The server marks it as queued, and
//!   answers 202.
//! - A repeated request that follows the job of its idempotency key queues that job too, since the
//!   first request may have answered that it goes on. If the job is deleted first, the repeated
//!   request writes its own, or answers 503 if less than `store-timeout` is left. That 503 can also
//!   occur without a policy.

use super::job_writes::withdraw;
use crate::identity::ContextId;
use crate::jobs::purpose::NodeHandle;
use crate::planted::planted;
use crate::records::context::{ContextRecord, ContextState, LifeRecord, OwnerRecord};
use crate::records::job::JobRecord;
use crate::records::layout::Layout;
use crate::store::Versioned;
use crate::store::key::Key;
use crate::store::own::encode;
use crate::store::transaction::{Snapshot, Transaction};

/// The write that gives the client a definite answer.
pub(super) enum Settlement {
    /// No attempt of the job has begun, so it is removed.
    Withdraw(Transaction),
    /// An attempt may have begun, or another request may have reported the job as in progress. So
    /// it stays for the next driver, and is acknowledged.
    Queue(Transaction),
}

/// The records of a context that [`settle`] needs.
pub(super) fn context_records(layout: &Layout, context: &ContextId) -> [Key; 3] {
    [
        layout.context(context),
        layout.owner(context),
        layout.life(context),
    ]
}

/// Decides how to settle an overdue job; `None` if it can only be reported as in progress. `is_own`
/// is true if this request wrote the job, and not another one with its idempotency key.
pub(super) fn settle(
    node: &mut NodeHandle<'_>,
    layout: &Layout,
    snapshot: &Snapshot,
    job: &Versioned<JobRecord>,
    is_own: bool,
) -> Option<Settlement> {
    let [context_key, owner_key, status_key] = context_records(layout, &job.value.context);
    let context = node.decode::<ContextRecord>(snapshot, &context_key, "a context")?;
    let owner = node.decode::<OwnerRecord>(snapshot, &owner_key, "an owner")?;
    let status = node.decode::<LifeRecord>(snapshot, &status_key, "a driver's status")?;
    let context = context.value;
    let states = [ContextState::Running, ContextState::Restarting];
    let restarts = states.contains(&context.state) && context.restart_policy().is_some();
    if !restarts || context.adhoc || job.value.is_listed() || job.value.kill {
        return None;
    }
    let has_begun = job.value.attempt().is_some();
    planted!(WithdrawsBegunJob => let has_begun = false);
    // A synchronous job is not started again.
    if has_begun && job.value.sync {
        return None;
    }
    if has_begun || !is_own {
        let queued = JobRecord {
            queued: true,
            ..job.value.clone()
        };
        let key = layout.job(&queued.context, &queued.id);
        let transaction = node.transaction().put(key, encode(&queued), job.version);
        return Some(Settlement::Queue(transaction));
    }
    // Only a driver with a lease numbers a job before it starts it (J6); one of release 0.1 has
    // none.
    let lessee = status.value.lease().map(|lease| lease.driver);
    let numbers_first = owner
        .value
        .owner
        .is_none_or(|owner| Some(owner.driver) == lessee);
    numbers_first.then(|| {
        let removal = withdraw(node, layout, &job.value, job.version, false);
        Settlement::Withdraw(removal.check(owner_key, owner.version))
    })
}
