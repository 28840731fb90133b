//! Stops a server's drivers before it exits (`doyen.stop-drivers`, rule E15).
//!
//! # Rules
//!
//! **E15** With `doyen.stop-drivers`, a server that has left the cluster or was downed terminates
//! the drivers that it launched, and waits for their exit. After 10 s it terminates their keepers,
//! and after 5 s more it exits anyway. Each driver records a failure, which a restart policy
//! covers.

use super::attempt::{has_ended, open};
use super::environment::ATTEMPT;
use super::process_table::{all, variable_of};
use rustix::process::{Signal, pidfd_send_signal};
use std::os::fd::OwnedFd;
use std::time::{Duration, Instant};

/// How long jobs and engines get to end gracefully.
const GRACEFUL_TIMEOUT: Duration = Duration::from_secs(10);
/// The further time for the keeper's kill and the driver's last write.
const RECORD_TIMEOUT: Duration = Duration::from_secs(5);

/// Terminates the drivers that this process launched, and waits until they have recorded their end
/// and exited. Blocks for up to 15 s.
pub fn stop_drivers() {
    let drivers = marked_children(&[std::process::id()]);
    if drivers.is_empty() {
        return;
    }
    tracing::info!(drivers = drivers.len(), "stopping this server's drivers");
    terminate(&drivers);
    let slow = outlasting(drivers, GRACEFUL_TIMEOUT);
    // A terminated keeper kills its engine and jobs, which lets the driver go on.
    let pids: Vec<u32> = slow.iter().map(|(pid, _)| *pid).collect();
    terminate(&marked_children(&pids));
    let left = outlasting(slow, RECORD_TIMEOUT).len();
    if left > 0 {
        tracing::warn!(
            drivers = left,
            "drivers have not recorded their end in time: they are paused, or lack the store"
        );
    }
}

/// The children of these processes that belong to an attempt; the embedded store does not.
fn marked_children(parents: &[u32]) -> Vec<(u32, OwnedFd)> {
    let children = all().into_iter();
    children
        .filter(|(_, entry)| parents.contains(&entry.parent))
        .filter_map(|(pid, _)| Some((pid, open(pid)?)))
        .filter(|(pid, _)| variable_of(*pid, ATTEMPT).is_some())
        .collect()
}

fn terminate(processes: &[(u32, OwnedFd)]) {
    for (_, handle) in processes {
        let _ = pidfd_send_signal(handle, Signal::TERM);
    }
}

/// The processes that still run after this time.
fn outlasting(mut processes: Vec<(u32, OwnedFd)>, timeout: Duration) -> Vec<(u32, OwnedFd)> {
    let deadline = Instant::now() + timeout;
    let left = || deadline.saturating_duration_since(Instant::now());
    processes.retain(|(_, handle)| !has_ended(handle, left()));
    processes
}
