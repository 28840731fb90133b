//! The files that a driver gets for its jobs, and the results that it stores.

pub(crate) mod data_files;
pub(crate) mod fetch;
pub(crate) mod url;
