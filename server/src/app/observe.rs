//! Starts the logs and events of a server, and the cleanup of what drivers published.

use super::server::Site;
use crate::api::observe::Observer;
use crate::storage::logs::SharedStores;
use crate::support::exit::Failure;
use crate::tasks::log_cleanup::clean_shard;
use crate::tasks::sweep::layout_if_holder;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::sleep;

/// The pause between two of the 256 folders: each is cleaned about once an hour.
const SHARD_INTERVAL: Duration = Duration::from_secs(14);

pub(super) fn start(site: &Site<'_>) -> Result<Observer, Failure> {
    let (stop, stopped) = watch::channel(false);
    let mut views = site.handle.watch_view();
    tokio::spawn(async move {
        while views.changed().await.is_ok() {}
        stop.send_replace(true);
    });
    tokio::spawn(clean_up(site));
    Ok(Observer::new(site.features.observe.followers_max, stopped))
}

/// Cleans while this server is the singleton holder. The clock selects the first folder, so that
/// servers that are restarted often reach all of them.
fn clean_up(site: &Site<'_>) -> impl Future<Output = ()> + use<> {
    let (metadata, binaries) = (Arc::clone(site.metadata), Arc::clone(site.binaries));
    let (handle, retention) = (site.handle.clone(), site.settings.jobs.dao_cleanup_after);
    let now = std::time::UNIX_EPOCH.elapsed().unwrap_or_default();
    let [mut shard, ..] = (now.as_secs() / SHARD_INTERVAL.as_secs()).to_le_bytes();
    async move {
        loop {
            sleep(SHARD_INTERVAL).await;
            shard = shard.wrapping_add(1);
            let Some(layout) = layout_if_holder(&handle) else {
                continue;
            };
            let stores = SharedStores::new(layout, &metadata, &binaries);
            if let Err(reason) = clean_shard(&stores, shard, retention).await {
                tracing::warn!("cleanup of old logs is postponed: {reason}");
            }
        }
    }
}
