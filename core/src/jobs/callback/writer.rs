//! The writes of a callback's record by the request that submits its job (rule K1).

use crate::identity::JobId;
use crate::planted::planted;
use crate::records::callback::CallbackRecord;
use crate::records::job::JobError;
use crate::records::layout::Layout;
use crate::store::encode;
use crate::store::key::Key;
use crate::store::transaction::{CommitOutcome, Transaction, TransactionId, Version};
use crate::time::Time;
use std::time::Duration;

/// Creates a callback's record, and changes it once if its job is not taken.
#[derive(Debug)]
pub struct CallbackWriter {
    key: Key,
    record: CallbackRecord,
    id: TransactionId,
    timeout: Duration,
    cleanup_timeout: Duration,
    is_refused: bool,
    /// Of the current write, from its first attempt on.
    deadline: Option<Time>,
    attempts: u32,
}

impl CallbackWriter {
    pub(crate) const RETRY_INTERVAL: Duration = Duration::from_millis(50);

    /// The creation is tried for `timeout`, and the change for `cleanup_timeout`. `id` must be
    /// unique; the ids of the transactions are `<id>/<number>`.
    #[must_use]
    pub fn new(
        layout: &Layout,
        job: &JobId,
        record: CallbackRecord,
        id: TransactionId,
        timeout: Duration,
        cleanup_timeout: Duration,
    ) -> Self {
        Self {
            key: layout.callback(job),
            record,
            id,
            timeout,
            cleanup_timeout,
            is_refused: false,
            deadline: None,
            attempts: 0,
        }
    }

    /// The job was not taken. The next write adds this error, or without one deletes the record.
    pub(crate) fn refuse(&mut self, error: Option<JobError>) {
        self.record.refusal = error;
        self.is_refused = true;
        self.timeout = self.cleanup_timeout;
        self.deadline = None;
    }

    /// The next attempt of the current write.
    pub(crate) fn transaction(&mut self, now: Time) -> Transaction {
        self.deadline.get_or_insert(now.after(self.timeout));
        self.attempts = self.attempts.saturating_add(1);
        let id = TransactionId(format!("{}/{}", self.id.0, self.attempts));
        let transaction = Transaction::new(id);
        let key = self.key.clone();
        match (self.is_refused, &self.record.refusal) {
            (false, _) => transaction.create(key, encode(&self.record)),
            (true, Some(_)) => transaction.put(key, encode(&self.record), Version(0)),
            (true, None) => transaction.delete(key, Version(0)),
        }
    }

    /// The result of the current write; `None` if it is to be tried again. A failed guard means that
    /// an earlier attempt has committed, or that delivery has begun, so no read is needed (W4).
    pub(crate) fn result(&self, now: Time, outcome: CommitOutcome) -> Option<Result<(), String>> {
        planted!(UnknownCallbackStored if outcome == CommitOutcome::Unknown => return Some(Ok(())));
        let reason = match outcome {
            CommitOutcome::Committed { .. } | CommitOutcome::Refused { .. } => return Some(Ok(())),
            CommitOutcome::NotSent { reason } => reason,
            CommitOutcome::Unknown => "no response".to_owned(),
        };
        let is_late = self.deadline.is_some_and(|deadline| now >= deadline);
        is_late.then_some(Err(reason))
    }
}
