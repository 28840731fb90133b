//! Configuration: HOCON with spark-jobserver's keys, and Doyen's own under `doyen { }`.
//!
//! Each group imports only those before it:
//!
//! | modules | job |
//! | --- | --- |
//! | `spark_settings` | which settings of a context go to Spark, and which are secret |
//! | `hocon` | turns texts into trees that know where each value was written |
//! | `key`, `values`, `types`, [`report`], `checks` | a key, the values of all, the released types, and what operators see |
//! | `features`, `stores`, `times`, `context_defaults` | one module for each section: reads and checks its keys |
//! | [`keys`], `document`, `reader`, `protection`, `context_settings`, `versioned_defaults` | the whole table of keys, and what needs it |
//! | [`subjects`], `configuration` | reads all of it once, into one private value with a part for each subject |
//! | [`settings`], `drivers`, `job_defaults` | what is derived from that value for library users, drivers and jobs |
//!
//! This crate is a part of the `doyen` program, not a library for users: its items may change in any
//! release.

#![allow(missing_docs, reason = "items are public only for the crates above")]

mod aliases;
mod args;
mod checks;
mod configuration;
mod context_defaults;
pub mod context_settings;
mod defaults;
mod document;
pub mod drivers;
pub mod effective;
pub mod features;
#[cfg(any(test, feature = "fuzzing"))]
mod fuzzing;
mod hocon;
mod job_defaults;
mod key;
#[cfg(test)]
mod mutation_tests;
pub mod predecessor;
mod protection;
mod reader;
pub mod reload;
pub mod spark_settings;
mod spray;
mod stores;
pub mod subjects;
mod times;
pub(crate) mod types;
mod units;
mod values;
pub mod versioned_defaults;

pub mod keys;
pub mod report;
pub mod settings;

pub use args::ConfigArgs;
pub use checks::is_loopback;
pub use configuration::{Configuration, Scope};
pub use context_defaults::PYTHON as PYTHON_KEY;
pub use document::parse_file;
#[cfg(any(test, feature = "fuzzing"))]
pub use fuzzing::access_settings;
pub use hocon::fault::{BodyError, Fault, Origin, Sources};
pub use hocon::value::{Located, Tree};
pub use hocon::{BODY_MAX, DEPTH_MAX, Document, parse_untrusted};
pub use hocon::{Hidden, Input, Snapshot, body_to_json, hidden_in_body};
pub use key::{Effect, KeyDoc, Kind, Typed};
pub use keys::key_table;
pub use report::{ConfigErrors, Problem, Report, Source};
pub use types::{BinaryKind, Settings, StoreKind};
pub use units::duration;
