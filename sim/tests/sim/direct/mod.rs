//! The direct backend: runs are repeatable, every fault hits and is taken back, and what happens at
//! the edges is what happens on real hosts.

mod accidents;
mod faults;
mod repeat;
mod task_crash_points;
mod trace;
