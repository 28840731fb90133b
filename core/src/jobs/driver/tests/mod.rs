//! Scenario tests of one driver, and invariants that hold for any input.

mod contact;
mod ending;
mod jobs;
mod laws;
mod queue;
mod restart;
mod store;
mod supervision;
mod take;
mod world;
