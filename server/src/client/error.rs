//! Why a command failed, and its exit code.

use doyen_support::exit;

/// A failed command. The manual's table of exit codes is generated from the variants' comments.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    /// An argument, a file or a variable is wrong, or an id is ambiguous. Nothing was changed.
    #[error("{0}")]
    Usage(String),
    /// A server refused the request, or its response cannot be used. `kill` has found the job ended
    /// in another way, or the standard output of `run` is incomplete.
    #[error("{0}")]
    Failed(String),
    /// The login is missing or wrong, or lacks a permission.
    #[error("{0}")]
    Denied(String),
    /// No server took the request within `--retry-for`. It may have taken effect.
    #[error("{0}")]
    Unavailable(String),
    /// No URL leads to a server that could take the request, so none has got it.
    #[error("{0}")]
    Unusable(String),
    /// The job that was waited for failed or was killed.
    #[error("{0}")]
    JobFailed(String),
    /// The wait for a job has reached `--timeout`. The job continues.
    #[error("{0}")]
    TimedOut(String),
    /// Ctrl-C or SIGTERM has ended the command. `run` has killed its job; that of `--follow`
    /// continues.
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
