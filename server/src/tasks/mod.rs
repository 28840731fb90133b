//! A server's background tasks. Core decides; these carry out its steps.

pub(crate) mod backlog;
pub(crate) mod callbacks;
pub(crate) mod credentials;
pub(crate) mod log_cleanup;
pub(crate) mod lost_drivers;
pub(crate) mod recorder;
mod supervisor;
pub(crate) mod sweep;

pub(crate) use supervisor::Supervisor;
