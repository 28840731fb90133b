//! The parts of the `doyen` program: configuration, command line, stores, engines and the REST layer.
//!
//! Without the default feature `server`, only the metadata stores of [`store`] are built.

#[cfg(feature = "server")]
mod backup;
#[cfg(feature = "server")]
pub mod binaries;
#[cfg(feature = "server")]
pub mod cli;
#[cfg(feature = "server")]
pub mod config;
#[cfg(feature = "server")]
pub mod engine;
#[cfg(feature = "server")]
pub mod exit;
#[cfg(feature = "fuzzing")]
#[doc(hidden)]
pub mod fuzzing;
#[cfg(feature = "server")]
pub mod http;
#[cfg(feature = "server")]
mod import;
#[cfg(feature = "server")]
mod login;
mod named_file;
#[cfg(feature = "server")]
mod observe;
pub mod rotated;
#[cfg(feature = "server")]
pub mod run;
#[cfg(feature = "server")]
mod spark_settings;
pub mod store;
mod task_runner;
mod tls;
