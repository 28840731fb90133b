//! A task that copies one log to the shared stores.

use super::files::Source;
use doyen_stores::logs::log_writer::LogWriter;
use std::time::Duration;
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep};

/// How often new output is stored.
pub(super) const INTERVAL: Duration = Duration::from_secs(1);
/// How long the end of a log waits for a store that is unavailable.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(600);

/// Ships until `over` resolves or its sender is dropped, and then the rest.
pub(super) async fn ship(
    mut writer: LogWriter,
    mut source: impl Source,
    mut over: oneshot::Receiver<()>,
) {
    let mut ended: Option<Instant> = None;
    let mut outcome = Ok(true);
    loop {
        if !matches!(outcome, Ok(false)) {
            tokio::select! {
                biased;
                _ = &mut over, if ended.is_none() => ended = Some(Instant::now()),
                () = sleep(INTERVAL) => {}
            }
        }
        let (is_over, was_failing) = (ended.is_some(), outcome.is_err());
        outcome = writer.ship(|| source.read(is_over), is_over).await;
        match &outcome {
            Ok(true) if is_over => return,
            Err(reason) if gives_up(reason, ended, was_failing) => return,
            _ => {}
        }
    }
}

/// Logs a failure to store, and returns whether the log has waited too long since it `ended`.
pub(super) fn gives_up(reason: &anyhow::Error, ended: Option<Instant>, was_failing: bool) -> bool {
    let is_late = ended.is_some_and(|ended| ended.elapsed() > CLOSE_TIMEOUT);
    let reason = reason.to_string();
    if is_late {
        tracing::warn!(reason, "the end of a log could not be stored");
    } else if !was_failing {
        tracing::warn!(reason, "cannot store a log yet");
    }
    is_late
}
