//! The HTTP interface, with test doubles for the cluster and the stores.

mod access;
mod batches;
mod binaries;
mod budgets;
mod console;
mod contexts;
mod damage;
mod doubles;
mod events;
mod generic;
mod jobs;
mod large_sites;
mod secrets;
mod sockets;
mod stale;
mod submit;
mod support;
