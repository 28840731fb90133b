//! Ends the waits of a request whose client has hung up, before anything is written (rule A4).

use crate::Error;
use std::time::Duration;
use tokio::task::futures::TaskLocalFuture;
use tokio_util::sync::CancellationToken;

tokio::task_local! {
    static ABANDONED: Option<CancellationToken>;
}

/// Runs a request. Its API cancels the token when the client hangs up.
pub fn watch<F: Future>(
    abandoned: Option<CancellationToken>,
    request: F,
) -> TaskLocalFuture<Option<CancellationToken>, F> {
    ABANDONED.scope(abandoned, request)
}

pub(crate) fn is_abandoned() -> bool {
    ABANDONED.try_with(|token| token.as_ref().is_some_and(CancellationToken::is_cancelled))
        == Ok(true)
}

/// Ends a wait when the client hangs up. What needs no more than `grace` is carried out even then.
pub async fn unless_abandoned<T>(
    grace: Duration,
    wait: impl Future<Output = Result<T, Error>>,
) -> Result<T, Error> {
    let Ok(Some(abandoned)) = ABANDONED.try_with(Clone::clone) else {
        return wait.await;
    };
    let is_over = async { tokio::join!(abandoned.cancelled(), tokio::time::sleep(grace)) };
    tokio::select! {
        biased;
        outcome = wait => outcome,
        _ = is_over => Err(Error::unavailable("the client has hung up")),
    }
}
