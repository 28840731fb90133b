//! Polls a condition until a deadline, in place of a fixed sleep.

use anyhow::{Result, bail};
use std::fmt::Display;
use std::time::{Duration, Instant};

/// The interval between two polls.
const PAUSE: Duration = Duration::from_millis(20);

/// Polls until the condition returns a value.
///
/// # Errors
/// It gave none within `limit`; the error names `what` and the last answer.
pub async fn until<T, E: Display>(
    what: &str,
    limit: Duration,
    mut ask: impl AsyncFnMut() -> Result<T, E>,
) -> Result<T> {
    let start = Instant::now();
    let mut last = String::from("never asked");
    while start.elapsed() < limit {
        let left = limit.saturating_sub(start.elapsed());
        match tokio::time::timeout(left, ask()).await {
            Ok(Ok(value)) => return Ok(value),
            Ok(Err(reason)) => last = format!("{reason:#}"),
            Err(_) => last = format!("no answer; before: {last}"),
        }
        tokio::time::sleep(PAUSE).await;
    }
    bail!("not within {} ms: {what}; last: {last}", limit.as_millis())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_first_value_ends_the_wait() {
        let mut asked = 0;
        let value = until("three", Duration::from_secs(5), async || {
            asked += 1;
            if asked == 3 {
                Ok(asked)
            } else {
                Err(format!("{asked}"))
            }
        })
        .await;
        assert_eq!(value.unwrap(), 3);
    }

    #[tokio::test]
    async fn timeout_names_the_last_answer() {
        let error = until::<(), _>("rain", Duration::from_millis(30), async || {
            Err("sun".to_owned())
        })
        .await
        .unwrap_err();
        assert_eq!(error.to_string(), "not within 30 ms: rain; last: sun");
    }

    #[tokio::test]
    async fn hanging_condition_times_out() {
        let limit = Duration::from_millis(30);
        let error =
            until::<(), std::io::Error>("it", limit, async || std::future::pending().await).await;
        assert!(error.unwrap_err().to_string().contains("no answer"));
    }
}
