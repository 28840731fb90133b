//! The compilation of the engine's JVM part, which does not count against a start's timeout (rule
//! E16).
//!
//! # Rules
//!
//! **E16** While a driver waits for the compilation of the JVM part, its status says `compiling`.
//! In cluster mode the holder's launch reports the same. The timeout of the start or launch counts
//! from the end of that wait, which lasts at most 10 minutes. The compiler belongs to no attempt:
//! it has its own session and no mark (E3). It holds the lock of its folder, and is killed after 10
//! minutes. A lock that is held for longer, or for 10 s without a compiler, is replaced.

use crate::records::job::JobError;
use crate::time::Time;
use std::time::Duration;

/// The limit of a compilation, with the wait for another one on its host.
pub const TIMEOUT: Duration = Duration::from_secs(600);
/// What users are shown, worded to follow "waiting for".
pub const WAITING_FOR: &str = "the compilation of Doyen's JVM part, which a host needs once";

/// What a start knows of its compilation.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Compilation {
    #[default]
    NotNeeded,
    Running,
    Ended(Time),
}

impl Compilation {
    pub(crate) fn note(&mut self, is_running: bool, now: Time) {
        if is_running {
            *self = Self::Running;
        } else if *self == Self::Running {
            *self = Self::Ended(now);
        }
    }

    /// When the timeout of a start that began at `since` begins to run.
    pub(crate) fn timed_from(self, since: Time) -> Time {
        let latest = since.after(TIMEOUT);
        match self {
            Self::NotNeeded => since,
            Self::Running => latest,
            Self::Ended(at) => at.clamp(since, latest),
        }
    }

    /// The error of a driver whose engine is not ready in time.
    pub(crate) fn start_timeout(self) -> JobError {
        let text = match self {
            Self::Running => {
                "Context failed to initialize: compiling Doyen's JVM part did not end. See the \
                 context's log, and run `doyen jvm install` on its host"
            }
            Self::NotNeeded | Self::Ended(_) => {
                "Context failed to initialize within context-init-timeout"
            }
        };
        JobError::new("java.lang.RuntimeException", text)
    }
}
