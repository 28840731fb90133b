//! The direct backend: runs are repeatable, every fault takes effect and is undone, and edge cases
//! behave as on real hosts.

mod crash_points;
mod faults;
mod repeat;
mod task_crash_points;
mod trace;
