//! Spark's cluster deploy mode: a cluster manager places a context's JVM, which starts its driver
//! (rules M1 to M5).
//!
//! ```text
//! doyen server ── submits ──> cluster manager ── starts ──> JVM (doyen.host.Bootstrap)
//!      ▲                                                     └─ doyen sidecar
//!      └────────── staging port: program, package ─────────────┘ └─ doyen driver ─ keeper
//! ```
//!
//! [`ClusterLauncher`] carries out a server's effects for such contexts. When to submit, what
//! proves a death and what is killed is decided in [`doyen_core::jobs::application`].

mod clusters;
mod jar_dir;
mod launch;
mod launcher;
mod package;
mod reach;
mod reaper;
pub mod sidecar;
mod staging;
mod tag_jar;

pub use launcher::{ClusterLauncher, ClusterMode, ClusterSetup};
