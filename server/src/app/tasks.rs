//! Starts the background tasks of a server.

use super::lost_drivers::{Killer, keep_killing};
use super::server::Site;
use doyen_api::console::{Console, Journal};
use doyen_auth::Logins;
use doyen_auth::signature::Signer;
use doyen_config::features::callbacks::SECRET_FILE;
use doyen_core::jobs::retention::SweepPolicy;
use doyen_core::output::ClusterEvent;
use doyen_engine::cluster::ClusterMode;
use doyen_engine::leftovers::keep_removing_every;
use doyen_engine::spark::class_archive::keep_archive;
use doyen_engine::spark::fetch_missing_libraries;
use doyen_runtime::launcher::Launcher;
use doyen_service::Followers;
use doyen_service::contexts::spares::Spares;
use doyen_service::store_admission::StoreAdmission;
use doyen_service::tasks::backlog::{LastBacklog, keep_measuring};
use doyen_service::tasks::callbacks::{self, Counts, Parts};
use doyen_service::tasks::credentials::{self, Credential, CredentialStatus};
use doyen_service::tasks::log_cleanup::keep_cleaning;
use doyen_service::tasks::sweep::{Sweeper, sweep};
use doyen_support::exit::Failure;
use doyen_support::net::client::CA_FILE;
use doyen_support::net::tls::expiry::Expiry;
use doyen_support::net::tls::pem::authorities;
use doyen_support::reloadable::Reloadable;
use std::path::Path;
use std::sync::Arc;
use tokio::sync::broadcast::error::RecvError;
use tokio::sync::watch;

/// Starts the tasks that delete expired data, kill lost drivers and renew the class data archive.
pub(super) fn clean_up(
    site: &Site<'_>,
    data_dir: &Path,
    launcher: Arc<dyn Launcher>,
    cluster_mode: &Arc<ClusterMode>,
) {
    let tasks = &site.tasks;
    let handle = || site.handle.clone();
    let metadata = || Arc::clone(site.metadata);
    let binaries = || Arc::clone(site.binaries);
    let retention = site.config.jobs.limits.dao_cleanup_after;
    let times = site.config.cluster.core.cleanup();
    tasks.spawn(
        "sweep",
        sweep(
            Sweeper::new(metadata(), binaries()),
            handle(),
            SweepPolicy::of(times),
        ),
    );
    tasks.spawn(
        "old logs",
        keep_cleaning(metadata(), binaries(), handle(), retention, times),
    );
    tasks.spawn(
        "old folders",
        keep_removing_every(times.interval, data_dir.to_owned(), retention),
    );
    let settings = site.config.settings();
    tasks.spawn("the job API and the class data archive", async move {
        fetch_missing_libraries(&settings).await;
        keep_archive(settings).await;
    });
    let killer = Killer::new(data_dir, metadata(), launcher);
    tasks.spawn("lost drivers", keep_killing(killer, handle()));
    tasks.spawn(
        "lost applications",
        Arc::clone(cluster_mode).keep_reaping(handle()),
    );
}

/// Starts measuring the backlog of context operations.
pub(super) fn backlog(site: &Site<'_>) -> LastBacklog {
    let last = LastBacklog::default();
    let task = keep_measuring(
        Arc::clone(site.metadata),
        site.handle.clone(),
        Arc::clone(&last),
    );
    site.tasks.spawn("backlog", task);
    last
}

/// Starts the delivery of callbacks.
pub(super) fn callbacks(site: &Site<'_>) -> Result<Arc<Counts>, Failure> {
    let settings = site.config.jobs.callbacks.clone();
    let refused = |key: &str, why: anyhow::Error| Failure::usage(format!("{key}: {why}"));
    let signer = settings.secret_file.as_deref().map(Signer::read);
    let signer = signer
        .transpose()
        .map_err(|why| refused(SECRET_FILE, why))?;
    let ca_file = site.config.jobs.data.ca_file.clone();
    if let Some(file) = &ca_file {
        authorities(file).map_err(|why| refused(CA_FILE, why))?;
    }
    let parts = Parts {
        signer: signer.unwrap_or_default(),
        settings,
        ca_file,
        metadata: Arc::clone(site.metadata),
        binaries: Arc::clone(site.binaries),
        handle: site.handle.clone(),
    };
    Ok(callbacks::start(parts, &site.tasks))
}

