//! `doyen-sim merge`.
