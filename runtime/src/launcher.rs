//! The seam for effects outside the cluster: driver processes, engines.

use crate::clock::Clock;
use async_trait::async_trait;
use doyen_core::input::EffectReport;
use doyen_core::output::Effect;
use tokio::sync::mpsc;

/// Carries out effects. Each may produce any number of reports, asynchronously.
#[async_trait]
pub trait Launcher: Send + Sync + 'static {
    /// Starts an effect and returns at once. Its progress is sent to `reports`.
    async fn begin(&self, effect: Effect, reports: mpsc::Sender<EffectReport>);

    /// Receives the clock that the times in effects refer to, before the first effect.
    fn set_clock(&self, _clock: Clock) {}
}
