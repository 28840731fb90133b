//! Deterministic simulation of Doyen clusters.
//!
//! A [`schedule`] lists the servers, the client requests and the faults of one run. A [`backend`]
//! runs the production state machines of `doyen-core` in the simulated environment and
//! reports everything that happens as a trace. Oracles check that trace, and [`run`] does all
//! this for many schedules.
//!
//! The same schedule gives the same run: events have a total order, and every random number comes
//! from a stream of its own purpose.
//!
//! To simulate your own code in place of the job server, start at [`service`].
//!
//! # Example
//!
//! Kill the singleton holder of three servers, and check the run with every oracle:
//!
//! ```
//! use doyen_sim::backend::direct::Direct;
//! use doyen_sim::judge::Verdict;
//! use doyen_sim::run::trial::trial;
//! use doyen_sim::schedule::format;
//!
//! let text = r#"
//!     format = 1
//!     rules = 10
//!     seed = 7
//!     servers = [{ name = "s1" }, { name = "s2" }, { name = "s3" }]
//!     workload = [{ at = "10s", server = "youngest", request = "create-context", context = "etl" }]
//!     faults = [{ at = "10.001s", until = "15s", kind = "crash", target = "singleton-host" }]
//! "#;
//! let schedule = format::read("take-over.toml", text)?;
//!
//! let first = trial(&Direct, &schedule)?;
//! assert_eq!(first.verdict, Verdict::Pass);
//!
//! let second = trial(&Direct, &schedule)?;
//! assert_eq!((second.events, second.simulated), (first.events, first.simulated));
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
#![forbid(unsafe_code)]

mod availability;
pub mod backend;
mod classic;
#[doc(hidden)]
pub mod cli;
mod compat;
#[doc(hidden)]
pub mod coverage;
#[doc(hidden)]
pub mod env;
#[doc(hidden)]
pub mod explain;
mod fnv;
mod history;
pub mod judge;
mod lab;
#[doc(hidden)]
pub mod oracle;
mod panics;
mod recording;
pub mod run;
pub mod schedule;
pub mod service;
#[doc(hidden)]
pub mod shrink;
#[doc(hidden)]
pub mod story;
#[doc(hidden)]
pub mod trace;

#[doc(hidden)]
pub use compat::*;
