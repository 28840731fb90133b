//! The `doyen` program, and the metadata stores for users of the cluster library.
//!
//! [`store`] is the only module that is meant for other programs. Without the default feature
//! `server`, it is all that is built.

// The layers, from the lowest: each imports only those before it.
#[doc(hidden)]
pub mod support;

mod net;

#[doc(hidden)]
pub mod storage;

#[cfg(feature = "server")]
mod auth;

#[cfg(feature = "server")]
#[doc(hidden)]
pub mod config;

#[cfg(feature = "server")]
#[doc(hidden)]
pub mod engine;

#[cfg(feature = "server")]
mod tasks;

#[cfg(feature = "server")]
mod service;

#[cfg(feature = "server")]
#[doc(hidden)]
pub mod api;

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
pub use storage::metadata as store;
