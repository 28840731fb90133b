//! What all doors on the HTTP port share: connections, logins, bodies and the forms of responses.

pub mod access;
pub(super) mod admission;
pub(super) mod body;
pub(super) mod browser;
pub(super) mod connections;
pub(super) mod error_code;
pub(super) mod guard;
pub(super) mod held;
pub(super) mod open;
pub(super) mod reply;
pub mod request;
pub(super) mod route;
pub(super) mod server;
pub(super) mod settings;
pub(super) mod stale;
mod stall;
pub(super) mod unread;
