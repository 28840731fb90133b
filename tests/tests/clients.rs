//! Clients against real servers: the command line, Python, and the OpenAPI document.

mod commands;
mod failover;
mod logins;
mod openapi;
mod python;
mod sql;
mod support;
