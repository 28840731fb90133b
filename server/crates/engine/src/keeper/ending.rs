//! The end of a keeper: nothing that it started outlives it (rule E4).

use crate::process_table::own_descendants;
use rustix::process::{Pid, Signal, WaitOptions, kill_process, wait};
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// How long children may take to end gracefully.
pub(super) const GRACE: Duration = Duration::from_millis(1_500);
/// How often the remaining descendants are listed meanwhile.
const LOOK: Duration = Duration::from_millis(25);
/// A process that survives SIGKILL for this long is stuck in the kernel, as on a dead disk. It is
/// polled less often.
const STUBBORN_AFTER: Duration = Duration::from_secs(10);

/// Sends SIGTERM, waits for the grace period, and then sends SIGKILL until no descendant is left.
/// It returns only then, because this process's lock must not be released earlier.
pub(super) async fn end_everything(ended: &mut tokio::signal::unix::Signal, grace: Duration) {
    let begun = Instant::now();
    if !grace.is_zero() && reap_all() {
        signal_all(Signal::TERM);
    }
    while reap_all() {
        if begun.elapsed() >= grace {
            // Repeats, so that the next round finds a fork that was not in the table yet.
            signal_all(Signal::KILL);
        }
        let pause = if begun.elapsed() > STUBBORN_AFTER {
            LOOK.saturating_mul(20)
        } else {
            LOOK
        };
        tokio::select! {
            biased;
            _ = ended.recv() => {}
            () = sleep(pause) => {}
        }
    }
}

/// Reaps ended children. Returns whether any descendant is left.
fn reap_all() -> bool {
    loop {
        match wait(WaitOptions::NOHANG) {
            Ok(Some(_)) | Err(rustix::io::Errno::INTR) => {}
            Ok(None) => return true,
            // Orphans become children of this process, so without children there is no descendant.
            Err(_) => return false,
        }
    }
}

fn signal_all(signal: Signal) {
    for pid in own_descendants() {
        let pid = i32::try_from(pid).ok().and_then(Pid::from_raw);
        if let Some(pid) = pid {
            // Only this process reaps its children, so their pids are not reused. A deeper
            // descendant may have ended since the listing, but the kernel reuses its pid only after
            // all other pids.
            let _ = kill_process(pid, signal);
        }
    }
}
