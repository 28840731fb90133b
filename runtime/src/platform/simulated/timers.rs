//! Timers that can be cancelled.

use super::boot_nanos;
use super::net::Net;
use super::paths::nanos;
use super::queue::Key;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

/// Sleeps as tokio does: until the next whole millisecond after the duration.
pub fn sleep(duration: Duration) -> Sleep {
    let net = Net::current();
    let at = net.tick(net.now().saturating_add(nanos(duration)));
    Sleep { net, at, key: None }
}

/// Sleeps until the world's time is exactly `at` nanoseconds.
pub fn sleep_until(at: u64) -> Sleep {
    let net = Net::current();
    Sleep { net, at, key: None }
}

/// A sleep. Dropping it cancels its timer.
pub struct Sleep {
    net: Arc<Net>,
    at: u64,
    key: Option<Key>,
}

impl Future for Sleep {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        if self.net.now() >= self.at {
            return Poll::Ready(());
        }
        let key = self.net.wake_at(self.at, self.key, cx.waker());
        self.key = Some(key);
        Poll::Pending
    }
}

impl Drop for Sleep {
    fn drop(&mut self) {
        if let Some(key) = self.key {
            self.net.forget_timer(key);
        }
    }
}

/// A reusable timer on the machine's clock.
pub(crate) struct Alarm;

impl Alarm {
    /// An alarm that is not set.
    pub(crate) const fn new() -> Self {
        Self
    }

    /// Waits until the machine's clock reaches `at`. Sleeps count the world's time, so this may
    /// take several.
    #[expect(clippy::needless_pass_by_ref_mut, reason = "as in production")]
    pub(crate) async fn ring(&mut self, at: u64) {
        while let Some(left) = at.checked_sub(boot_nanos()).filter(|left| *left > 0) {
            sleep(Duration::from_nanos(left)).await;
        }
    }
}

/// The error of [`timeout`].
#[derive(Debug)]
pub struct Elapsed;

/// Awaits a future for at most `duration`.
///
/// # Errors
///
/// It did not finish in time.
pub async fn timeout<F: Future>(duration: Duration, future: F) -> Result<F::Output, Elapsed> {
    let late = sleep(duration);
    tokio::select! {
        biased;
        done = future => Ok(done),
        () = late => Err(Elapsed),
    }
}
