//! The job server: the first user of [`crate::cluster`].
//!
//! Every [`server`] runs a gateway, which writes clients' requests as records and answers from
//! them. The holder of the singleton also runs the supervisor, which decides about contexts. A
//! [`driver`] is a process of its own: it owns one context and runs its jobs.

mod agent;
pub mod application;
#[doc(hidden)]
pub mod budget;
pub mod callback;
#[doc(hidden)]
pub mod catalog;
#[doc(hidden)]
pub mod coalescing;
#[doc(hidden)]
pub mod compilation;
#[doc(hidden)]
pub mod configured;
mod contacts;
#[doc(hidden)]
pub mod drain;
pub mod driver;
#[doc(hidden)]
pub mod end_cause;
mod gateway;
#[doc(hidden)]
pub mod host_report;
#[doc(hidden)]
pub mod livy;
#[doc(hidden)]
pub mod lost_drivers;
#[doc(hidden)]
pub mod proof;
mod purpose;
#[doc(hidden)]
pub mod quota;
#[doc(hidden)]
pub mod recovery;
#[doc(hidden)]
pub mod relay;
#[doc(hidden)]
pub mod reset;
#[doc(hidden)]
pub mod retention;
#[doc(hidden)]
pub mod sequence;
pub mod server;
mod settings;
#[doc(hidden)]
pub mod submission;
mod supervisor;
#[doc(hidden)]
pub mod task;
#[doc(hidden)]
pub mod tokens;

#[doc(hidden)]
pub use application::executors;
#[cfg(test)]
pub(crate) use contacts::DRIVERS_MAX;
