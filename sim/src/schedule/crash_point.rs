//! Crash points: the operations of a process that a fault can count, and what happens at one.

use doyen_core::output::Output;
use doyen_core::store::key::Key;
use doyen_core::store::transaction::{Operation, Transaction};
use serde::{Deserialize, Serialize};
use std::time::Duration;

#[doc(hidden)]
pub use self::{CountedOperation as Doing, CrashAction as Accident, OperationKind as Act};

/// A kind of operation that a crash point counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum OperationKind {
    /// A commit sent to the store.
    Commit,
    /// A read sent to the store.
    Read,
    /// A launch, a kill or the start of a job. In a background task: the request of a callback, the
    /// deletion of an object, or a submission or kill at the cluster manager.
    Effect,
    /// A message to another process. Background tasks send none.
    Send,
}

/// What happens at a crash point.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum CrashAction {
    /// The process is killed before the operation.
    KillBefore,
    /// The process is killed after the operation, before its response.
    KillAfter,
    /// The process is paused between its decision and the operation, until the fault ends.
    PauseBefore,
    /// The process is paused right after the operation, until the fault ends.
    PauseAfter,
    /// The operation is carried out, and its response is lost.
    LoseAnswer,
    /// A store operation is lost on its way to the store. Other operations are carried out.
    Never,
    /// The operation is carried out when the fault ends. A store operation times out meanwhile. On
    /// the madsim backend, a message is not delayed.
    ActLate,
    /// From this operation on, the process cannot reach the store, until the fault ends.
    StoreLost,
    /// From this operation on, the process's commits are lost until the fault ends. Reads still
    /// work.
    CommitsFail,
    /// The store's clock is an hour ahead for this one commit. Other operations are not affected.
    StampLeaps,
}

/// How far the store's clock is ahead under [`CrashAction::StampLeaps`].
pub const LEAP: Duration = Duration::from_secs(3_600);

/// A kind of record, named by a part of its key (`core/src/records/layout.rs`).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Family {
    /// The roster: the member list in the store.
    Cluster,
    /// The singleton's epoch and holder.
    Singleton,
    /// The holder's store heartbeat.
    Pulse,
    /// The last challenge to a holder.
    Challenge,
    /// The last announcement of a partition.
    Split,
    /// An open or accepted context operation.
    Call,
    /// A settled or expired context operation.
    Settled,
    /// A context that has not ended.
    Context,
    /// A context in a terminal state.
    Ended,
    /// The driver that owns a context.
    Owner,
    /// A driver's status and store heartbeat.
    Life,
    /// A job that has not ended.
    Job,
    /// A job in a terminal state.
    Done,
    /// A pending callback.
    Callback,
    /// The versions of a binary, with its owner and grants.
    Binary,
    /// A data file.
    Data,
    /// A user's application files.
    Uploads,
    /// The grants of a context.
    ContextGrants,
    /// A batch of Livy's API.
    LivyBatch,
    /// A session of Livy's API.
    LivySession,
    /// A statement of such a session.
    LivyStatement,
    /// The ledger of a quota.
    Quota,
    /// A driver's report, such as the log of a job.
    Observe,
}

impl Family {
    /// The cluster's own records.
    pub(crate) const OF_CLUSTER: [Self; 5] = [
        Self::Cluster,
        Self::Singleton,
        Self::Pulse,
        Self::Challenge,
        Self::Split,
    ];

    /// The part of a record's key that names this kind.
    #[must_use]
    pub const fn part(self) -> &'static str {
        match self {
            Self::Cluster => "cluster",
            Self::Singleton => "singleton",
            Self::Pulse => "pulse",
            Self::Challenge => "challenge",
            Self::Split => "split",
            Self::Call => "call",
            Self::Settled => "settled",
            Self::Context => "context",
            Self::Ended => "ended",
            Self::Owner => "owner",
            Self::Life => "life",
            Self::Job => "job",
            Self::Done => "done",
            Self::Callback => "callback",
            Self::Binary => "binary",
            Self::Data => "data",
            Self::Uploads => "uploads",
            Self::ContextGrants => "context-grants",
            Self::LivyBatch => "livy-batch",
            Self::LivySession => "livy-session",
            Self::LivyStatement => "livy-statement",
            Self::Quota => "quota",
            Self::Observe => "observe",
        }
    }

    fn has(self, key: &Key) -> bool {
        // The roster's key is outside the cluster's folder. All others are like
        // `c/<cluster>/job/…`.
        let mut parts = key.as_str().split('/');
        parts.nth(2).unwrap_or(key.as_str()) == self.part()
    }

    fn is_written_by(self, transaction: &Transaction) -> bool {
        transaction.operations.iter().any(|operation| {
            let writes = !matches!(
                operation,
                Operation::Check { .. } | Operation::CheckAbsent { .. }
            );
            writes && self.has(operation.key())
        })
    }
}

/// An operation that a process is about to carry out.
#[derive(Clone, Copy, Debug)]
pub enum CountedOperation<'a> {
    /// It commits this transaction.
    Commit(&'a Transaction),
    /// It reads from the store.
    Read,
    /// It begins an effect.
    Effect,
    /// It sends a message.
    Send,
}

impl<'a> CountedOperation<'a> {
    /// The operation that an output asks for, if a crash point can count it.
    #[must_use]
    pub const fn of(output: &'a Output) -> Option<Self> {
        match output {
            Output::Commit { transaction, .. } => Some(Self::Commit(transaction)),
            Output::Read { .. } => Some(Self::Read),
            Output::Effect(_) => Some(Self::Effect),
            Output::Send { .. } => Some(Self::Send),
            Output::Dial { .. }
            | Output::Credentials(_)
            | Output::Beat(_)
            | Output::Answer { .. }
            | Output::Event(_)
            | Output::Stop(_) => None,
        }
    }

    /// The kind of the operation.
    #[must_use]
    pub const fn act(self) -> OperationKind {
        match self {
            Self::Commit(_) => OperationKind::Commit,
            Self::Read => OperationKind::Read,
            Self::Effect => OperationKind::Effect,
            Self::Send => OperationKind::Send,
        }
    }

    /// Whether a crash point with this `act` and `writes` counts the operation.
    #[must_use]
    pub fn counts(self, act: OperationKind, writes: Option<Family>) -> bool {
        self.act() == act
            && writes.is_none_or(|family| match self {
                Self::Commit(transaction) => family.is_written_by(transaction),
                Self::Read | Self::Effect | Self::Send => false,
            })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use doyen_core::identity::{ClusterId, ContextId, JobId};
    use doyen_core::records::layout::{Layout, cluster_key};
    use doyen_core::store::transaction::{TransactionId, Version};

    #[test]
    fn only_written_records_count() {
        let layout = Layout::new(&ClusterId::new("1"));
        let context = ContextId::new("x");
        let job = JobId::new("y");
        let transaction = Transaction::new(TransactionId("t".to_owned()))
            .check(layout.singleton(), Version(1))
            .create(layout.job(&context, &job), String::new().into())
            .put(cluster_key(), String::new().into(), Version(1));
        let commit = CountedOperation::Commit(&transaction);
        for (writes, counts) in [
            (None, true),
            (Some(Family::Job), true),
            (Some(Family::Cluster), true),
            (Some(Family::Singleton), false),
            (Some(Family::Context), false),
        ] {
            assert_eq!(
                commit.counts(OperationKind::Commit, writes),
                counts,
                "{writes:?}"
            );
            assert!(!commit.counts(OperationKind::Read, writes));
        }
        assert!(CountedOperation::Read.counts(OperationKind::Read, None));
    }
}
