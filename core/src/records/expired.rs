//! What is left of a job that has expired while its idempotency key is still in force (rule C5).
//!
//! A repeated request must not run it again, and only its record points to the key. So the record
//! stays, without its content. For every other purpose the job is gone.

use crate::records::job::JobRecord;
use crate::time::Stamp;

impl JobRecord {
    /// Whether only the idempotency key of this job is still kept.
    #[must_use]
    pub fn is_expired(&self) -> bool {
        self.written_before_expiry().is_some()
    }

    pub(crate) fn written_before_expiry(&self) -> Option<Stamp> {
        Self::EXPIRED.get(self)
    }

    /// This job without its class, class path, configuration, result, error and callback.
    pub(crate) fn into_expired(self, last_written: Stamp) -> Self {
        let mut expired = Self {
            user: self.user,
            state: self.state,
            ended: self.ended,
            never_ran: self.never_ran,
            key: self.key,
            ..Self::new(self.id, self.context, self.context_name, "", self.started)
        };
        Self::EXPIRED.set(&mut expired, &last_written);
        expired
    }
}