pub(super) fn follow_events(
    site: &Site<'_>,
    name: &'static str,
    mut take: impl FnMut(ClusterEvent) + Send + 'static,
) {
    let mut events = site.handle.events();
    site.tasks.spawn(name, async move {
        loop {
            match events.recv().await {
                Ok(event) => take(event),
                Err(RecvError::Lagged(_)) => {}
                Err(RecvError::Closed) => return,
            }
        }
    });
}

/// Starts watching the files of logins, and the expiry of certificates and tokens.
pub(super) fn credentials(
    site: &Site<'_>,
    logins: Option<Arc<Logins>>,
) -> Result<Reloadable<CredentialStatus>, Failure> {
    let mut ports = Vec::new();
    if let Some(https) = site.config.security.tls.https.clone() {
        let expiry = Expiry::open(https.identity, https.clients)?;
        ports.push((Credential::Https, Arc::new(expiry)));
    }
    if let Some(cluster) = site.config.security.tls.cluster.clone()
        && let Some(identity) = cluster.identity
    {
        let expiry = Expiry::open(identity, Some(cluster.trust))?;
        ports.push((Credential::Cluster, Arc::new(expiry)));
    }
    if let Some(logins) = logins.clone() {
        let task = async move { logins.keep_keys_fresh().await };
        site.tasks.spawn("the refresh of signing keys", task);
    }
    let status = Reloadable::default();
    let task = credentials::watch(logins, ports, status.clone());
    site.tasks.spawn("the check of credentials", task);
    Ok(status)
}

/// The pools of warm spares. Starts counting their hand-outs.
pub(super) fn spares(site: &Site<'_>) -> Spares {
    let config = site.config;
    let mut of_drivers = serde_json::json!([
        env!("CARGO_PKG_VERSION"),
        site.config.contexts.spark_master,
        config.security.access.engine_user,
        config.api.connect.is_some(),
    ]);
    let ui = &config.api.spark_ui;
    // With the defaults, servers without these settings must compute the same.
    if ui.port.is_some() || ui.event_log_dir.is_some() || !ui.keeps_summaries {
        let settings = (ui.port.is_some(), &ui.event_log_dir, ui.keeps_summaries);
        of_drivers = serde_json::json!([of_drivers, settings]);
    }
    let variables = &config.security.isolation.job_environment;
    if !variables.is_empty() {
        of_drivers = serde_json::json!([of_drivers, variables]);
    }
    let spares = Spares {
        pools: Reloadable::new(config.contexts.spares.clone()),
        site: of_drivers.to_string(),
        counts: Arc::default(),
    };
    let counts = Arc::clone(&spares.counts);
    follow_events(site, "the counts of spares", move |event| {
        counts.record(event);
    });
    spares
}

/// Starts reporting failovers to the admission (rule A10).
pub(super) fn admission(site: &Site<'_>, admission: &Arc<StoreAdmission>) -> Arc<StoreAdmission> {
    let follower = Arc::clone(admission);
    follow_events(site, "the admission's epoch", move |event| {
        if let ClusterEvent::SingletonMoved { epoch, .. } = event {
            follower.see_epoch(epoch);
        }
    });
    let view = site.handle.view();
    if view.holder.is_some() {
        admission.see_epoch(view.epoch);
    }
    Arc::clone(admission)
}

/// Starts the journal of cluster events that the console shows.
pub(super) fn console(site: &Site<'_>) -> Console {
    let journal = Arc::new(Journal::default());
    let writer = Arc::clone(&journal);
    let own = site.handle.view().identity.clone();
    follow_events(site, "the console's journal", move |event| {
        writer.record(event, &own);
    });
    Console {
        journal,
        slots: site.config.jobs.limits.max_jobs_per_context,
    }
}

/// Followed logs and events end when the server has left its cluster.
pub(super) fn followers(site: &Site<'_>) -> Followers {
    let (stop, stopped) = watch::channel(false);
    let mut views = site.handle.watch_view();
    site.tasks.spawn("followers", async move {
        while views.changed().await.is_ok() {}
        stop.send_replace(true);
    });
    Followers::new(site.config.observe.followers_max, stopped)
}
