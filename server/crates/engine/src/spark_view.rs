//! What a context's Spark shows of itself: its UI, the summaries of jobs, and the output of
//! applications. The engine fills this in, and the driver publishes it.

use crate::held;
use crate::output::OutputQueue;
use doyen_config::features::spark_ui::SparkUiSettings;
use doyen_core::identity::{JobId, hour_of};
use doyen_stores::logs::summary::Summary;
use doyen_support::net::tunnel::NoUi;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, OnceLock, Weak};
use url::Url;

/// Summaries that wait for the store. Past it, those of the oldest jobs are dropped.
const WAITING_MAX: usize = 1_000;

#[derive(Default)]
pub(crate) struct SparkView {
    pub(crate) settings: OnceLock<SparkUiSettings>,
    /// `None` while no Spark runs.
    ui_port: Mutex<Option<Result<u16, NoUi>>>,
    summaries: Mutex<BTreeMap<JobId, Summary>>,
    outputs: Mutex<BTreeMap<JobId, Weak<OutputQueue>>>,
}

impl SparkView {
    pub(crate) fn proxies_ui(&self) -> bool {
        self.settings.get().is_some_and(|it| it.port.is_some())
    }

    pub(crate) fn event_log_dir(&self) -> Option<&str> {
        self.settings.get()?.event_log_dir.as_deref()
    }

    pub(crate) fn spark_started(&self, master: Option<&str>, url: Option<&str>) {
        let port = match url.and_then(|url| Url::parse(url).ok()) {
            None => Err(NoUi::Off),
            // YARN's filter admits only its own proxy.
            Some(url) if master == Some("yarn") => Err(NoUi::Elsewhere(url.into())),
            Some(url) if url.scheme() == "https" => Err(NoUi::Encrypted),
            Some(url) => url.port_or_known_default().ok_or(NoUi::Off),
        };
        *held(&self.ui_port) = Some(port);
    }

    /// Another context may get its port.
    pub(crate) fn spark_stopped(&self) {
        held(&self.ui_port).take();
    }

    /// On loopback.
    pub(crate) fn ui_port(&self) -> Result<u16, NoUi> {
        held(&self.ui_port).clone().unwrap_or(Err(NoUi::NoSpark))
    }

    pub(crate) fn note(&self, job: JobId, summary: Summary) {
        // The queries of a spare's warm-up are not stored jobs.
        let is_stored = hour_of(job.as_str()).is_some();
        if !is_stored || !self.settings.get().is_some_and(|it| it.keeps_summaries) {
            return;
        }
        let mut waiting = held(&self.summaries);
        waiting.insert(job, summary);
        if waiting.len() > WAITING_MAX
            && let Some((job, _)) = waiting.pop_first()
        {
            tracing::warn!(%job, "the summary of a job is dropped: the store does not keep up");
        }
    }

    /// A new queue for an application that is about to start.
    pub(crate) fn expect_output(&self, job: &JobId) -> Arc<OutputQueue> {
        let mut outputs = held(&self.outputs);
        let queue = Arc::default();
        outputs.retain(|_, queue| queue.strong_count() > 0);
        outputs.insert(job.clone(), Arc::downgrade(&queue));
        queue
    }

    pub(crate) fn output_of(&self, job: &JobId) -> Arc<OutputQueue> {
        let queue = held(&self.outputs).get(job).and_then(Weak::upgrade);
        queue.unwrap_or_default()
    }

    pub(crate) fn waiting(&self) -> BTreeMap<JobId, Summary> {
        held(&self.summaries).clone()
    }

    /// A newer summary of the job stays.
    pub(crate) fn forget(&self, job: &JobId, summary: &Summary) {
        let mut waiting = held(&self.summaries);
        if waiting.get(job) == Some(summary) {
            waiting.remove(job);
        }
    }
}
