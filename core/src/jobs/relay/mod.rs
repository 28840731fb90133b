//! Drivers that reach the stores through a server (rules V).
//!
//! ```text
//! driver ── Route ──────► Relay ── window ──► the stores
//!           picks a       allows only what the
//!           server        attempt's scope covers
//! ```
//!
//! With `doyen.driver-access = servers`, a driver sends its store operations to the *relay* of a
//! server. The store still arbitrates: a transaction passes unchanged, with its guards, or not at
//! all, and a lost response is an unknown outcome (W4). A relay needs no singleton and keeps
//! nothing that another server would need, so a driver can move at any time. The frames are in
//! `server/crates/relay/src/wire.rs`.
//!
//! A store login for each context would still cost a connection, and no store can say that a job's
//! user may not change. A protocol of job events between driver and server would make servers keep
//! state for drivers, and need a second kind of driver. The price of the relay is one more hop, and
//! that results and leases need a server.
//!
//! # Rules
//!
//! **V1** An attempt's *credential* is an HMAC of its context, intent and incarnation under the
//! cluster's secret. The launching server derives it, and any server can verify it. It is not
//! stored, so a launch costs no write, and the `owner` record alone revokes it. In the handshake
//! (F7) it takes the secret's place, in both directions. Such a driver shows no TLS certificate,
//! and a connection without one can prove only an attempt. Of such a driver's messages, a server
//! accepts only its own heartbeats.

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
