//! The lease of a driver, as its keeper counts it: on `CLOCK_BOOTTIME`, which runs on while the
//! driver is paused and while the machine is suspended (rules E4, E7).
//!
//! A lease needs a running keeper and clock. The old jobs can run beside the next attempt in these
//! cases:
//!
//! | case | they run until |
//! | --- | --- |
//! | the machine was suspended, or the container paused, past the lease | the keeper runs again, a moment after it resumes |
//! | the machine's clock stopped, as in some paused virtual machines | the driver reads its record, or the rest of the lease has passed |
//! | driver and keeper were both killed, and no server runs on their host | they end, or a server starts there |
//! | the driver is paused, and its keeper is paused or killed too | a server on their host has killed them (E8) |
//!
//! A new driver never starts in a data directory whose lock the old attempt still holds. Such a
//! launch fails after `forked-jvm-init-timeout`, and counts as a restart.

use doyen_runtime::clock::{boot_time_nanos, sleep_until_boot_nanos};
use tokio::sync::watch;

/// When the lease expires; a context without a restart policy has none.
#[derive(Default)]
pub(super) struct Lease(watch::Sender<Option<u64>>);

impl Lease {
    pub(super) fn renew(&self, until_boot_nanos: u64) {
        self.0.send_replace(Some(until_boot_nanos));
    }

    pub(super) fn is_expired(&self) -> bool {
        self.0
            .borrow()
            .is_some_and(|until| boot_time_nanos() >= until)
    }

    /// Returns at its expiry.
    pub(super) async fn expired(&self) {
        let mut renewals = self.0.subscribe();
        while !self.is_expired() {
            let until = *renewals.borrow_and_update();
            tokio::select! {
                biased;
                _ = renewals.changed() => {}
                () = sleep_until_boot_nanos(until.unwrap_or_default()), if until.is_some() => {}
            }
        }
    }
}
