//! The tests of the crate and of its program, in one binary: each further one would be linked
//! separately.
#![allow(clippy::unwrap_used, reason = "a test reports a failure by panicking")]

mod command_line;
mod engine;
mod store;
