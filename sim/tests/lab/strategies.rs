//! Split-brain strategies.
