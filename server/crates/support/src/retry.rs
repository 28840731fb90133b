//! When to try again, and when to give up.

use std::time::Duration;
use tokio::time::Instant;

/// The pauses between attempts, and the time after which no further pause begins.
#[derive(Clone, Copy, Debug)]
pub struct RetryPolicy {
    first_pause: Duration,
    max_pause: Duration,
    timeout: Duration,
}

impl RetryPolicy {
    /// Pauses that double from `first_pause` up to `max_pause`, without a timeout.
    pub const fn backoff(first_pause: Duration, max_pause: Duration) -> Self {
        Self {
            first_pause,
            max_pause,
            timeout: Duration::MAX,
        }
    }

    /// Equal pauses, without a timeout.
    pub const fn every(pause: Duration) -> Self {
        Self::backoff(pause, pause)
    }

    pub const fn within(self, timeout: Duration) -> Self {
        Self { timeout, ..self }
    }

    /// Starts a series of attempts. The timeout counts from now.
    pub fn start(self) -> Retry {
        Retry {
            policy: self,
            pause: self.first_pause,
            began: Instant::now(),
        }
    }

    /// Repeats `attempt` on this thread until it succeeds. After the timeout, returns its last error.
    pub fn run_blocking<T, E>(self, mut attempt: impl FnMut() -> Result<T, E>) -> Result<T, E> {
        // Not Tokio's clock, which a test may have paused.
        let began = std::time::Instant::now();
        let mut retry = self.start();
        loop {
            match attempt() {
                Err(_) if began.elapsed() < self.timeout => std::thread::sleep(retry.next_pause()),
                outcome => return outcome,
            }
        }
    }
}

/// A series of attempts under a [`RetryPolicy`].
#[derive(Debug)]
pub struct Retry {
    policy: RetryPolicy,
    pause: Duration,
    began: Instant,
}

impl Retry {
    /// The pause before the next attempt, for a caller that waits by itself.
    pub fn next_pause(&mut self) -> Duration {
        let doubled = self.pause.saturating_mul(2).min(self.policy.max_pause);
        std::mem::replace(&mut self.pause, doubled)
    }

    pub fn time_left(&self) -> Duration {
        self.policy.timeout.saturating_sub(self.began.elapsed())
    }

    /// Waits until the next attempt is due. After the timeout, returns `false` at once.
    #[must_use]
    pub async fn wait(&mut self) -> bool {
        let has_time = !self.time_left().is_zero();
        if has_time {
            tokio::time::sleep(self.next_pause()).await;
        }
        has_time
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[tokio::test(start_paused = true)]
    async fn backoff_with_max_and_timeout() {
        let mut retry = RetryPolicy::backoff(SECOND, 3 * SECOND)
            .within(7 * SECOND)
            .start();
        let began = Instant::now();
        let mut attempts = Vec::new();
        while retry.wait().await {
            attempts.push(began.elapsed().as_secs());
        }
        assert_eq!(attempts, [1, 3, 6, 9]);
    }

    #[test]
    fn blocking_run_returns_last_result() {
        let run = |policy: RetryPolicy| {
            let mut outcomes = [Err(1), Err(2), Ok(3)].into_iter();
            policy.run_blocking(|| outcomes.next().unwrap())
        };
        let policy = RetryPolicy::every(Duration::ZERO);
        assert_eq!(run(policy), Ok(3));
        assert_eq!(run(policy.within(Duration::ZERO)), Err(1));
    }
}
