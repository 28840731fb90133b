//! Debug builds and the simulator check the state machines after each step, in functions named
//! `check_invariants`. These relate a process's own fields to each other, so no input from a peer,
//! a user or the store can violate them.

/// A check that scans a table is skipped beyond this size, or large tests would take quadratic time.
pub(crate) const SCANNED_MAX: usize = 32;
