//! Runs the checks and kills of attempts in the background. The singleton holder repeats its
//! requests every second, and hundreds of drivers can die together, so both are limited here.

use doyen_core::identity::{ContextId, Incarnation};
use doyen_core::input::EffectReport;
use doyen_support::lock::lock;
use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};
use tokio::sync::{Semaphore, mpsc};

/// Each blocks a thread, mostly in waiting for a scan or for an exit.
const DRIVERS_AT_ONCE: usize = 64;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Check {
    /// It is not queued: its report names no attempt, so a late report could be mistaken for the
    /// next launch's.
    Launch(ContextId),
    Driver(ContextId, Incarnation),
    Kill(ContextId, Incarnation),
}

#[derive(Clone)]
pub(super) struct Checks {
    open: Arc<Mutex<BTreeSet<Check>>>,
    turns: Arc<Semaphore>,
}

impl Checks {
    pub(super) fn new() -> Self {
        Self {
            open: Arc::default(),
            turns: Arc::new(Semaphore::new(DRIVERS_AT_ONCE)),
        }
    }

    /// Does nothing while the same check is running, since that one will report.
    pub(super) fn begin(
        &self,
        check: Check,
        reports: mpsc::Sender<EffectReport>,
        work: impl FnOnce() -> EffectReport + Send + 'static,
    ) {
        if !lock(&self.open).insert(check.clone()) {
            return;
        }
        let Self { open, turns } = self.clone();
        tokio::spawn(async move {
            let turn = match check {
                Check::Driver(..) => turns.acquire().await.ok(),
                Check::Launch(_) | Check::Kill(..) => None,
            };
            let report = tokio::task::spawn_blocking(work).await;
            drop(turn);
            lock(&open).remove(&check);
            if let Ok(report) = report {
                let _ = reports.send(report).await;
            }
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn repeats_only_after_report() {
        let checks = Checks::new();
        let context = ContextId::new("etl");
        for _ in 0..2 {
            let (reports, mut received) = mpsc::channel(8);
            for driver in [1, 1, 2, 1] {
                let check = Check::Driver(context.clone(), Incarnation(driver));
                let context = context.clone();
                let cause = String::new();
                checks.begin(check, reports.clone(), || EffectReport::LaunchWaiting {
                    context,
                    cause,
                });
            }
            drop(reports);
            for is_expected in [true, true, false] {
                assert_eq!(received.recv().await.is_some(), is_expected);
            }
        }
    }
}
