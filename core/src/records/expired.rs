//! What is left of a job that has expired while its idempotency key is still in force (rule C5).
//!
//! A repeat of its request must not run it again, and nothing but its record leads to the key. So the
//! record stays without its content. For every other purpose the job is gone.

use crate::records::extension::Extension;
use crate::records::job::JobRecord;

pub(super) const FIELD: Extension<bool> = Extension::new("expired");

impl JobRecord {
    /// Whether only the idempotency key of this job is still kept.
    #[must_use]
    pub fn is_expired(&self) -> bool {
        FIELD.get(&self.rest) == Some(true)
    }

    /// This job without its class, class path, configuration, result, error and callback.
    pub(crate) fn into_expired(self) -> Self {
        let mut expired = Self {
            user: self.user,
            state: self.state,
            ended: self.ended,
            never_ran: self.never_ran,
            key: self.key,
            ..Self::new(self.id, self.context, self.context_name, "", self.started)
        };
        FIELD.set(&mut expired.rest, &true);
        expired
    }
}
