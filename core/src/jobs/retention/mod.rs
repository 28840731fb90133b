//! Deletes what nothing needs any more: unreferenced objects ([`Sweep`]), and what drivers published
//! for jobs and contexts that have left the history ([`ReportCleanup`]).
//!
//! The history itself is deleted by the supervisor, under its fence. These tasks need none: what may
//! go does not depend on who asks, so two holders that run them at once do no harm.

mod references;
mod reports;
mod sweep;

pub use references::class_path_objects;
pub use reports::ReportCleanup;
pub use sweep::{Sweep, SweepPolicy};

use std::time::Duration;

/// A request to the binary store, or about this server.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum StorageRequest {
    /// Whether this server holds the singleton.
    IsHolder,
    /// One page of objects, after the end of an earlier page.
    List(Option<String>),
    /// Delete this object.
    Delete(String),
    /// Delete this object, if it was last stored at least so long ago.
    DeleteOlder(String, Duration),
}

/// The response to a [`StorageRequest`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum StorageResponse {
    /// Whether this server holds the singleton.
    IsHolder(bool),
    /// Objects with their ages, and where the next page begins.
    Page(Vec<(String, Duration)>, Option<String>),
    /// Whether the object is gone.
    Deleted(bool),
    /// The binary store failed.
    Failed(String),
}
