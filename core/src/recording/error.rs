//! Why a recording cannot be replayed, or not to its end.

use super::{FORMAT, RULES, Step, VERSION};

/// Why a replay stops. The steps before it were replayed and are valid.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ReplayError {
    /// The bytes do not begin with [`MAGIC`](super::MAGIC).
    #[error("this is not a flight recording")]
    NotARecording,
    /// The bytes end within the header.
    #[error("it is cut short before the end of its header, so there is nothing to replay")]
    Empty,
    /// The recording has another format.
    #[error(
        "it has format {0}, and version {VERSION} reads format {FORMAT}; use the doyen-sim of the \
         release that wrote it"
    )]
    Format(u32),
    /// Another version wrote it, which may decide differently.
    #[error(
        "it was written by version {version} with rules {rules}, and this is version {VERSION} with \
         rules {RULES}; use doyen-sim {version}"
    )]
    #[non_exhaustive]
    Version {
        /// The version of the program that wrote it.
        version: String,
        /// The version of its rules.
        rules: u32,
    },
    /// The bytes are not those that were written, or cannot be read.
    #[error("it is damaged: {0}")]
    Damaged(String),
    /// The replay decides something else than the server did.
    #[error("{difference}")]
    #[non_exhaustive]
    Diverged {
        /// The step, with the outputs of the replay.
        step: Box<Step>,
        /// How they differ from those of the server.
        difference: String,
    },
}

impl ReplayError {
    pub(super) fn damaged(why: impl std::fmt::Display) -> Self {
        Self::Damaged(why.to_string())
    }
}
