//! Engines, keepers and launchers, with real processes.

mod attempt;
mod harness;
mod keeper;
mod process;
mod roles;
mod sharing;
mod spark;
