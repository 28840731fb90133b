//! Identifies a store process by pid, start time and boot, so that a kill cannot hit another
//! process (as rule E5 does for drivers).

use rustix::process::{Pid, PidfdFlags, Signal, pidfd_open, pidfd_send_signal};
use serde::{Deserialize, Serialize};
use std::fs::{self, File};
use std::io::{self, Seek, SeekFrom, Write};
use std::path::Path;

/// Identifies a process of this machine, even after its pid is reused.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProcessMark {
    /// The process id.
    pub(super) pid: u32,
    /// Its start in clock ticks since boot, as `/proc/<pid>/stat` has it.
    pub(super) start_time: u64,
    /// The machine's boot id.
    pub(super) boot: String,
}

impl ProcessMark {
    /// The mark of this process.
    pub(super) fn own() -> io::Result<Self> {
        Self::of(std::process::id())
    }

    pub(super) fn of(pid: u32) -> io::Result<Self> {
        let (_, start_time) = state_and_start(pid)?;
        let boot = boot()?;
        Ok(Self {
            pid,
            start_time,
            boot,
        })
    }

    /// The mark that the lock file names; `None` when it names none.
    pub(super) fn read(lock: &Path) -> Option<Self> {
        serde_json::from_str(&fs::read_to_string(lock).ok()?).ok()
    }

    /// Writes the mark into the lock file, which the caller has locked.
    pub(super) fn write(&self, lock: &mut File) -> io::Result<()> {
        let text = serde_json::to_string(self).map_err(io::Error::other)?;
        lock.set_len(0)?;
        lock.seek(SeekFrom::Start(0))?;
        lock.write_all(text.as_bytes())
    }

    /// Whether this process still runs. A zombie does not.
    pub(super) fn is_alive(&self) -> bool {
        let same_boot = boot().is_ok_and(|boot| boot == self.boot);
        same_boot
            && state_and_start(self.pid).is_ok_and(|(state, start)| {
                start == self.start_time && !matches!(state, 'Z' | 'X' | 'x')
            })
    }

    /// Kills this process. Returns `false` if it had already exited.
    pub(super) fn kill(&self) -> io::Result<bool> {
        let pid = i32::try_from(self.pid).ok().and_then(Pid::from_raw);
        let Some(pid) = pid else {
            return Ok(false);
        };
        // Opened before the mark is compared, so that the pid cannot be reused in between.
        let opened = match pidfd_open(pid, PidfdFlags::empty()) {
            Ok(opened) => opened,
            Err(rustix::io::Errno::SRCH) => return Ok(false),
            Err(e) => return Err(e.into()),
        };
        if !self.is_alive() {
            return Ok(false);
        }
        pidfd_send_signal(&opened, Signal::KILL)?;
        Ok(true)
    }
}

/// Whether a process is blocked on the disk. SIGKILL would wait for the disk too, and then kill a
/// store that can respond again.
pub(super) fn waits_for_disk(pid: u32) -> bool {
    state_and_start(pid).is_ok_and(|(state, _)| state == 'D')
}

/// Whether any thread of a process is running or runnable. Its other threads may be waiting for
/// that one.
pub(super) fn is_runnable(pid: u32) -> bool {
    let process = procfs::process::Process::new(pid.cast_signed());
    let threads = process.and_then(|process| process.tasks());
    let mut threads = threads.into_iter().flatten().flatten();
    threads.any(|thread| thread.stat().is_ok_and(|stat| stat.state == 'R'))
}

fn boot() -> io::Result<String> {
    procfs::sys::kernel::random::boot_id().map_err(io::Error::other)
}

fn state_and_start(pid: u32) -> io::Result<(char, u64)> {
    let pid = i32::try_from(pid).map_err(io::Error::other)?;
    let stat = procfs::process::Process::new(pid).and_then(|process| process.stat());
    stat.map(|stat| (stat.state, stat.starttime))
        .map_err(io::Error::other)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::process::Command;

    #[test]
    fn boot_id_has_released_form() {
        assert_eq!(boot().unwrap().len(), 36);
    }

    #[test]
    fn reused_pid_is_not_killed() {
        let mut child = Command::new("sleep").arg("60").spawn().unwrap();
        let (_, start_time) = state_and_start(child.id()).unwrap();
        let mark = ProcessMark {
            pid: child.id(),
            start_time,
            boot: boot().unwrap(),
        };
        let mut later = mark.clone();
        later.start_time += 1;
        let mut other_boot = mark.clone();
        other_boot.boot = "another".to_owned();
        assert!(!later.kill().unwrap() && !other_boot.kill().unwrap());
        assert!(mark.is_alive() && child.try_wait().unwrap().is_none());
        assert!(mark.kill().unwrap());
        child.wait().unwrap();
        assert!(!mark.is_alive() && !mark.kill().unwrap());
    }

    #[test]
    fn mark_round_trips_through_lock_file() {
        let temporary = tempfile::tempdir().unwrap();
        let path = temporary.path().join("lock");
        fs::write(&path, "x".repeat(1000)).unwrap();
        assert_eq!(ProcessMark::read(&path), None);
        let mut file = fs::OpenOptions::new().write(true).open(&path).unwrap();
        let own = ProcessMark::own().unwrap();
        own.write(&mut file).unwrap();
        assert_eq!(ProcessMark::read(&path), Some(own));
    }
}
