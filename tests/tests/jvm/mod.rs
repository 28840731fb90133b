//! Scala and Java jobs on real Spark, and what they share with Python jobs.

mod class_archive;
mod class_paths;
mod data_files;
mod endings;
mod factories;
mod install;
mod jobs;
pub(crate) mod libraries;
mod linkage;
mod ports;
mod python;
mod reload;
mod restart;
mod settings;
mod statements;
mod support;
mod threads;
mod wheels;
