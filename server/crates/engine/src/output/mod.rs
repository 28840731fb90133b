//! The output of a job on its way to the log.
//!
//! ```text
//! application ─ named pipes ─> Capture ─┬─> OutputQueue ─> the stored log, with its streams apart
//!                                       └─> <job>.log, for people and for the cause of a failure
//! any other job ──────────────────────────> <job>.log ───> the stored log
//! ```

mod capture;
mod queue;

pub(crate) use capture::Capture;
pub(crate) use queue::OutputQueue;

use crate::keeper::log::BoundedLog;
use doyen_stores::logs::log::note;
use std::sync::Arc;

/// Takes the output that reaches the driver by other ways than an application's pipes.
pub(crate) enum JobLog {
    File(BoundedLog),
    Application(Arc<Capture>),
}

impl JobLog {
    pub(crate) fn write(&mut self, bytes: &[u8]) {
        match self {
            Self::File(log) => log.write(bytes),
            Self::Application(capture) => capture.note(bytes),
        }
    }

    pub(crate) fn warn(&mut self, text: &str) {
        match self {
            Self::File(log) => log.write(&note(text)),
            Self::Application(capture) => capture.warn(text),
        }
    }

    /// The end of the output as text.
    pub(crate) fn last(&self) -> String {
        match self {
            Self::File(log) => log.last(),
            Self::Application(capture) => capture.flush(),
        }
    }
}
