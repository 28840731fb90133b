//! A task that copies one log to the shared stores.

use super::files::Source;
use super::pace::Pace;
use doyen_stores::logs::log_writer::LogWriter;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep};

/// How often new output is stored.
pub(super) const INTERVAL: Duration = Duration::from_secs(1);
/// How long the end of a log waits for a store that is unavailable.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(600);

/// Ships until `over` resolves or its sender is dropped, and then the rest. A context's log has a
/// `pace`; a job's is polled at [`INTERVAL`] from its start, so that a short one is stored once.
pub(super) async fn ship(
    mut writer: LogWriter,
    mut source: impl Source,
    pace: Option<Arc<Pace>>,
    mut over: oneshot::Receiver<()>,
) {
    let mut ended: Option<Instant> = None;
    let mut outcome = Ok(true);
    loop {
        if !matches!(outcome, Ok(false)) {
            let pause = async {
                match &pace {
                    Some(pace) if outcome.is_ok() => pace.tick().await,
                    _ => sleep(INTERVAL).await,
                }
            };
            tokio::select! {
                biased;
                _ = &mut over, if ended.is_none() => ended = Some(Instant::now()),
                () = pause => {}
            }
        }
        let is_over = ended.is_some();
        let was_failing = outcome.is_err();
        let read = || {
            let output = source.read(is_over);
            if let Some(pace) = &pace
                && !output.is_empty()
            {
                pace.note_activity();
            }
            output
        };
        outcome = writer.ship(read, is_over).await;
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
