//! The tests of the crate and of its program, as one program: each further one is linked anew.
#![allow(clippy::unwrap_used, reason = "a test reports a failure by panicking")]

mod command_line;
mod engine;
mod store;
