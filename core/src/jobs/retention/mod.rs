//! Deletes unneeded data: unreferenced objects ([`Sweep`]), and the reports that drivers published
//! for jobs and contexts that have left the history ([`ReportCleanup`]).
//!
//! The supervisor deletes the history itself, under its fence. These tasks need no fence: what may
//! be deleted does not depend on which server decides, so two holders can safely run them at once.
//!
//! # Rules
//!
//! **O5** The holder deletes the history after `dao-cleanup-after`, under its fence, and then the
//! objects of the deleted jobs. It deletes a log or another report of a driver when two reads find
//! neither its job nor its context.

mod references;
mod reports;
mod sweep;
#[cfg(test)]
mod tests;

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
    /// List one page of objects, starting after an earlier page.
    List(Option<String>),
    /// Delete this object.
    Delete(String),
    /// Delete this object, if it was last stored at least this long ago.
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
