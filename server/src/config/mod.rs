//! Configuration: HOCON with spark-jobserver's keys, and Doyen's own under `doyen { }`.
//!
//! [`parse_file`] turns texts into trees that know where each value was written. The table of
//! [`keys`] says which keys exist and reads them. [`settings`] is what the program uses, and
//! [`report`] is what operators see.

mod aliases;
mod args;
mod checks;
mod configuration;
mod context_defaults;
mod defaults;
pub(crate) mod effective;
pub(crate) mod features;
#[cfg(any(test, feature = "fuzzing"))]
mod fuzzing;
mod hocon;
mod key;
#[cfg(test)]
mod mutation_tests;
pub(crate) mod predecessor;
mod protection;
pub(crate) mod spark_settings;
mod spray;
mod stores;
mod times;
mod units;
mod values;

pub mod keys;
pub mod report;
pub mod settings;

pub use args::ConfigArgs;
pub(crate) use checks::is_loopback;
pub(crate) use configuration::{Configuration, Scope};
#[cfg(feature = "fuzzing")]
pub(crate) use fuzzing::access_settings;
pub use hocon::fault::{BodyError, Fault, Origin, Sources};
pub use hocon::value::{Located, Tree};
pub use hocon::{BODY_MAX, DEPTH_MAX, Document, parse_file, parse_untrusted};
pub(crate) use hocon::{Input, Snapshot, body_to_json};
pub use key::{Effect, KeyDoc, Kind, Typed};
pub use keys::key_table;
pub use report::{ConfigErrors, Problem, Report};
pub use settings::{BinaryKind, Settings, StoreKind};
pub use units::duration;
pub use values::Source;

/// The path of these items in release 0.1.
#[doc(hidden)]
pub mod hocon_guard {
    pub use super::hocon::{Document, parse_file, parse_untrusted};
}
