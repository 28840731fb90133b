//! Callbacks of jobs.
