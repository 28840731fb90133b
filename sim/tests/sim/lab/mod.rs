//! The laboratory: baseline, strategies, comparisons, exploration and shards.

mod classic;
mod compare;
mod explore;
mod failure_files;
mod merge;
mod recorder;
mod strategies;
