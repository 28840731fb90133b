//! Drivers' access to both stores through any server. Its decisions are those of
//! [`doyen_core::jobs::relay`]; this crate moves the bytes.
//!
//! This crate is a part of the `doyen` program, not a library for users: its items may change in any
//! release.

#![allow(missing_docs, reason = "items are public only for the crates above")]

pub mod driver;
pub mod server;
mod wire;
