//! Repeats the logouts that the store did not take. Their browsers no longer have the cookie.
//!
//! They wait in memory. If the server restarts first, a copy of the cookie stays valid.

use crate::browser_logins::BrowserLogin;
use crate::{Error, Service};
use doyen_support::lock::lock;
use std::collections::VecDeque;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};

const LOGOUTS_MAX: usize = 1_024;
const COOKIE_BYTES_MAX: usize = 16 * 1024;
const PAUSE: Duration = Duration::from_secs(1);

/// Cookies with the times of their logouts, oldest first.
#[derive(Default)]
pub(crate) struct LateLogouts(Mutex<VecDeque<(String, Instant)>>);

impl Service {
    /// Ends the login of this cookie once the store is back.
    pub fn log_out_later(&self, cookie: String) {
        let is_foreign = self
            .seal
            .get()
            .is_some_and(|seal| !BrowserLogin::is_cookie(seal, &cookie));
        if is_foreign || cookie.len() > COOKIE_BYTES_MAX {
            return;
        }
        let mut queue = lock(&self.late_logouts.0);
        if queue.len() >= LOGOUTS_MAX {
            tracing::warn!("a logout is not repeated: too many wait for the store");
        } else if queue.iter().all(|(waiting, _)| *waiting != cookie) {
            queue.push_back((cookie, Instant::now()));
        }
    }
}

pub(super) fn start(service: &Arc<Service>) {
    let logins = service.extras.logins.as_ref();
    let Some(sign_on) = logins.and_then(|logins| logins.sign_on.as_ref()) else {
        return;
    };
    let lifetime = sign_on.settings.lifetime;
    let weak = Arc::downgrade(service);
    service.extras.tasks.spawn("late logouts", async move {
        while let Some(service) = weak.upgrade() {
            repeat(&service, lifetime).await;
            drop(service);
            sleep(PAUSE).await;
        }
    });
}

/// Stops at the first failure. After `lifetime`, a login has ended by itself.
async fn repeat(service: &Service, lifetime: Duration) {
    let oldest = || lock(&service.late_logouts.0).front().cloned();
    while let Some((cookie, since)) = oldest() {
        let attempt = Box::pin(log_out(service, &cookie));
        let outcome = timeout(service.settings.read_deadline * 4, attempt).await;
        if !matches!(outcome, Ok(Ok(()))) && since.elapsed() < lifetime {
            return;
        }
        lock(&service.late_logouts.0).pop_front();
    }
}

async fn log_out(service: &Service, cookie: &str) -> Result<(), Error> {
    let Some(login) = BrowserLogin::of_cookie(service, cookie).await? else {
        return Ok(());
    };
    login.log_out(service).await
}
