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
//!
//! No server is on the driver's host, so no lock file can be probed and no pid killed. The records
//! and the holder's decisions are those of client mode, but these rules differ:
//!
//! | rule | in cluster mode |
//! | --- | --- |
//! | E1, launch | replaced by M1 and M5 |
//! | E2, one driver takes the context | the lock is local to a worker and guards nothing; the `owner` record alone decides |
//! | E3, proof of death | replaced by M3 |
//! | E4, nothing outlives the driver | extended to the JVM by M2 |
//! | E5, kill, also of a lost driver | by the manager's id of the application, found by its tag (M1, M4) |
//! | E7, leases | the keeper kills the stand-in at expiry, which ends the JVM within the margin (M2) |
//! | E14, executors | the launching server kills them before it submits |
//!
//! The simulator assumes M2, M5 and the table of M3. Only integration tests check those.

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
