//! The lease of a driver, as its keeper counts it: on `CLOCK_BOOTTIME`, which runs on while the
//! driver is paused and while the machine is suspended (rules E4, E7).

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
