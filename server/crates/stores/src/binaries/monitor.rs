//! Whether a remote binary store is reachable, remembered so that `/readyz` need not wait for it.

use anyhow::anyhow;
use doyen_runtime::store::{BinaryError, Reach};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tokio::time::{sleep, timeout};

const PROBE_INTERVAL: Duration = Duration::from_secs(5);
const PROBE_TIMEOUT: Duration = Duration::from_secs(10);

/// The outcome of the last probe or download. Changes are logged.
pub(super) struct Monitor {
    /// The store, for messages.
    place: String,
    /// `None` before the first outcome.
    last: Mutex<Option<Reach>>,
    is_probed: AtomicBool,
}

impl Monitor {
    pub(super) fn new(place: String) -> Arc<Self> {
        Arc::new(Self {
            place,
            last: Mutex::default(),
            is_probed: AtomicBool::new(false),
        })
    }

    /// Probes the store until this monitor is dropped.
    pub(super) fn keep_probing<F>(self: &Arc<Self>, probe: impl Fn(Reach) -> F + Send + 'static)
    where
        F: Future<Output = Result<(), BinaryError>> + Send,
    {
        self.is_probed.store(true, Ordering::Relaxed);
        let monitor = Arc::downgrade(self);
        tokio::spawn(async move {
            while let Some(monitor) = monitor.upgrade() {
                let probing = probe(monitor.reach());
                match timeout(PROBE_TIMEOUT, probing).await {
                    Ok(Ok(())) => monitor.record(Ok(())),
                    Ok(outcome) => monitor.observe(&outcome),
                    Err(_) => {
                        let place = &monitor.place;
                        monitor.record(Err(anyhow!("{place}: no answer within {PROBE_TIMEOUT:?}")));
                    }
                }
                drop(monitor);
                sleep(PROBE_INTERVAL).await;
            }
        });
    }

    /// Records the outcome of a request. A success does not overrule a probe, which checks more.
    pub(super) fn observe<T>(&self, outcome: &Result<T, BinaryError>) {
        self.record(match outcome {
            Err(BinaryError::Backend(error)) => Err(anyhow!("{error}")),
            _ if self.is_probed.load(Ordering::Relaxed) => return,
            _ => Ok(()),
        });
    }

    fn record(&self, outcome: anyhow::Result<()>) {
        let mut last = self.last.lock().unwrap_or_else(PoisonError::into_inner);
        let was_reached = *last == Some(Reach::Reached);
        match &outcome {
            Ok(()) if !was_reached => {
                tracing::info!("connected to the binary store {}", self.place);
            }
            Err(reason) if was_reached || last.is_none() => tracing::warn!("{reason}; retrying"),
            _ => {}
        }
        *last = Some(match (outcome, &*last) {
            (Ok(()), _) => Reach::Reached,
            (Err(reason), None | Some(Reach::NotYet(_))) => Reach::NotYet(reason.to_string()),
            (Err(reason), Some(_)) => Reach::Lost(reason.to_string()),
        });
    }

    pub(super) fn reach(&self) -> Reach {
        let last = self.last.lock().unwrap_or_else(PoisonError::into_inner);
        let not_yet = || Reach::NotYet(format!("{} has not answered yet", self.place));
        last.clone().unwrap_or_else(not_yet)
    }
}
