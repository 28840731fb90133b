//! The madsim backend: the real runtime in simulated time. `cargo xtask madsim test -p doyen-sim`.
#![cfg(madsim)]
#![allow(clippy::unwrap_used, reason = "a test fails by its panic")]
#![allow(
    clippy::disallowed_methods,
    reason = "each run has a thread of its own"
)]

mod crash_points;
mod equal;
mod faults;
mod jobs;
mod judged;
mod service;
mod watcher;
