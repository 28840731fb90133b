//! A reusable timer that avoids needless wake-ups.

use super::{boot_nanos, sleep};
use rustix::time::{
    Itimerspec, TimerfdClockId, TimerfdFlags, TimerfdTimerFlags, Timespec, timerfd_create,
    timerfd_settime,
};
use std::io;
use std::os::fd::OwnedFd;
use std::time::Duration;
use tokio::io::Interest;
use tokio::io::unix::AsyncFd;

const SECOND: u64 = 1_000_000_000;

/// Fires at a time of [`boot_nanos`], with a single wake-up.
///
/// Tokio's timer wheel wakes two or three times for one sleep, and once more for each new one. At
/// about 0.1 ms each, those wake-ups were most of an idle server's CPU time. The kernel's timer
/// also counts suspends, as leases do.
pub(crate) struct Alarm {
    /// `None` if the process is out of descriptors. Tokio's timers are used then.
    timer: Option<AsyncFd<OwnedFd>>,
    /// What the kernel's timer is set to.
    set: Option<u64>,
}

impl Alarm {
    /// An unset alarm. Must be created on the runtime that will wait for it.
    pub(crate) fn new() -> Self {
        let flags = TimerfdFlags::NONBLOCK | TimerfdFlags::CLOEXEC;
        let timer = timerfd_create(TimerfdClockId::Boottime, flags).ok();
        let timer = timer.and_then(register);
        Self { timer, set: None }
    }

    /// Waits until `at`. It may be dropped and called again, with the same time or another one.
    pub(crate) async fn ring(&mut self, at: u64) {
        while let Some(left) = at.checked_sub(boot_nanos()).filter(|left| *left > 0) {
            if self.wait(at).await.is_err() {
                sleep(Duration::from_nanos(left)).await;
            }
        }
    }

    /// Waits until the kernel's timer fires. It may have fired for an earlier, abandoned wait.
    async fn wait(&mut self, at: u64) -> io::Result<()> {
        let timer = self.timer.as_ref().ok_or(io::ErrorKind::Unsupported)?;
        if self.set != Some(at) {
            self.set = None;
            timerfd_settime(timer, TimerfdTimerFlags::ABSTIME, &once(at))?;
            self.set = Some(at);
        }
        // The expiry count is not read: setting the timer again resets it.
        timer.readable().await?.clear_ready();
        Ok(())
    }
}

#[expect(
    unsafe_code,
    reason = "tokio has no safe way to wait for a kernel's timer"
)]
fn register(timer: OwnedFd) -> Option<AsyncFd<OwnedFd>> {
    // SAFETY: an `OwnedFd` stays the same open descriptor until it is dropped, and is not replaced
    // while `AsyncFd` owns it.
    let timer = unsafe { AsyncFd::register_with_interest(timer, Interest::READABLE) };
    timer.ok()
}

/// A one-shot setting. Zero would disarm the timer.
fn once(at: u64) -> Itimerspec {
    let parts = (at / SECOND, at % SECOND);
    let it_value = Timespec {
        tv_sec: parts.0.try_into().unwrap_or(i64::MAX),
        tv_nsec: parts.1.try_into().unwrap_or(0),
    };
    let it_interval = Timespec {
        tv_sec: 0,
        tv_nsec: 0,
    };
    Itimerspec {
        it_interval,
        it_value,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::time::timeout;

    const MS: u64 = 1_000_000;

    #[tokio::test]
    async fn fires_repeatedly_on_time() {
        let mut alarm = Alarm::new();
        for _ in 0..20 {
            let at = boot_nanos() + 2 * MS;
            alarm.ring(at).await;
            assert!(boot_nanos() >= at);
        }
        alarm.ring(0).await;
    }

    #[tokio::test]
    async fn abandoned_wait_does_not_fire_next() {
        let mut alarm = Alarm::new();
        let first = boot_nanos() + 5 * MS;
        let early = timeout(Duration::from_millis(1), alarm.ring(first)).await;
        assert!(early.is_err() || boot_nanos() >= first);
        while boot_nanos() < first + MS {
            tokio::task::yield_now().await;
        }
        let second = boot_nanos() + 20 * MS;
        alarm.ring(second).await;
        assert!(boot_nanos() >= second);
    }

    #[tokio::test]
    async fn fires_without_a_descriptor() {
        let mut alarm = Alarm {
            timer: None,
            set: None,
        };
        let at = boot_nanos() + 2 * MS;
        alarm.ring(at).await;
        assert!(boot_nanos() >= at);
    }

    #[tokio::test]
    async fn reset_to_an_earlier_time() {
        let mut alarm = Alarm::new();
        let far = boot_nanos() + 3_600 * SECOND;
        let waited = timeout(Duration::from_millis(1), alarm.ring(far)).await;
        assert!(waited.is_err());
        let near = boot_nanos() + MS;
        let rung = timeout(Duration::from_secs(20), alarm.ring(near)).await;
        rung.unwrap();
    }
}
