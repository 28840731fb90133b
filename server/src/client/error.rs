//! Why a command failed, and its exit code.

use doyen_support::exit;

/// A failed command.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    /// An argument, a file or a variable of the environment is wrong. Nothing was changed.
    #[error("{0}")]
    Usage(String),
    /// A server refused the request, or its response cannot be used.
    #[error("{0}")]
    Failed(String),
    /// The login is missing or wrong, or lacks a permission.
    #[error("{0}")]
    Denied(String),
    /// No server took the request before the retries ran out.
    #[error("{0}")]
    Unavailable(String),
    /// No URL leads to a server that could take the request, so none has got it.
    #[error("{0}")]
    Unusable(String),
    /// The job that was waited for failed or was killed.
    #[error("{0}")]
    JobFailed(String),
    /// The wait for a job timed out. The job continues.
    #[error("{0}")]
    TimedOut(String),
    /// A signal has ended the command.
    #[error("interrupted: {0}")]
    Interrupted(String),
}

impl Error {
    pub(crate) const fn exit_code(&self) -> u8 {
        match self {
            Self::Usage(_) => exit::USAGE,
            Self::Failed(_) => exit::FAILED,
            Self::Denied(_) => exit::DENIED,
            Self::Unavailable(_) | Self::Unusable(_) => exit::UNAVAILABLE,
            Self::JobFailed(_) => exit::JOB_FAILED,
            Self::TimedOut(_) => exit::TIMED_OUT,
            Self::Interrupted(_) => exit::INTERRUPTED,
        }
    }
}
