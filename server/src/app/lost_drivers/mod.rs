//! Kills this host's drivers that were declared lost. The singleton holder may be on another host and
//! cannot (rules E5, E8).
//!
//! Which these are is decided in [`doyen_core::records::given_up`]; this finds what stands, reads records and
//! asks for the kills.

use doyen_core::identity::ContextId;
use doyen_core::input::{EffectReport, Verdict};
use doyen_core::output::Effect;
use doyen_core::records::context::GivenUp;
use doyen_core::records::given_up::{given_up, queries};
use doyen_core::records::layout::Layout;
use doyen_core::store::transaction::ReadOutcome;
use doyen_engine::leftovers::standing;
use doyen_runtime::host::HostHandle;
use doyen_runtime::launcher::Launcher;
use doyen_runtime::store::MetaDataDao;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::sleep;

/// How often they are looked for.
const EVERY: Duration = Duration::from_secs(60);

/// What it takes to kill them.
pub(super) struct Killer {
    data_dir: PathBuf,
    metadata: Arc<dyn MetaDataDao>,
    launcher: Arc<dyn Launcher>,
}

/// Kills them while this server runs.
pub(super) async fn keep_killing(killer: Killer, handle: HostHandle) {
    loop {
        sleep(EVERY).await;
        let cluster = handle.view().cluster.clone();
        if let Some(cluster) = cluster {
            killer.round(&Layout::new(&cluster)).await;
        }
    }
}

impl Killer {
    pub(super) fn new(
        data_dir: &Path,
        metadata: Arc<dyn MetaDataDao>,
        launcher: Arc<dyn Launcher>,
    ) -> Self {
        Self {
            data_dir: data_dir.to_owned(),
            metadata,
            launcher,
        }
    }

    /// Kills those that stand now, all at once.
    async fn round(&self, layout: &Layout) {
        let (killed, mut reports) = mpsc::channel(1);
        for (context, GivenUp { intent, owner }) in self.given_up(layout).await {
            let kill = Effect::Kill {
                context,
                intent,
                owner,
            };
            self.launcher.begin(kill, killed.clone()).await;
        }
        drop(killed);
        while let Some(report) = reports.recv().await {
            if let EffectReport::Verified {
                context, verdict, ..
            } = report
            {
                tell(&context, verdict);
            }
        }
    }

    async fn given_up(&self, layout: &Layout) -> Vec<(ContextId, GivenUp)> {
        let data_dir = self.data_dir.clone();
        let found = tokio::task::spawn_blocking(move || standing(&data_dir)).await;
        let mut all = Vec::new();
        for query in queries(layout, &found.unwrap_or_default()) {
            // A store that is away is asked again in the next round.
            if let ReadOutcome::Snapshot(found) = self.metadata.read(query).await {
                all.extend(given_up(&found));
            }
        }
        all
    }
}

fn tell(context: &ContextId, verdict: Verdict) {
    match verdict {
        Verdict::Dead => tracing::info!(%context, "killed a driver that was declared lost"),
        Verdict::Alive => tracing::warn!(%context, "cannot kill a driver that was declared lost"),
        // It runs on another host, which has the same data folder.
        Verdict::Unknown => {}
    }
}

#[cfg(test)]
mod tests;
