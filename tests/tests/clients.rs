//! Clients against real servers: the command line, Python, and the OpenAPI document.

mod commands;
mod data;
mod failover;
mod guidance;
mod livy_batches;
mod livy_exact;
mod livy_kerberos;
mod livy_outputs;
mod livy_sessions;
mod logins;
mod openapi;
mod overload;
mod python;
mod rerun;
mod sql;
mod starts;
mod support;
mod wrong_url;
