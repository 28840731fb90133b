//! A run, written down: members, configuration, workload, faults, seeds (design.md 6).
//!
//! A seed is only a generator of a schedule; what is kept, shrunk and replayed is the schedule.

pub mod acts;
mod aim;
pub mod check;
mod combos;
mod combos_of_work;
mod combos_of_writes;
mod draw;
mod edges;
pub mod fairness;
mod fault;
pub mod format;
#[cfg(test)]
mod format_tests;
pub mod generate;
#[cfg(test)]
mod generate_tests;
mod hasten;
pub mod model;
mod path;
pub mod profile;
pub mod settings;
mod stream;
pub mod swarm;
mod tagged;
mod text;
pub mod topology;
mod vary;
mod words;
mod workload;
