//! Whole programs on real parts: one program of tests, so that those that wait run beside others.
//!
//! One topic a file: `cargo xtask test -- site::`.
#![allow(clippy::unwrap_used, reason = "a test reports a failure by panicking")]

#[macro_use(needs)]
extern crate doyen_tests;

mod access;
mod analysts;
mod applications;
mod backup;
mod bad_input;
mod bad_start;
mod basics;
mod broken_hosts;
mod callbacks;
mod clients;
mod cluster_managers;
mod cluster_mode;
mod connect;
mod connections;
mod console;
mod containers;
mod data;
mod deploy;
mod dev;
mod doctor;
mod doors;
mod driver_access;
mod drivers;
mod explain;
mod failover;
mod guide;
mod ha_document;
mod hdfs;
mod headroom;
mod health;
mod history;
mod hocon;
mod import;
mod jvm;
mod keys;
mod lifecycle;
mod limits;
mod metrics;
mod no_spark;
mod object_stores;
mod observe;
mod packages;
mod plain_spark;
mod postgres;
mod preflight;
mod process_table;
mod projects;
mod recorder;
mod reference;
mod restart;
mod run_queue;
mod secured_site;
mod shards;
mod silence;
mod site;
mod spares;
mod spark;
mod store;
mod strategies;
mod streams;
mod texts;
mod tls;
mod upgrade;
mod vanished;
mod verbs;
mod zookeeper;
