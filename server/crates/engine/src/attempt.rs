//! Proof of an attempt's death, and its kill (rules E3, E5).
//!
//! This collects the evidence; [`doyen_core::jobs::proof`] judges it.

use super::container::PidNamespace;
use super::environment::{ATTEMPT, mark};
use super::keeper::log::newest_of;
use super::lock::{DriverLock, LockState, Signature, has_clean_end, inspect, probe};
use super::paths::{DriverFolder, tail_of};
use super::process_table::{self, boot_id, host_id, in_container};
use doyen_core::identity::{ContextId, Incarnation};
use doyen_core::input::{EffectReport, Verdict};
use doyen_core::jobs::proof::{Evidence, Lock, Place};
use doyen_core::records::context::{Owner, ProcessId};
use doyen_support::errors::named;
use doyen_support::retry::RetryPolicy;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::process::{Pid, PidfdFlags, Signal, pidfd_open, pidfd_send_signal};
use std::io;
use std::os::fd::OwnedFd;
use std::path::Path;
use std::time::{Duration, Instant};

/// How much of the driver's and of the engine's log goes into a report.
const LAST_OUTPUT_BYTES: u64 = 4 * 1024;
/// How long a driver may take to end after SIGTERM (E5).
const TERMINATE_WITHIN: Duration = Duration::from_secs(2);
/// How long the keeper may take to end its children, once its driver is gone (E4).
const KEEPER_WITHIN: Duration = Duration::from_secs(5);

/// Where a recorded process ran, relative to this one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Origin {
    /// Only here do its pid and start time mean anything.
    ThisNamespace,
    OtherNamespace(PidNamespace),
    EarlierBoot,
    Unknown,
}

impl Origin {
    fn of(process: &ProcessId) -> Self {
        let (boot, namespace) = PidNamespace::split(&process.boot);
        let (own_boot, Ok(own_namespace)) = (boot_id(), PidNamespace::own()) else {
            return Self::Unknown;
        };
        if boot.is_empty() || own_boot.is_empty() {
            Self::Unknown
        } else if boot == own_boot && namespace == own_namespace {
            Self::ThisNamespace
        } else if boot == own_boot {
            Self::OtherNamespace(namespace)
        } else if process.host == host_id() && own_namespace.is_initial() && !in_container() {
            // A container takes its machine id, name and volume along to another machine.
            Self::EarlierBoot
        } else {
            Self::Unknown
        }
    }

    const fn is_this_kernel(self) -> bool {
        matches!(self, Self::ThisNamespace | Self::OtherNamespace(_))
    }
}

/// Checks whether an attempt's processes are gone. Blocks for some milliseconds, or for up to 5 s
/// if a dead driver's descendants are still running.
#[must_use]
pub fn verify(data_dir: &Path, context: &ContextId, owner: Option<&Owner>) -> EffectReport {
    let (verdict, last_output) = match DriverFolder::new(data_dir, context) {
        Ok(folder) => {
            let verdict = match owner {
                Some(owner) => {
                    end_orphans(&folder, context, owner);
                    look(data_dir, &folder, context, owner).verdict()
                }
                None => look_for_launch(&folder, context),
            };
            (verdict, last_output(&folder))
        }
        Err(e) => (Verdict::Unknown, e.to_string()),
    };
    EffectReport::Verified {
        context: context.clone(),
        driver: owner.map(|owner| owner.driver),
        verdict,
        last_output,
    }
}

/// Takes and signs a driver's lock, which [`verify`] looks at later. Blocks for up to 10 s.
pub fn take_lock(
    data_dir: &Path,
    folder: &DriverFolder,
    driver: Incarnation,
) -> io::Result<DriverLock> {
    let lock = DriverLock::take(&folder.lock())?;
    let signature = Signature {
        driver,
        ends_with_server: PidNamespace::own()?.main_process_lock(data_dir) == LockState::Held,
    };
    let signed = lock.sign(signature);
    signed.map_err(|error| named(&error, "cannot write", &folder.lock()))?;
    Ok(lock)
}

