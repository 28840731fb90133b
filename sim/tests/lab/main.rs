//! The laboratory: baseline, strategies, comparisons, exploration, guided search and shards.
#![allow(clippy::unwrap_used, reason = "a test reports a failure by panicking")]

mod classic;
mod compare;
mod explore;
mod guided;
mod merge;
mod recorder;
mod strategies;
