//! A model of the transactions on the five cluster records. It is not a promised API.
//!
//! [`Step::transaction`] defines what a server may send, given what it has read. Stateright
//! explores these steps in `tests/checker`, and the simulator's oracle `model_conformance` requires
//! each simulated transaction to be one of them. See `docs/src/simulation/coverage.md`.
//!
//! The real `Node` is not checked directly. It holds the time of each heartbeat, deadlines, gossip
//! versions and counters of tickets and transactions. Almost no two runs reach the same state, so a
//! search would not end.
//!
//! The model has no time and no failure detector, and lets any removal go without the guard on
//! `split`. It leaves out heartbeats, gossip, the side that an announcement lists, and a damaged
//! store (F9 to F13). The holder's writes to contexts, jobs and drivers are one step; the oracle
//! `guarded_writes` checks that they carry its fence.

mod records;
mod step;

pub use records::{
    Challenge, Guard, Record, Records, Roster, Server, Singleton, Split, Transaction,
};
pub use step::{Baseline, Join, Step};