/// Kills the processes that outlive a dead driver by 5 s (E4). Its keeper normally does that,
/// unless both were killed at once.
fn end_orphans(folder: &DriverFolder, context: &ContextId, owner: &Owner) {
    let process = &owner.process;
    if Origin::of(process) == Origin::ThisNamespace
        && is_gone(process)
        && !has_clean_end(&folder.lock(), owner.driver)
    {
        end_marked(context, owner);
    }
}

/// Kills the processes with the attempt's mark, after giving its keeper time to do so.
fn end_marked(context: &ContextId, owner: &Owner) {
    let mark = mark(context, owner.driver);
    let is_its = |found: &str| found == mark;
    wait_for_keeper(&is_its);
    for pid in process_table::marked(is_its) {
        kill_marked(pid, is_its);
    }
    wait_for_exit(&is_its, Duration::from_millis(20), TERMINATE_WITHIN);
}

/// Whether its pid is unused, or belongs to another process. A failed read proves nothing.
fn is_gone(process: &ProcessId) -> bool {
    if let Some(start) = process_table::start_time_of(process.pid) {
        return start != process.start_time;
    }
    let pid = i32::try_from(process.pid).ok().and_then(Pid::from_raw);
    pid.is_none_or(|pid| {
        matches!(
            pidfd_open(pid, PidfdFlags::empty()),
            Err(rustix::io::Errno::SRCH)
        )
    })
}

/// Kills exactly this attempt's processes, then checks as [`verify`] does. Blocks for up to 10 s.
#[must_use]
pub fn kill(data_dir: &Path, context: &ContextId, owner: &Owner) -> EffectReport {
    let origin = Origin::of(&owner.process);
    if origin == Origin::ThisNamespace {
        end_driver(&owner.process, &mark(context, owner.driver));
    }
    // Unlike a pid, a mark names this attempt in every namespace that shows it.
    if origin.is_this_kernel() {
        end_marked(context, owner);
    }
    verify(data_dir, context, Some(owner))
}

/// SIGKILL to a process that carries a mark, verified after its handle was opened.
pub(super) fn kill_marked(pid: u32, is_wanted: impl Fn(&str) -> bool) {
    let Some(handle) = open(pid) else { return };
    if process_table::variable_of(pid, ATTEMPT).is_some_and(|mark| is_wanted(&mark)) {
        let _ = pidfd_send_signal(&handle, Signal::KILL);
    }
}

/// SIGKILL to a process of the session that this one leads, verified after its handle was opened.
pub(super) fn kill_in_own_session(pid: u32) {
    let Some(handle) = open(pid) else { return };
    if process_table::session_of(pid) == Some(std::process::id()) {
        let _ = pidfd_send_signal(&handle, Signal::KILL);
    }
}

fn look(data_dir: &Path, folder: &DriverFolder, context: &ContextId, owner: &Owner) -> Evidence {
    let origin = Origin::of(&owner.process);
    let (state, signatures) = inspect(&folder.lock());
    let is_its = |signature: &&Signature| signature.driver == owner.driver;
    let signature = signatures.iter().find(is_its);
    // Drivers up to 0.2.0 do not sign the lock, so the machine's id and name must suffice.
    let was_taken = signature.is_some() || signatures.is_empty() && owner.process.host == host_id();
    let lock = match state {
        LockState::Held => Lock::Held,
        LockState::Free if was_taken => Lock::Released,
        LockState::Free | LockState::Missing | LockState::Unreadable => Lock::Unrelated,
    };
    let place = match origin {
        Origin::ThisNamespace => Place::Here,
        Origin::OtherNamespace(namespace)
            if signature.is_some_and(|signature| signature.ends_with_server)
                && namespace.main_process_lock(data_dir) == LockState::Free =>
        {
            Place::EndedContainer
        }
        Origin::EarlierBoot => Place::EarlierBoot,
        Origin::OtherNamespace(_) | Origin::Unknown => Place::Elsewhere,
    };
    // No process in the table could change these verdicts.
    if (place, lock) == (Place::Here, Lock::Held)
        || lock == Lock::Released && has_clean_end(&folder.lock(), owner.driver)
    {
        return Evidence::new(place, lock, false);
    }
    // The process table is not read for each context of another host that died.
    let mark = mark(context, owner.driver);
    let has_marked =
        origin.is_this_kernel() && !process_table::marked(|found| found == mark).is_empty();
    let has_unmarked = origin == Origin::ThisNamespace && has_session(&owner.process);
    Evidence::new(place, lock, has_marked || has_unmarked)
}

