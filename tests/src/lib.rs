//! Whole-program tests on real parts, and what they share with the demo and the benches:
//! clusters of real `doyen` processes on loopback, calls over HTTP, faults, and what is left over.

// `needs` names this crate, also in its own tests.
#[cfg(test)]
extern crate self as doyen_tests;

pub mod api;
pub mod application_control;
pub mod application_losses;
pub mod applications;
pub mod browser;
pub mod built;
pub mod certificates;
pub mod cli;
pub mod cluster;
pub mod events;
pub mod fixtures;
pub mod follow;
pub mod hosts;
pub mod http;
pub mod jvm;
pub mod leftovers;
pub mod livy;
pub mod load;
pub mod lost_commits;
pub mod needs;
pub mod ports;
pub mod procfs;
pub mod program;
pub mod running;
pub mod services;
pub mod site;
pub mod spin;
pub mod task;
pub mod wait;
pub mod wheel;

pub use doyen_test_macros::needs;
