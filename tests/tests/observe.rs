//! Logs, progress, events and paging.
