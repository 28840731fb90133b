//! Data files and remote class paths.
