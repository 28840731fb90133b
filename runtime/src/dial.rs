//! The steps of an outgoing connection, and errors that name them.

use std::fmt::Display;
use std::io;
use std::time::Duration;

pub use crate::platform::LOOKUP_TIMEOUT;
#[cfg(not(madsim))]
pub use crate::platform::{LookupProblem, Resolver, SITE_NAMES, USER_NAMES};

/// A step of an outgoing connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// From a name to its addresses.
    LookUp,
    /// TCP's handshake.
    Connect,
    /// TLS's handshake.
    Tls,
    /// Everything after those.
    Response,
}

impl Step {
    /// The message for a failure of this step.
    pub fn failed(self, peer: impl Display, cause: impl Display) -> String {
        let step = match self {
            Self::LookUp => "the look-up of",
            Self::Connect => "connecting to",
            Self::Tls => "the TLS handshake with",
            Self::Response => "waiting for a response from",
        };
        format!("{step} {peer} failed: {cause}")
    }
}

/// A failed step. The message includes the cause.
#[derive(Debug, thiserror::Error)]
#[error("{}", .step.failed(.peer, .cause))]
pub struct DialError {
    step: Step,
    peer: String,
    cause: io::Error,
}

impl DialError {
    /// `peer` is the host, with its port unless the step is the look-up.
    pub fn new(step: Step, peer: impl Display, cause: io::Error) -> Self {
        let peer = peer.to_string();
        Self { step, peer, cause }
    }

    /// The step took longer than `timeout`.
    pub fn timed_out(step: Step, peer: impl Display, timeout: Duration) -> Self {
        let timeout = Duration::new(timeout.as_secs(), timeout.subsec_millis() * 1_000_000);
        let text = format!("timed out after {timeout:?}");
        Self::new(step, peer, io::Error::new(io::ErrorKind::TimedOut, text))
    }

    /// The step that failed.
    pub const fn step(&self) -> Step {
        self.step
    }

    /// The kind of the cause.
    pub fn kind(&self) -> io::ErrorKind {
        self.cause.kind()
    }

    /// The error without the step and the peer.
    pub const fn cause(&self) -> &io::Error {
        &self.cause
    }
}

impl From<DialError> for io::Error {
    fn from(error: DialError) -> Self {
        Self::new(error.kind(), error)
    }
}
