//! Probes PostgreSQL with a new connection, and reports what open ones do not show: in `/readyz`, and
//! as the error of a launch. A driver cannot report that itself, since it reports through the store.
//!
//! While no connection is left and drivers connect directly, a new context fails with that message.
//! So does a restart, which counts against its policy.

use super::server::Site;
use async_trait::async_trait;
use doyen_config::features::driver_access::DriverAccess;
use doyen_config::{BinaryKind, Configuration, StoreKind};
use doyen_core::identity::ContextId;
use doyen_core::input::EffectReport;
use doyen_core::output::Effect;
use doyen_core::records::context::IntentNumber;
use doyen_core::records::host_fault::HostFault;
use doyen_core::records::job::JobError;
use doyen_core::store::transaction::{Query, ReadOutcome};
use doyen_metadata::postgres::PostgresOptions;
use doyen_metadata::postgres::diagnosis::{Problem, diagnose};
use doyen_runtime::launcher::Launcher;
use doyen_runtime::store::Reach;
use doyen_support::health::{self, Cause};
use doyen_support::reloadable::Reloadable;
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Mutex, Notify, mpsc};
use tokio::time::timeout;

const PROBE_INTERVAL: Duration = Duration::from_secs(5);
/// A launch waits this long for a probe. After 5 s the holder would take its driver for dead.
const PROBE_TIMEOUT: Duration = Duration::from_secs(4);
/// Longer than any probe; the next one replaces the report.
const REPORT_LIFETIME: Duration = Duration::from_secs(60);
const SOURCE: &str = "postgres";
/// An older launch whose driver gets no connection ends by its timeout.
const LAUNCHES_MAX: usize = 1_024;

/// Clones share the probe.
#[derive(Clone, Default)]
pub(super) struct ConnectionLimit {
    /// The error of a launch, while its driver would be refused. Every probe sets it.
    obstacle: Reloadable<Option<JobError>>,
    probe_now: Arc<Notify>,
}

/// What PostgreSQL holds.
#[derive(Clone, Copy)]
enum Usage {
    Records,
    OnlyBinaries,
}

fn database(config: &Configuration) -> Option<(PostgresOptions, Usage)> {
    match (&config.storage.store, &config.storage.binaries) {
        (StoreKind::Postgres(options), _) => Some((options.clone(), Usage::Records)),
        (_, BinaryKind::Postgres(options)) => Some((options.clone(), Usage::OnlyBinaries)),
        _ => None,
    }
}

fn drivers_connect(config: &Configuration) -> bool {
    config.contexts.driver_access != DriverAccess::Servers
}

fn launch_error(problem: &Problem) -> Option<JobError> {
    let error = JobError::new("doyen.LaunchFailed", problem.to_string());
    match problem.cause {
        Cause::NoConnectionLeft => Some(error),
        // Another host may have the right password.
        Cause::LoginRefused => Some(HostFault::NoDriver.mark(error)),
        _ => None,
    }
}

const fn needs_two_probes(cause: Cause, has_standbys: bool) -> bool {
    match cause {
        // One lost packet can fail a probe.
        Cause::ConnectFailing => true,
        // It may be a standby's, while the primary was slow.
        Cause::LoginRefused => has_standbys,
        _ => false,
    }
}

const fn shown_as(cause: Cause, usage: Usage) -> Option<Cause> {
    match (usage, cause) {
        (Usage::OnlyBinaries, Cause::CommitsBlocked) => None,
        (Usage::OnlyBinaries, Cause::StandbyMissing) => Some(Cause::BinaryStoreUnavailable),
        _ => Some(cause),
    }
}

fn publish(found: Option<&Problem>, usage: Usage, warning: &Reloadable<Option<String>>) {
    let with_cause = |cause: Cause| found.filter(|problem| problem.cause == cause);
    for cause in [
        Cause::CommitsBlocked,
        Cause::StandbyMissing,
        Cause::LoginRefused,
        Cause::ConnectFailing,
    ] {
        let Some(shown) = shown_as(cause, usage) else {
            continue;
        };
        match with_cause(cause) {
            Some(evidence) => health::report(shown, SOURCE, evidence, REPORT_LIFETIME),
            None => health::clear(shown, SOURCE),
        }
    }
    let exhaustion = with_cause(Cause::NoConnectionLeft).map(ToString::to_string);
    if let (None, Some(cause)) = (&*warning.get(), &exhaustion) {
        tracing::warn!("{cause}");
    }
    warning.set(exhaustion);
}

impl ConnectionLimit {
    /// Starts probing. Returns the warning that no connection is left, for `/readyz`.
    pub(super) fn start(&self, site: &Site<'_>) -> Reloadable<Option<String>> {
        let Some((options, usage)) = database(site.config) else {
            return Reloadable::default();
        };
        let metadata = Arc::clone(site.metadata);
        let binaries = Arc::clone(site.binaries);
        let Self {
            obstacle,
            probe_now,
        } = self.clone();
        let has_standbys = options.config.get_hosts().len() > 1;
        let has_drivers = drivers_connect(site.config);
        let warning = Reloadable::<Option<String>>::default();
        let shown = warning.clone();
        let task = async move {
            let mut previous = None;
            loop {
                let _ = timeout(PROBE_INTERVAL, probe_now.notified()).await;
                let found = diagnose(&options).await;
                let cause = found.as_ref().map(|problem| problem.cause);
                let is_confirmed = match cause {
                    Some(Cause::NoConnectionLeft) if !has_drivers => false,
                    Some(it) if previous != cause && needs_two_probes(it, has_standbys) => false,
                    // An outage can look the same, and is reported as one.
                    Some(Cause::NoConnectionLeft | Cause::ConnectFailing) => match usage {
                        Usage::Records => {
                            let read = metadata.read(Query::default()).await;
                            matches!(read, ReadOutcome::Snapshot(_))
                        }
                        Usage::OnlyBinaries => binaries.reach() == Reach::Reached,
                    },
                    _ => true,
                };
                previous = cause;
                let found = found.as_ref().filter(|_| is_confirmed);
                publish(found, usage, &warning);
                obstacle.set(found.and_then(launch_error));
            }
        };
        site.tasks.spawn("the probe of PostgreSQL", task);
        shown
    }

    /// Makes launches fail while their drivers cannot connect.
    pub(super) fn guard(
        &self,
        config: &Configuration,
        launcher: Arc<dyn Launcher>,
    ) -> Arc<dyn Launcher> {
        match database(config).filter(|_| drivers_connect(config)) {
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
        let mut probes = self.obstacle.subscribe();
        self.probe_now.notify_one();
        timeout(PROBE_TIMEOUT, probes.changed()).await.ok()?.ok()?;
        let error = Some(Option::clone(&self.obstacle.get())?);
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
                if limit.obstacle.get().is_some() {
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn refused_login_counts_only_without_standbys() {
        assert!(needs_two_probes(Cause::LoginRefused, true));
        assert!(!needs_two_probes(Cause::LoginRefused, false));
    }

    #[test]
    fn binaries_database_causes_no_outage() {
        for cause in [Cause::StandbyMissing, Cause::CommitsBlocked] {
            let severity = |usage| shown_as(cause, usage).map(Cause::severity);
            assert_eq!(severity(Usage::Records), Some(health::Severity::Outage));
            assert_ne!(
                severity(Usage::OnlyBinaries),
                Some(health::Severity::Outage)
            );
        }
    }
}
