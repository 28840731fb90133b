//! The real stores of binaries, and the local cache in front of them.

pub mod apart;
pub mod cache;
pub mod checked;
mod chunks;
pub mod copying;
pub mod environment;
pub mod files;
pub mod hdfs;
mod monitor;
pub mod postgres;
mod removal;
pub mod s3;
mod temporary;

/// Whether an error of a binary store may go away without an operator's action.
pub const fn is_transient(kind: std::io::ErrorKind) -> bool {
    use std::io::ErrorKind::{
        BrokenPipe, ConnectionAborted, ConnectionRefused, ConnectionReset, TimedOut, UnexpectedEof,
    };
    matches!(
        kind,
        BrokenPipe
            | ConnectionAborted
            | ConnectionRefused
            | ConnectionReset
            | TimedOut
            | UnexpectedEof
    )
}