/// Whether the driver's session has members. They are visible even if their mark was removed or is
/// unreadable. They are not killed, because an unrelated process may have reused the session's id.
fn has_session(driver: &ProcessId) -> bool {
    let start = process_table::start_time_of(driver.pid);
    start.is_none_or(|start| start == driver.start_time)
        && !process_table::session(driver.pid).is_empty()
}

/// Whether a driver that has not taken its context is gone. It has no engine yet, and is fenced if
/// it starts late (E2), so a wrong `Dead` runs nothing twice.
fn look_for_launch(folder: &DriverFolder, context: &ContextId) -> Verdict {
    if probe(&folder.lock()) == LockState::Held {
        return Verdict::Alive;
    }
    // Check the lock again after the marks, to catch a driver that starts in between.
    let prefix = format!("{context}/");
    if !process_table::marked(|found| found.starts_with(&prefix)).is_empty() {
        return Verdict::Alive;
    }
    match probe(&folder.lock()) {
        LockState::Held => Verdict::Alive,
        LockState::Free | LockState::Missing => Verdict::Dead,
        LockState::Unreadable => Verdict::Unknown,
    }
}

/// It becomes the stack of each running job, so it states that it is the driver's output.
fn last_output(folder: &DriverFolder) -> String {
    let engine = tail_of(&newest_of(&folder.engine_log()), LAST_OUTPUT_BYTES);
    let driver = tail_of(&folder.driver_log(), LAST_OUTPUT_BYTES);
    [("engine", engine), ("driver", driver)]
        .iter()
        .map(|(writer, text)| (writer, text.trim_end()))
        .filter(|(_, text)| !text.is_empty())
        .map(|(writer, text)| format!("The last output of the context's {writer}:\n{text}"))
        .collect::<Vec<_>>()
        .join("\n")
}

pub(super) fn open(pid: u32) -> Option<OwnedFd> {
    let pid = i32::try_from(pid).ok().and_then(Pid::from_raw)?;
    pidfd_open(pid, PidfdFlags::empty()).ok()
}

/// The handle is opened before the process is verified, so that a reused pid cannot redirect it.
/// The driver itself has recorded its pid, and could have named any process without its mark.
fn end_driver(process: &ProcessId, mark: &str) {
    let Some(handle) = open(process.pid) else {
        return;
    };
    if process_table::start_time_of(process.pid) != Some(process.start_time)
        || process_table::variable_of(process.pid, ATTEMPT).as_deref() != Some(mark)
    {
        return;
    }
    let _ = pidfd_send_signal(&handle, Signal::TERM);
    if !has_ended(&handle, TERMINATE_WITHIN) {
        let _ = pidfd_send_signal(&handle, Signal::KILL);
        has_ended(&handle, TERMINATE_WITHIN);
    }
}

pub(super) fn has_ended(handle: &OwnedFd, within: Duration) -> bool {
    let deadline = Instant::now() + within;
    loop {
        let left = deadline.saturating_duration_since(Instant::now());
        let Ok(left) = Timespec::try_from(left) else {
            return false;
        };
        let mut fds = [PollFd::new(handle, PollFlags::IN)];
        match poll(&mut fds, Some(&left)) {
            Ok(0) => return false,
            Ok(_) => return true,
            Err(rustix::io::Errno::INTR) => {}
            Err(_) => return false,
        }
    }
}

fn wait_for_keeper(is_its: &impl Fn(&str) -> bool) {
    wait_for_exit(is_its, Duration::from_millis(50), KEEPER_WITHIN);
}

/// Waits until no process has the mark, or until the timeout.
fn wait_for_exit(is_its: &impl Fn(&str) -> bool, interval: Duration, timeout: Duration) {
    let has_exited = || {
        process_table::marked(is_its)
            .is_empty()
            .then_some(())
            .ok_or(())
    };
    let _ = RetryPolicy::every(interval)
        .within(timeout)
        .run_blocking(has_exited);
}
