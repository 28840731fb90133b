//! The interface to core, which decides about contexts and jobs.

use super::{Error, Overload, Service, quotas};
use crate::IN_PROGRESS_RETRY;
use async_trait::async_trait;
use doyen_core::identity::{ContextId, JobId};
use doyen_core::input::{NewCall, NewJob};
use doyen_core::output::Answer;
use doyen_core::process::ClusterView;
use doyen_core::records::call::CallOutcome;
use doyen_core::records::context::ContextRecord;
use doyen_core::records::drain::ALL_DRAINED;
use doyen_core::records::quota::Account;
use doyen_core::records::spare::Pool;
use std::sync::Arc;

/// Hands requests to core and waits for its answers. Dropping a future means that the client is
/// gone; what was asked goes on.
#[async_trait]
pub trait Gateway: Send + Sync + 'static {
    /// A call that changes contexts (rule C1).
    async fn call(&self, call: NewCall) -> Answer;

    /// A job (rule J1).
    async fn submit(&self, job: NewJob) -> Answer;

    /// A deletion that may reach only the pinned context (rule C7). By default the pin is ignored.
    async fn call_pinned(&self, call: NewCall, _pin: Option<ContextId>) -> Answer {
        self.call(call).await
    }

    /// A job that may run only in the pinned context (rule C7). By default the pin is ignored.
    async fn submit_pinned(&self, job: NewJob, _pin: Option<ContextId>) -> Answer {
        self.submit(job).await
    }

    /// A creation that must fit the account's quotas (rule Q1). By default it is refused.
    async fn call_charged(&self, _call: NewCall, _account: Account) -> Answer {
        no_quotas()
    }

    /// A job that must fit the account's quotas (rule Q1). By default it is refused.
    async fn submit_charged(&self, _job: NewJob, _pin: Option<ContextId>, _to: Account) -> Answer {
        no_quotas()
    }

    /// The end of a job.
    async fn kill(&self, job: JobId) -> Answer;

    /// The same by a user, whom the job records. By default the user is ignored.
    async fn kill_as(&self, job: JobId, _user: String) -> Answer {
        self.kill(job).await
    }

    /// What the process knows of the cluster; cheap.
    fn view(&self) -> Arc<ClusterView>;

    /// Leave the cluster gracefully and stop (rule S3).
    fn leave(&self);

    /// Gives core this server's pools of warm spares (rule P1). By default they are ignored.
    #[doc(hidden)]
    async fn keep_pools(&self, _pools: Vec<Pool>) {}

    /// In cluster mode, what the start of a context's driver waits for, as a noun phrase.
    async fn waiting_for(&self, _context: &ContextRecord) -> Option<String> {
        None
    }
}

fn no_quotas() -> Answer {
    let reason = "its gateway cannot check quotas".to_owned();
    Answer::NotReady { reason }
}

impl Service {
    /// The error for an answer that any write may get. Any other answer is a bug.
    pub(super) fn undecided(&self, answer: Answer) -> Error {
        match answer {
            Answer::Unknown => {
                let mut text = "unknown: whether the request was taken is not known; a retry with \
                                the same Idempotency-Key tells"
                    .to_owned();
                if let Some(trouble) = self.metadata.trouble() {
                    text.push_str("; the store: ");
                    text.push_str(&trouble);
                }
                Error::outcome_unknown(text, IN_PROGRESS_RETRY)
            }
            Answer::TooMany { limit } => Error::Overloaded {
                cause: Overload::Held,
                message: format!("{}: {limit}", Overload::Held),
                retry_after: 1,
            },
            Answer::Call(CallOutcome::TooMany { limit }) if limit == ALL_DRAINED => {
                Error::Unavailable {
                    reason: "no context can start: every available server is drained; an \
                             administrator ends that with `doyen drain SERVER --undo`"
                        .to_owned(),
                    retry_after: 5,
                }
            }
            Answer::Call(CallOutcome::TooMany { limit }) => {
                Error::unavailable(format!("too many requests: {limit}"))
            }
            Answer::NotReady { reason } => {
                // Only the view says why a server has no cluster.
                let view = self.gateway.view();
                let cause = view.not_ready.clone().filter(|_| view.cluster.is_none());
                Error::not_ready(&cause.unwrap_or(reason))
            }
            Answer::QuotaExceeded(exceeded) => quotas::refuse(self, &exceeded),
            Answer::KeyMismatch => Error::KeyMismatch,
            other => {
                tracing::error!(?other, "an answer does not fit its request");
                Error::Internal("Unhandled error".to_owned())
            }
        }
    }
}
