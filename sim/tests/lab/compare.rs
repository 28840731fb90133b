//! `doyen-sim compare`.
