//! `doyen-sim explore`.
