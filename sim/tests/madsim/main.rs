//! The madsim backend: the real runtime in simulated time. `cargo xtask madsim test -p doyen-sim`.
#![cfg(madsim)]
#![allow(clippy::unwrap_used, reason = "a test fails by its panic")]

mod accidents;
mod equal;
mod faults;
mod jobs;
mod judged;
mod watcher;
