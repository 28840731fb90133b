//! Placement, configured contexts, reset and time limits of contexts.
