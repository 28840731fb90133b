//! A schedule describes one run: servers, settings, client requests, faults and random seeds.
//!
//! [`model`] has its types, [`format`](mod@format) reads and writes it, and [`generate`] derives
//! one from a seed. A seed only generates a schedule: the schedule is what is kept, shrunk and
//! replayed.
//!
//! The book's pages "Schedule format" and "Suite format" are generated from the comments of the
//! types here, by `tests/tests/reference/schedule.rs`. Write those comments for somebody who edits
//! a file.
//!
//! People read, edit, diff and keep schedules, so they are TOML in one canonical form. HOCON files
//! are not self-contained, JSON has no multi-line text, YAML is fragile in review, and a program
//! cannot shrink a Rust test. TOML limits seeds to 2⁶³ − 1.

pub mod check;
pub(crate) mod coverage_point;
pub mod crash_point;
pub(crate) mod delays;
pub(crate) mod distance;
pub mod fairness;
mod fault;
pub mod format;
pub mod generate;
pub(crate) mod load;
pub(crate) mod measures;
pub mod model;
pub(crate) mod names;
pub(crate) mod options;
mod path;
pub(crate) mod properties;
pub(crate) mod quotas;
pub(crate) mod second_fault;
pub mod settings;
mod tagged;
pub(crate) mod users;
mod words;

#[doc(hidden)]
pub use crate::compat::in_schedule::*;
