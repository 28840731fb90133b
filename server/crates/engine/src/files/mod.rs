//! The files that a driver gets for its jobs, and the results that it stores.

pub mod data_files;
pub mod fetch;
pub mod url;
