//! Reports a PostgreSQL that has no connection left for a driver: in `/readyz`, and as the error of
//! a launch. The driver cannot report that itself, since it reports through the store.

use super::server::Site;
use async_trait::async_trait;
use doyen_config::features::driver_access::DriverAccess;
use doyen_config::{BinaryKind, Configuration, StoreKind};
use doyen_core::identity::ContextId;
use doyen_core::input::EffectReport;
use doyen_core::output::Effect;
use doyen_core::records::context::IntentNumber;
use doyen_core::records::job::JobError;
use doyen_core::store::transaction::{Query, ReadOutcome};
use doyen_metadata::postgres::PostgresOptions;
use doyen_metadata::postgres::capacity::exhaustion;
use doyen_runtime::launcher::Launcher;
use doyen_runtime::store::Reach;
use doyen_support::reloadable::Reloadable;
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Mutex, Notify, mpsc};
use tokio::time::timeout;

const PROBE_INTERVAL: Duration = Duration::from_secs(5);
/// A launch waits so long for a probe. After 5 s the holder would take its driver for dead.
const PROBE_TIMEOUT: Duration = Duration::from_secs(4);
/// An older launch whose driver gets no connection ends by its timeout.
const LAUNCHES_MAX: usize = 1_024;

/// Clones share the probe.
#[derive(Clone, Default)]
pub(super) struct ConnectionLimit {
    /// Cause and remedy, while no connection is left. Every probe sets it.
    warning: Reloadable<Option<String>>,
    probe_now: Arc<Notify>,
}

/// What drivers connect to PostgreSQL for.
#[derive(Clone, Copy)]
enum Usage {
    Records,
    OnlyBinaries,
}

fn database_of_drivers(config: &Configuration) -> Option<(PostgresOptions, Usage)> {
    match (&config.storage.store, &config.storage.binaries) {
        _ if config.contexts.driver_access == DriverAccess::Servers => None,
        (StoreKind::Postgres(options), _) => Some((options.clone(), Usage::Records)),
        (_, BinaryKind::Postgres(options)) => Some((options.clone(), Usage::OnlyBinaries)),
        _ => None,
    }
}

impl ConnectionLimit {
    /// Starts probing. Returns the warning for `/readyz`.
    pub(super) fn start(&self, site: &Site<'_>) -> Reloadable<Option<String>> {
        let Some((options, usage)) = database_of_drivers(site.config) else {
            return Reloadable::default();
        };
        let (metadata, binaries) = (Arc::clone(site.metadata), Arc::clone(site.binaries));
        let Self { warning, probe_now } = self.clone();
        let task = async move {
            loop {
                let _ = timeout(PROBE_INTERVAL, probe_now.notified()).await;
                let found = exhaustion(&options).await;
                // An outage can look the same, and is reported as one.
                let is_confirmed = found.is_some()
                    && match usage {
                        Usage::Records => {
                            let read = metadata.read(Query::default()).await;
                            matches!(read, ReadOutcome::Snapshot(_))
                        }
                        Usage::OnlyBinaries => binaries.reach() == Reach::Reached,
                    };
                let found = found.filter(|_| is_confirmed);
                if let (None, Some(cause)) = (&*warning.get(), &found) {
                    tracing::warn!("{cause}");
                }
                warning.set(found);
            }
        };
        site.tasks.spawn("the probe for a free connection", task);
        self.warning.clone()
    }

    /// Makes launches fail while their drivers cannot connect.
    pub(super) fn guard(
        &self,
        config: &Configuration,
        launcher: Arc<dyn Launcher>,
    ) -> Arc<dyn Launcher> {
        match database_of_drivers(config) {
            Some((_, Usage::Records)) => Arc::new(GuardedLauncher {
                limit: self.clone(),
                launcher,
                launches: Mutex::default(),
            }),
            Some((_, Usage::OnlyBinaries)) | None => launcher,
        }
    }

    /// The failure of this launch, if the next probe finds no connection.
    async fn refusal(&self, (context, intent): Launch) -> Option<EffectReport> {
        let mut probes = self.warning.subscribe();
        self.probe_now.notify_one();
        timeout(PROBE_TIMEOUT, probes.changed()).await.ok()?.ok()?;
        let cause = Option::clone(&self.warning.get())?;
        let error = Some(JobError::new("doyen.LaunchFailed", cause));
        Some(EffectReport::Launched {
            context,
            intent,
            error,
        })
    }
}

type Launch = (ContextId, IntentNumber);

/// Delays nothing while connections are free.
struct GuardedLauncher {
    limit: ConnectionLimit,
    launcher: Arc<dyn Launcher>,
    /// The latest first.
    launches: Mutex<VecDeque<Launch>>,
}

#[async_trait]
impl Launcher for GuardedLauncher {
    async fn begin(&self, effect: Effect, reports: mpsc::Sender<EffectReport>) {
        let limit = self.limit.clone();
        match &effect {
            Effect::Launch { context, intent } => {
                let launch = (context.id.clone(), *intent);
                let mut launches = self.launches.lock().await;
                launches.push_front(launch.clone());
                launches.truncate(LAUNCHES_MAX);
                if limit.warning.get().is_some() {
                    let launcher = Arc::clone(&self.launcher);
                    tokio::spawn(async move {
                        match limit.refusal(launch).await {
                            Some(refusal) => drop(reports.send(refusal).await),
                            None => launcher.begin(effect, reports).await,
                        }
                    });
                    return;
                }
            }
            // The driver is late. The holder ignores the refusal if it takes its context meanwhile.
            Effect::Verify {
                context,
                owner: None,
            } => {
                let launches = self.launches.lock().await;
                if let Some(launch) = launches.iter().find(|(id, _)| id == context).cloned() {
                    let reports = reports.clone();
                    tokio::spawn(async move {
                        if let Some(refusal) = limit.refusal(launch).await {
                            let _ = reports.send(refusal).await;
                        }
                    });
                }
            }
            _ => {}
        }
        self.launcher.begin(effect, reports).await;
    }
}
