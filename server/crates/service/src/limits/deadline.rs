//! The wait for admission counts against the timeouts of a request's handler.

use std::time::Duration;

/// The timeouts of handlers leave a margin for such a wait.
const NEGLIGIBLE: Duration = Duration::from_millis(250);

tokio::task_local! {
    static WAITED: Duration;
}

/// Runs the handler of a request that has waited so long.
pub fn after_wait<F: Future>(
    waited: Duration,
    handler: F,
) -> tokio::task::futures::TaskLocalFuture<Duration, F> {
    WAITED.scope(waited, handler)
}

/// Runs the rest of a handler that has itself waited so long.
pub(crate) async fn after_further_wait<F: Future>(waited: Duration, rest: F) -> F::Output {
    let before = WAITED.try_with(|before| *before).unwrap_or_default();
    after_wait(before.saturating_add(waited), rest).await
}

/// What that wait has left of a timeout. Outside a handler, all of it.
pub(crate) fn left_of(timeout: Duration) -> Duration {
    let waited = WAITED.try_with(|waited| *waited).ok();
    timeout.saturating_sub(
        waited
            .filter(|waited| *waited > NEGLIGIBLE)
            .unwrap_or_default(),
    )
}
