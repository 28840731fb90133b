//! How drivers reach the stores: a driver's stores of either kind, and a server's relay.

use super::DriverArgs;
use super::connect::cluster_tls;
use super::request_thread::RequestThread;
use super::server::Site;
use super::stores::Stores;
use crate::admin::stores::Rollback;
use doyen_config::Configuration;
use doyen_core::identity::ClusterId;
use doyen_core::jobs::driver::WatchFilter;
use doyen_core::jobs::relay::{AttemptId, Route};
use doyen_core::records::cluster::Secret;
use doyen_relay::driver::{RelayedBinaries, RelayedStore};
use doyen_relay::server::{Setup, serve};
use doyen_runtime::store::{BinaryDao, MetaDataDao};
use doyen_runtime::transport::attempts::{Accepted, AttemptCredential, Part, StoreDialler};
use doyen_support::exit::Failure;
use futures_util::FutureExt;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;

/// The stores of a driver.
pub(super) struct DriverStores {
    pub(super) metadata: Arc<dyn MetaDataDao>,
    pub(super) binaries: Arc<dyn BinaryDao>,
    pub(super) rolled_back: Rollback,
    /// `metadata` itself, if it goes through servers.
    pub(super) relayed: Option<RelayedStore>,
    pub(super) part: Part,
    /// Of one operation of `metadata`.
    pub(super) timeout: Duration,
}

impl DriverStores {
    pub(super) fn open(
        config: &Configuration,
        args: &DriverArgs,
        attempt: &AttemptId,
        secret: Option<Secret>,
    ) -> Result<Self, Failure> {
        let cluster = ClusterId::new(args.cluster.clone());
        let times = config.cluster.core.times();
        let Some(secret) = secret else {
            let filter = WatchFilter::new(&cluster, &attempt.context);
            let stores = Stores::open_for(filter, &config.settings(), &args.data_dir)?;
            return Ok(Self {
                metadata: stores.metadata,
                binaries: stores.binaries,
                rolled_back: stores.rolled_back,
                relayed: None,
                part: Part::None,
                timeout: times.store_timeout(),
            });
        };
        let member = &config.cluster.member;
        let credential = AttemptCredential::new(cluster, attempt.clone(), secret);
        let dialler = StoreDialler::new(
            member.name.clone(),
            credential.clone(),
            cluster_tls(config)?,
        );
        let route = |now| Route::new(attempt.driver, times, &args.servers, &member.seeds, now);
        let store = RelayedStore::open(dialler, route);
        Ok(Self {
            metadata: Arc::new(store.clone()),
            binaries: Arc::new(RelayedBinaries::new(store.clone())),
            rolled_back: store.clone().rolled_back().boxed(),
            relayed: Some(store),
            part: Part::Driver(credential),
            // The route ends each operation itself, and knows whether it was sent.
            timeout: Route::timeout(times) + times.store_timeout(),
        })
    }
}

/// Serves drivers, whichever server has launched them. The first one starts a thread for all, so
/// that drivers delay neither core nor requests, and requests delay no lease.
pub(super) fn start_relay(
    site: &Site<'_>,
    spool_dir: PathBuf,
    mut drivers: mpsc::Receiver<Accepted>,
) {
    let setup = Setup {
        metadata: Arc::clone(site.metadata),
        binaries: Arc::clone(site.binaries),
        times: site.config.cluster.core.times().clone(),
        uploads: site.config.security.access.uploads,
        spool_dir,
    };
    site.tasks.spawn("the store access of drivers", async move {
        while let Some(first) = drivers.recv().await {
            match RequestThread::start("drivers") {
                Ok(thread) => {
                    let served = thread.runtime.spawn(serve(setup, first, drivers)).await;
                    return served.expect("the relay does not panic");
                }
                Err(failure) => tracing::error!("{}", failure.message),
            }
        }
    });
}
