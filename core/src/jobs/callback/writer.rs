//! The writes of a callback's record by the request that submits its job (rule K1).

use crate::identity::JobId;
use crate::jobs::sequence::Host;
use crate::jobs::task::Task;
use crate::planted::planted;
use crate::records::callback::CallbackRecord;
use crate::records::job::JobError;
use crate::records::layout::Layout;
use crate::store::key::Key;
use crate::store::own::encode;
use crate::store::transaction::{CommitOutcome, Transaction, TransactionId, Version};
use std::time::Duration;

const RETRY_INTERVAL: Duration = Duration::from_millis(50);

/// Creates a callback's record, and changes it once if its job is not taken.
#[derive(Debug)]
pub struct CallbackWriter {
    key: Key,
    record: CallbackRecord,
    id: TransactionId,
    timeout: Duration,
    cleanup_timeout: Duration,
    attempts: u32,
}

impl CallbackWriter {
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
            attempts: 0,
        }
    }

    pub(in crate::jobs) async fn create<T: Task>(&mut self, host: &Host<T>) -> Result<(), String> {
        let creation = Transaction::new(self.id.clone());
        let creation = creation.create(self.key.clone(), encode(&self.record));
        self.write(host, creation, self.timeout).await
    }

    /// The job was not taken: adds this error to the record, or without one deletes the record.
    pub(in crate::jobs) async fn refuse<T: Task>(
        &mut self,
        host: &Host<T>,
        error: Option<JobError>,
    ) -> Result<(), String> {
        self.record.refusal = error;
        let change = Transaction::new(self.id.clone());
        let change = match self.record.refusal {
            Some(_) => change.put(self.key.clone(), encode(&self.record), Version(0)),
            None => change.delete(self.key.clone(), Version(0)),
        };
        self.write(host, change, self.cleanup_timeout).await
    }

    /// A failed guard means that an earlier attempt has committed, or that delivery has begun, so no
    /// read is needed (W4).
    async fn write<T: Task>(
        &mut self,
        host: &Host<T>,
        mut transaction: Transaction,
        timeout: Duration,
    ) -> Result<(), String> {
        let deadline = host.now().after(timeout);
        loop {
            self.attempts = self.attempts.saturating_add(1);
            transaction.id = TransactionId(format!("{}/{}", self.id.0, self.attempts));
            let outcome = host.commit(transaction.clone()).await;
            planted!(UnknownCallbackStored if outcome == CommitOutcome::Unknown => return Ok(()));
            let reason = match outcome {
                CommitOutcome::Committed { .. } | CommitOutcome::Refused { .. } => return Ok(()),
                CommitOutcome::NotSent { reason } => reason,
                CommitOutcome::Unknown => "no response".to_owned(),
            };
            if host.now() >= deadline {
                return Err(reason);
            }
            host.wait(RETRY_INTERVAL).await;
        }
    }
}
