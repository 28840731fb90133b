//! The tests of the simulator that need no madsim, as one program, which is linked only once.
#![allow(clippy::unwrap_used, reason = "a test reports a failure by panicking")]

mod book;
mod cli;
mod common;
mod contexts;
mod corpus;
mod direct;
mod files;
mod golden;
mod lab;
mod large_cluster;
mod pasted;
mod ready;
mod service;
mod stories;
mod supervision;
mod sweep;
