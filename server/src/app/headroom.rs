//! Keeps a server's figures of the stores' space up to date.

use super::server::Site;
use crate::admin::space;
use doyen_config::{BinaryKind, Settings};
use doyen_service::headroom::{Headroom, Space, Store};
use doyen_service::tasks::budget::Accounting;
use std::sync::Arc;
use std::time::Duration;
use tokio::runtime::Builder;
use tokio::sync::oneshot;
use tokio::time::{sleep, timeout};

const INTERVAL: Duration = Duration::from_secs(60);
/// The NameNode walks all objects.
const HDFS_INTERVAL: Duration = Duration::from_secs(600);
/// A starting server's own connections come first.
const REMOTE_DELAY: Duration = Duration::from_secs(15);

pub(super) fn start(site: &Site<'_>) -> Headroom {
    let headroom = Headroom::default();
    let settings = Arc::new(site.config.settings());
    if let Some(budget) = site.config.storage.budget {
        let accounting = Accounting {
            budget,
            metadata: Arc::clone(site.metadata),
            folders: Arc::clone(&site.folders),
            binaries: Arc::clone(site.binaries),
            handle: site.handle.clone(),
            headroom: headroom.clone(),
        };
        site.tasks.spawn("the store's budget", accounting.run());
    }
    for store in [Store::Metadata, Store::Binaries] {
        let task = keep_measuring(store, Arc::clone(&settings), headroom.clone());
        site.tasks.spawn("the stores' space", task);
    }
    headroom
}

async fn keep_measuring(store: Store, settings: Arc<Settings>, headroom: Headroom) {
    let (delay, interval) = match (store, &settings.binaries) {
        (Store::Metadata, _) if !settings.store.is_remote() => (Duration::ZERO, INTERVAL),
        (Store::Binaries, BinaryKind::Files) => (Duration::ZERO, INTERVAL),
        (Store::Binaries, BinaryKind::Hdfs(_)) => (REMOTE_DELAY, HDFS_INTERVAL),
        _ => (REMOTE_DELAY, INTERVAL),
    };
    sleep(delay).await;
    loop {
        match measure(store, Arc::clone(&settings)).await {
            Ok(space) => headroom.set(store, space),
            // The store's own client reports an outage.
            Err(error) => tracing::debug!(%error, store = store.name(), "cannot measure a store"),
        }
        sleep(interval).await;
    }
}

/// On a thread that nothing waits for at the exit: a network file system or Kerberos may block it.
async fn measure(store: Store, settings: Arc<Settings>) -> anyhow::Result<Space> {
    let work = move || {
        let space = async {
            match store {
                Store::Binaries => space::of_binaries(&settings).await,
                Store::Metadata | Store::Budget => space::of_metadata(&settings).await,
            }
        };
        let runtime = Builder::new_current_thread().enable_all().build()?;
        runtime.block_on(async { timeout(INTERVAL, space).await? })
    };
    let (sender, measured) = oneshot::channel();
    std::thread::Builder::new().spawn(move || drop(sender.send(work())))?;
    measured.await?
}
