//! The laboratory: baseline, strategies, comparisons, exploration and shards.

mod classic;
mod compare;
mod explore;
mod merge;
mod recorder;
mod strategies;
