//! What runs outside the cluster: driver processes, their keepers, the engines of contexts.
//!
//! ```text
//! doyen server ── launches (detached) ──> doyen driver ── pipe ──> doyen keeper
//!                                          owns the lock            a subreaper; holds the lock
//!                                                                   ├── Spark's JVM
//!                                                                   └── processes of jobs
//! ```
//!
//! [`launcher::ServerLauncher`] carries out the effects of a server (`Launch`, `Verify`, `Kill`),
//! [`driver_launcher::DriverLauncher`] those of a driver. No decision about contexts or jobs is
//! made here.
//!
//! This crate is a part of the `doyen` program, not a library for users: its items may change in any
//! release.

#![allow(missing_docs, reason = "items are public only for the crates above")]

pub mod attempt;
mod base;
mod checks;
pub mod cluster;
pub mod container;
mod copies;
pub mod driver_launcher;
mod driver_setup;
pub mod environment;
pub mod files;
pub mod host_fault;
mod java_options;
mod job;
mod job_defaults;
pub mod keeper;
mod keeper_client;
pub mod kerberos;
pub mod launcher;
pub mod leftovers;
pub mod lock;
pub mod managers;
pub mod observed;
mod output;
pub mod paths;
mod pipe;
mod process_engine;
pub mod process_table;
mod program_link;
pub mod request_settings;
mod result;
mod shared_scan;
pub mod shutdown;
mod signals;
pub mod spark;
mod spark_view;
mod store_wait;
pub mod target;
pub mod variables;

use doyen_jobs::application;
use std::sync::{Mutex, MutexGuard, PoisonError};

/// Locks a mutex, also after a panic: no critical section here leaves invalid state.
fn held<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
