//! Kills this host's drivers that were declared lost, as [`LostDriverSearch`] decides (rule E8).

use doyen_core::identity::ContextId;
use doyen_core::input::{EffectReport, Verdict};
use doyen_core::jobs::lost_drivers::{LostDriverSearch, Verdicts};
use doyen_core::output::Effect;
use doyen_core::records::layout::Layout;
use doyen_engine::leftovers::standing;
use doyen_runtime::host::HostHandle;
use doyen_runtime::launcher::Launcher;
use doyen_runtime::store::MetaDataDao;
use doyen_support::task_runner::run_task;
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

    /// Runs one search.
    async fn round(&self, layout: &Layout) {
        let data_dir = self.data_dir.clone();
        let locked = tokio::task::spawn_blocking(move || standing(&data_dir)).await;
        let mut search = LostDriverSearch::new(layout.clone(), &locked.unwrap_or_default());
        let verdicts = run_task(&mut search, &self.metadata, |kills| self.kill(kills)).await;
        for (context, verdict) in verdicts {
            log(&context, verdict);
        }
    }

    async fn kill(&self, kills: Vec<Effect>) -> Verdicts {
        let (sender, mut reports) = mpsc::channel(1);
        for kill in kills {
            self.launcher.begin(kill, sender.clone()).await;
        }
        drop(sender);
        let mut verdicts = Vec::new();
        while let Some(report) = reports.recv().await {
            if let EffectReport::Verified {
                context, verdict, ..
            } = report
            {
                verdicts.push((context, verdict));
            }
        }
        verdicts
    }
}

fn log(context: &ContextId, verdict: Verdict) {
    match verdict {
        Verdict::Dead => tracing::info!(%context, "killed a driver that was declared lost"),
        Verdict::Alive => tracing::warn!(%context, "cannot kill a driver that was declared lost"),
        // It runs on another host, which has the same data folder.
        Verdict::Unknown => {}
    }
}

#[cfg(test)]
mod tests;
