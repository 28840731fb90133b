//! The direct backend: runs are repeatable, every fault takes effect and is undone, and edge cases
//! behave as on real hosts.

mod accidents;
mod faults;
mod repeat;
mod task_crash_points;
mod trace;
