//! What jobs get besides their request: data files, keys of the server's file and remote class paths.

mod class_paths;
mod files;
mod job_config;
mod metricz;
