//! Drivers that reach the stores through a server (rules V).
//!
//! ```text
//! driver ── Route ──────► Relay ── window ──► the stores
//!           picks a       allows only what the
//!           server        attempt's scope covers
//! ```
//!
//! The store still arbitrates: a transaction passes unchanged, with its guards, or not at all. A
//! server keeps nothing that another server would need, so a driver can move at any time.

mod evidence;
mod file_rights;
mod merge;
mod messages;
mod operation;
mod queue;
mod route;
mod scope;
mod server;
#[cfg(test)]
mod tests;
mod writes;

pub use file_rights::{FileRights, NamedFiles, Undecided};
pub use messages::{Denial, ObjectAccess, Request, Response};
pub use route::{LinkId, Route, RouteOutput};
pub use scope::{AttemptId, job_of_result};
pub use server::{Relay, RelayOutput};
