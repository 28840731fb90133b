//! Decides which failures of a connection are logged: each reason once in an outage.
//!
//! A store whose commits are blocked accepts every new connection, so only one that lasts ends an outage.

use std::collections::VecDeque;
use std::time::Duration;
use tokio::time::Instant;

const OVER_AFTER: Duration = Duration::from_secs(10);
const REASONS_MAX: usize = 16;

#[derive(Default)]
pub(crate) struct OutageLog {
    reasons: VecDeque<String>,
    connected_at: Option<Instant>,
    /// Whether the last line was about a connection.
    shows_connected: bool,
}

impl OutageLog {
    /// Returns whether to log this connection.
    pub(crate) fn connected(&mut self) -> bool {
        self.connected_at = Some(Instant::now());
        !std::mem::replace(&mut self.shows_connected, true)
    }

    /// Returns whether to log the end of a connection, or an attempt that failed.
    pub(crate) fn failed(&mut self, reason: &str) -> bool {
        let lasted = self.connected_at.take().map(|at| at.elapsed());
        if lasted >= Some(OVER_AFTER) {
            self.reasons.clear();
        }
        // The log must not end with a connection while none can be made.
        let misleads = lasted.is_none() && self.shows_connected;
        if !misleads && self.reasons.iter().any(|logged| logged == reason) {
            return false;
        }
        self.reasons.push_front(reason.to_owned());
        self.reasons.truncate(REASONS_MAX);
        self.shows_connected = false;
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn reason_repeats_only_after_lasting_connection() {
        let mut log = OutageLog::default();
        let logged = ["a", "b", "a", "b"].map(|reason| log.failed(reason));
        assert_eq!(logged, [true, true, false, false]);
        let logged = [(); 3].map(|()| (log.connected(), log.failed("timeout")));
        assert_eq!(logged, [(true, true), (true, false), (false, false)]);
        assert!(log.failed("a") && log.connected());
        tokio::time::advance(OVER_AFTER).await;
        assert!(log.failed("timeout"));
    }
}
