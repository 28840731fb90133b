//! Why an operation was not carried out. Each API expresses these in its own protocol.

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
    NotFound(Missing),
    /// It belongs to another user. Only the audit log may tell this from [`Self::NotFound`].
    #[error("{0}")]
    NotTheOwner(Missing),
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
    /// A context, batch or session is still starting or stopping. A repeat with the same key
    /// waits on.
    #[error("{0}")]
    InProgress(String),
    /// The context is restarting, or its driver has not taken the job in time. The job was not stored.
    #[error("{0}")]
    ContextUnavailable(String),
    /// A write was sent, and may have been carried out. Ask again after this many seconds.
    #[error("{reason}")]
    OutcomeUnknown { reason: String, retry_after: u32 },
    /// Try again after this many seconds, at any server.
    #[error("{reason}")]
    Unavailable { reason: String, retry_after: u32 },
    /// Nothing was written, so the request is safe to repeat, after this many seconds.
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

/// What was not found.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{message}")]
pub struct Missing {
    pub message: String,
    /// `None` for any other kind of object.
    pub name: Option<Name>,
}

/// The name of a binary or context.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Name {
    Binary(String),
    Context(String),
}

impl Error {
    pub fn not_found(message: impl Into<String>) -> Self {
        let message = message.into();
        Self::NotFound(Missing {
            message,
            name: None,
        })
    }

    pub(super) fn unknown_binary(name: &str, message: String) -> Self {
        let name = Some(Name::Binary(name.to_owned()));
        Self::NotFound(Missing { message, name })
    }

    pub(super) fn unknown_context(name: &str, message: String) -> Self {
        let name = Some(Name::Context(name.to_owned()));
        Self::NotFound(Missing { message, name })
    }

    pub fn unavailable(reason: impl Into<String>) -> Self {
        let reason = reason.into();
        let retry_after = 1;
        Self::Unavailable {
            reason,
            retry_after,
        }
    }

    pub(super) const fn outcome_unknown(reason: String, retry_after: u32) -> Self {
        Self::OutcomeUnknown {
            reason,
            retry_after,
        }
    }

    pub(super) fn not_ready(reason: &str) -> Self {
        Self::unavailable(format!("this server takes no calls now: {reason}"))
    }

    /// The error for another user's object, from that for a missing one.
    pub(super) fn of_other_user(self) -> Self {
        match self {
            Self::NotFound(missing) => Self::NotTheOwner(missing),
            other => other,
        }
    }

    /// What is missing, or looks so because it belongs to another user.
    pub const fn missing(&self) -> Option<&Missing> {
        match self {
            Self::NotFound(missing) | Self::NotTheOwner(missing) => Some(missing),
            _ => None,
        }
    }

    /// Whether the same request may succeed in a moment.
    pub const fn is_transient(&self) -> bool {
        matches!(
            self,
            Self::InProgress(_)
                | Self::ContextUnavailable(_)
                | Self::OutcomeUnknown { .. }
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
