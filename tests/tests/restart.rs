//! Restart policies and forced deletion.
