//! Runs a [`Reaper`] for each Spark cluster that this server deals with (rule M4).

use super::clusters::Cluster;
use super::launcher::ClusterMode;
use doyen_core::identity::ClusterId;
use doyen_core::jobs::application::Reaper;
use doyen_runtime::host::HostHandle;
use doyen_support::task_runner::run_task;
use futures_util::future::join_all;
use std::sync::Arc;

impl ClusterMode {
    /// Runs as long as the server.
    pub async fn keep_reaping(self: Arc<Self>, handle: HostHandle) {
        self.build_ahead().await;
        loop {
            tokio::time::sleep(Reaper::INTERVAL).await;
            let view = handle.view();
            let Some(id) = &view.cluster else { continue };
            // The site's own Spark cluster is always watched, so an earlier holder's leftovers are
            // found without a record.
            if view.holder.as_ref() == Some(&view.identity) {
                self.use_default_cluster().await;
            }
            let clusters = self.clusters.in_use();
            join_all(clusters.iter().map(|cluster| self.reap(id, cluster))).await;
        }
    }

    async fn reap(&self, id: &ClusterId, cluster: &Cluster) {
        let mut reaper = cluster.reaper.lock().await;
        reaper.take_if(|(of, _)| of != id);
        let (_, reaper) = reaper.get_or_insert_with(|| (id.clone(), Reaper::new(id.clone())));
        let perform = |request| cluster.perform(request, "no context wants its driver");
        if run_task(reaper, &self.setup.metadata, perform).await {
            cluster.touch();
        }
    }
}
