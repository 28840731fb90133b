//! SIGHUP: applies the quotas, roles, locks, masters, pools and file limits of the configuration, all or none.
//!
//! Drivers keep getting the texts that the server started with.
//!
//! A reload is refused if it switches logins on or off, if an included file has gone missing since
//! the start, or if the file is a pipe. `--set` and the environment keep their values.

use super::server::Site;
use doyen_config::Configuration;
use doyen_config::reload::ReloadStatus;
use doyen_engine::target::TargetPolicy;
use doyen_service::Extras;
use doyen_support::exit::Failure;
use doyen_support::reloadable::Reloadable;
use std::sync::Arc;
use tokio::signal::unix::{Signal, SignalKind, signal};

pub(super) fn hangups() -> Result<Signal, Failure> {
    signal(SignalKind::hangup())
        .map_err(|error| Failure::failed(format!("cannot handle SIGHUP: {error}")))
}

/// Call it on the requests' runtime: that has one thread, so no request runs during the switch.
pub(super) fn start(
    site: &Site<'_>,
    service: &Extras,
    mut hangups: Signal,
    published: Reloadable<ReloadStatus>,
) {
    let at_start = Arc::new(site.config.clone());
    let apply = applier(site, service);
    site.tasks
        .spawn("the reload of the configuration", async move {
            let mut status = ReloadStatus::default();
            while hangups.recv().await.is_some() {
                let configuration = Arc::clone(&at_start);
                let read = tokio::task::spawn_blocking(move || configuration.reload()).await;
                match read.unwrap_or_else(|error| Err(at_start.refusal(&error.to_string()))) {
                    Ok(reload) => {
                        apply(reload.configuration);
                        status.errors.clear();
                        status.needs_restart = reload.needs_restart;
                    }
                    Err(errors) => status.errors = errors,
                }
                published.set(status.clone());
                log(&status);
            }
        });
}

fn applier(site: &Site<'_>, service: &Extras) -> impl Fn(Configuration) + use<> {
    let logins = service.logins.clone();
    let quotas = service.quotas.settings.clone();
    let locks = service.locks.clone();
    let file_limits = service.file_limits.clone();
    let pools = service.spares.pools.clone();
    let at_start = site.config.clone();
    let policy = site.target_policy.clone();
    move |config| {
        let mut in_force = at_start.clone();
        in_force.contexts.locks.clone_from(&config.contexts.locks);
        in_force.contexts.spares.clone_from(&config.contexts.spares);
        in_force.security.isolation.allowed_masters = config.security.isolation.allowed_masters;
        policy.set(TargetPolicy::of_server(&in_force));
        if let Some(logins) = &logins {
            logins.set_grants(config.security.access.logins.grants);
        }
        if *quotas.get() != config.security.quotas {
            quotas.set(config.security.quotas);
        }
        file_limits.set(config.api.file_limits);
        locks.set(config.contexts.locks);
        pools.set(config.contexts.spares);
    }
}

fn log(status: &ReloadStatus) {
    for error in &status.errors {
        tracing::error!(event = "config-reload-failed", %error, "SIGHUP changed nothing");
    }
    if status.errors.is_empty() {
        let needs_restart = status.needs_restart.join(", ");
        tracing::info!(
            event = "config-reloaded",
            needs_restart,
            "SIGHUP reloaded the configuration"
        );
    }
}
