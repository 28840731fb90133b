//! Why an operation was not carried out. Each door words these in its own protocol.

use super::Overload;
use doyen_auth::Permission;
use doyen_auth::caller::Forbidden;
use doyen_core::records::job::JobError;

/// Seconds after which a client asks again about something that is in progress.
pub const IN_PROGRESS_RETRY: u32 = 2;

/// Nothing was changed, unless the variant says otherwise.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("lacks the permission {}", .0.name())]
    Forbidden(Permission),
    /// No permission allows it on this server.
    #[error("{0}")]
    NotAllowed(String),
    #[error("{0}")]
    NotFound(String),
    /// It belongs to another user. Only the audit log may tell this from [`Self::NotFound`].
    #[error("{0}")]
    NotTheOwner(String),
    /// The request is wrong, and a repeat would be too.
    #[error("{0}")]
    Invalid(String),
    /// A setting breaks a rule of `doyen.locks`.
    #[error("{0}")]
    SettingLocked(String),
    #[error("this Idempotency-Key was used with another request")]
    KeyMismatch,
    /// The job of this idempotency key has run, and is no longer kept.
    #[error("{0}")]
    Expired(String),
    /// A job that has not ended uses the binary.
    #[error("{0}")]
    InUse(String),
    /// The query has not finished, or has failed.
    #[error("{0}")]
    NoRows(String),
    /// There is no room for another data file.
    #[error("{0}")]
    Full(String),
    /// A quota has no room for it, at any server.
    #[error("{0}")]
    QuotaExceeded(String),
    #[error("Callback Url has to be 'http'/'https'")]
    CallbackScheme,
    #[error("Context stop in progress")]
    ContextStopping,
    /// The context's slots and queue are full.
    #[error("{0}")]
    NoSlots(String),
    /// The job rejected its configuration.
    #[error("{}", .0.message)]
    ValidationFailed(JobError),
    #[error("{}", .0.message)]
    LoadingFailed(JobError),
    /// The context's driver failed while it started or stopped.
    #[error("{}", .0.message)]
    ContextFailed(JobError),
    /// The wait has ended, and the operation goes on.
    #[error("{0}")]
    TimedOut(String),
    /// A context is still starting or stopping. A repeat with the same key waits on.
    #[error("in progress: {0}")]
    InProgress(String),
    /// Try again after so many seconds, at any server. A write may have been carried out.
    #[error("{reason}")]
    Unavailable { reason: String, retry_after: u32 },
    /// Nothing was written, so the request is safe to repeat, after so many seconds.
    #[error("{message}")]
    Overloaded {
        cause: Overload,
        message: String,
        retry_after: u32,
    },
    #[error("the store is out of reach: {0}")]
    StoreUnavailable(String),
    /// An upload could not be stored, or it is unknown whether it was.
    #[error("{0}")]
    UploadFailed(String),
    /// Stored data is damaged, or the server has a bug.
    #[error("{0}")]
    Internal(String),
}

impl Error {
    pub fn unavailable(reason: impl Into<String>) -> Self {
        let (reason, retry_after) = (reason.into(), 1);
        Self::Unavailable {
            reason,
            retry_after,
        }
    }

    pub(super) const fn in_progress(reason: String) -> Self {
        let retry_after = IN_PROGRESS_RETRY;
        Self::Unavailable {
            reason,
            retry_after,
        }
    }

    pub(super) fn not_ready(reason: &str) -> Self {
        Self::unavailable(format!("this server takes no calls now: {reason}"))
    }

    /// The error for another user's object, from that for a missing one.
    pub(super) fn of_other_user(self) -> Self {
        Self::NotTheOwner(self.to_string())
    }

    /// Whether the same request may succeed in a moment.
    pub const fn is_transient(&self) -> bool {
        matches!(
            self,
            Self::InProgress(_)
                | Self::Overloaded { .. }
                | Self::Unavailable { .. }
                | Self::StoreUnavailable(_)
        )
    }
}

impl From<Forbidden> for Error {
    fn from(Forbidden(permission): Forbidden) -> Self {
        Self::Forbidden(permission)
    }
}
