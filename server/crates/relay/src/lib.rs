//! Drivers' access to both stores through any server. Its decisions are those of
//! [`doyen_core::jobs::relay`]; this crate moves the bytes.
//!
//! This crate is a part of the `doyen` program, not a library for users: its items may change in any
//! release.
//!
//! A driver's credential ([`doyen_core::jobs::relay`] has its rights) leaves these risks. Code that
//! holds it can forge the states, results and logs of its context's jobs, keep the store busy, and
//! make a backup list its missing objects as problems. For Spark Connect, a server sends a fixed
//! greeting to the address that the driver names. After a lost attempt it kills the Spark
//! application that the driver named, unless that has another context's tag.
//!
//! An idle context costs one commit and 7 reads a minute, or 4 and 10 with a lease. So 10,000 of
//! them need 167 or 667 commits a second, which fill a quarter of PostgreSQL's turns at a commit
//! time of 96 or 24 ms. With direct access each commit needs a turn of its own, which sets the
//! limit at 6 or 1.5 ms. Each of three servers confirms 2,500 heartbeats a second, and has 15,000
//! open files after the loss of another. All this is calculated from the counts at 1,000 contexts.

#![allow(missing_docs, reason = "items are public only for the crates above")]

pub mod driver;
pub mod server;
mod wire;
