//! Stops a server's drivers before it exits (`doyen.stop-drivers`, rule E15).
//!
//! # Rules
//!
//! **E15** With `doyen.stop-drivers`, a server that has left the cluster or was downed terminates
//! the drivers that it launched, also before a restart with the same address and data directory,
//! and waits for their exit. After 10 s it terminates their keepers, and after 5 s more it exits
//! anyway. Each driver records a failure, which a restart policy covers.

use super::attempt::{has_ended, kill_marked, open};
use super::environment::{ATTEMPT, STOPS_WITH};
use super::leftovers::standing;
use super::process_table::{all, marked, session_of, variable_of};
use super::spark::compiler;
use doyen_core::identity::{Address, ContextId};
use rustix::process::{Signal, pidfd_send_signal};
use std::os::fd::OwnedFd;
use std::path::Path;
use std::time::{Duration, Instant};

/// How long jobs and engines get to end gracefully.
const GRACEFUL_TIMEOUT: Duration = Duration::from_secs(10);
/// The further time for the keeper's kill and the driver's last write.
const RECORD_TIMEOUT: Duration = Duration::from_secs(5);

/// Terminates the drivers that the server of this address has launched, and waits until they have
/// recorded their end and exited. Blocks for up to 15 s.
pub fn stop_drivers(data_dir: &Path, server: &Address) {
    // A driver that was just launched holds no lock yet.
    let mut drivers = marked_children(&[std::process::id()]);
    let server = server.to_string();
    let mut earlier = drivers_of(&standing(data_dir), |address| address == server);
    earlier.retain(|(pid, _)| drivers.iter().all(|(child, _)| child != pid));
    drivers.extend(earlier);
    if drivers.is_empty() {
        return;
    }
    tracing::info!(drivers = drivers.len(), "stopping this server's drivers");
    stop(drivers);
}

/// Stops the drivers of a data directory that has no server any more, and kills what is left of
/// their attempts. Blocks for up to 20 s.
pub fn stop_attempts(data_dir: &Path) {
    let contexts = standing(data_dir);
    if contexts.is_empty() {
        return;
    }
    stop(drivers_of(&contexts, |_| true));
    let is_wanted = |mark: &str| is_of(mark, &contexts);
    let left = marked(is_wanted).into_iter();
    let left: Vec<_> = left.filter_map(|pid| Some((pid, open(pid)?))).collect();
    for (pid, _) in &left {
        kill_marked(*pid, is_wanted);
    }
    outlasting(left, RECORD_TIMEOUT);
}

/// Stops the compilers of the JVM part that work in this folder, which outlive whoever started them (E16).
pub fn stop_compilers(folder: &Path) {
    let is_compiler = |pid: u32| compiler::works_in(pid, folder);
    let found = all().into_keys().filter(|pid| is_compiler(*pid));
    let found = found.filter_map(|pid| Some((pid, open(pid)?)));
    let found: Vec<_> = found.filter(|(pid, _)| is_compiler(*pid)).collect();
    // The session's leader is the shell that cleans up after the compiler.
    for (pid, handle) in &found {
        if session_of(*pid) != Some(*pid) {
            let _ = pidfd_send_signal(handle, Signal::KILL);
        }
    }
    outlasting(found, RECORD_TIMEOUT);
}

/// # Errors
/// The kernel has no handles of processes, without which nothing here finds any.
pub fn require_process_handles() -> Result<(), &'static str> {
    let missing =
        "this kernel has no pidfd_open, with which Doyen stops processes: use Linux 5.3 or later";
    open(std::process::id()).map(drop).ok_or(missing)
}

/// Terminates the process that `find` names, and kills it if it outlasts the timeout. `find` is asked
/// again once the handle is open, so that a reused pid cannot redirect the signals.
pub fn stop_process(find: impl Fn() -> Option<u32>, timeout: Duration) {
    let found = find().and_then(|pid| Some((pid, open(pid)?)));
    let found = Vec::from_iter(found.filter(|(pid, _)| find() == Some(*pid)));
    terminate(&found);
    for (_, handle) in outlasting(found, timeout) {
        let _ = pidfd_send_signal(&handle, Signal::KILL);
        has_ended(&handle, RECORD_TIMEOUT);
    }
}

/// The drivers of these contexts that stop with a server whose address is wanted.
fn drivers_of(contexts: &[ContextId], is_wanted: impl Fn(&str) -> bool) -> Vec<(u32, OwnedFd)> {
    let processes = marked(|mark| is_of(mark, contexts)).into_iter();
    processes
        .filter_map(|pid| Some((pid, open(pid)?)))
        .filter(|(pid, _)| variable_of(*pid, STOPS_WITH).is_some_and(|it| is_wanted(&it)))
        .collect()
}

fn is_of(mark: &str, contexts: &[ContextId]) -> bool {
    let context = mark.split('/').next();
    contexts.iter().any(|it| Some(it.as_str()) == context)
}

fn stop(drivers: Vec<(u32, OwnedFd)>) {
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
