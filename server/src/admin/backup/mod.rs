//! Backups of the metadata store and the binary store: one file, for any kind of store.
//!
//! [`create`] reads a site into a file, [`verify`] checks and describes one, and [`restore`] makes a
//! new site of one. [`repair`] does the same in place, from the records of a damaged cluster.
//! Both are tasks of [`doyen_core::jobs::recovery`], whose requests [`Requests`] carries out.
//!
//! All of this blocks, and runs on a thread of its own: a slow disk or pipe must not stall the
//! connections to the stores.

mod create;
mod format;
#[cfg(feature = "fuzzing")]
pub(crate) mod fuzzing;
mod progress;
mod repair;
mod requests;
mod restore;
mod site;
#[cfg(test)]
mod tests;
mod verify;

pub(crate) use create::create;
pub(crate) use repair::repair;
pub(crate) use requests::Requests;
pub(crate) use restore::{RestoreOptions, Restored, restore};
pub(crate) use site::Site;
pub(crate) use verify::{Summary, Verified, verify};
