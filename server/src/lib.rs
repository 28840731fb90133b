//! The `doyen` program, and the metadata stores for users of the cluster library.
//!
//! [`store`] is the only module that is meant for other programs. Without the default feature
//! `server`, it is all that is built.

// The top layers, from the lowest: each imports only those before it. The others are in `crates/`.
#[cfg(feature = "server")]
mod client;

#[cfg(feature = "server")]
mod admin;

#[cfg(feature = "server")]
#[doc(hidden)]
pub mod app;

#[cfg(feature = "server")]
#[doc(hidden)]
pub mod cli;

mod compat;
#[cfg(feature = "fuzzing")]
#[doc(hidden)]
pub mod fuzzing;

#[doc(hidden)]
pub use compat::modules::*;
#[doc(inline)]
pub use doyen_metadata as store;
