//! Exit codes of the program.

use std::fmt::Display;

/// Stopped as asked.
pub const STOPPED: u8 = 0;
/// Failed.
pub const FAILED: u8 = 1;
/// Wrong usage or configuration.
pub const USAGE: u8 = 2;
/// The job that a command waited for failed or was killed.
pub const JOB_FAILED: u8 = 3;
/// A command's wait for a job timed out.
pub const TIMED_OUT: u8 = 4;
/// No server took a command's request (`EX_UNAVAILABLE`).
pub const UNAVAILABLE: u8 = 69;
/// A server refused a command's login (`EX_NOPERM`).
pub const DENIED: u8 = 77;
/// Ctrl-C has ended a command.
pub const INTERRUPTED: u8 = 130;
/// This server was downed and removed from the cluster; restart it to rejoin.
pub const START_AGAIN: u8 = 75;

/// Why a command ends early: its exit code and its message.
#[derive(Debug)]
pub struct Failure {
    pub code: u8,
    pub message: String,
}

impl Failure {
    /// A problem of the environment: exit 1.
    pub fn failed(message: impl Display) -> Self {
        Self {
            code: FAILED,
            message: message.to_string(),
        }
    }

    /// A problem of the configuration: exit 2.
    pub fn usage(message: impl Display) -> Self {
        Self {
            code: USAGE,
            message: message.to_string(),
        }
    }
}
