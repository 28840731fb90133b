//! The laboratory: baseline, strategies, comparisons, exploration and shards.
#![allow(clippy::unwrap_used, reason = "a test reports a failure by panicking")]

mod classic;
mod compare;
mod explore;
mod merge;
mod recorder;
mod strategies;
