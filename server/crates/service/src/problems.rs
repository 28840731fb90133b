//! The problems that this server knows of: those that were reported, and those in its own state.

use super::contexts::pool_failures::PoolFailures;
use super::contexts::silence;
use super::{Error, Service, drains, tokens};
use doyen_core::time::Stamp;
use doyen_core::view::ClusterView;
use doyen_support::health::{self, Cause, Problem};
use doyen_support::time::now;
use std::sync::Arc;
use std::time::Duration;

const PROBE_INTERVAL: Duration = Duration::from_secs(5);
/// A result outlives a few probes that cannot read the store.
const RESULT_LASTS: Duration = Duration::from_secs(30);
const SOURCE: &str = "records";
/// The released view and store traits give damage only as text. Each such text names this command.
const REPAIR: &str = "`doyen repair";

/// The gravest first. `store` and `binaries` are what the stores say of themselves.
pub(super) fn current(
    service: &Service,
    view: &ClusterView,
    store: Option<&str>,
    binaries: Option<&str>,
) -> Vec<Problem> {
    let mut problems = health::reported();
    let mut add = |cause, evidence: &str, since| {
        problems.push(Problem {
            cause,
            evidence: evidence.to_owned(),
            since,
        });
    };
    let mut reasons = view.not_ready.as_deref().into_iter().chain(store);
    if let Some(damage) = reasons.find(|reason| reason.contains(REPAIR)) {
        add(Cause::StoreDamaged, damage, None);
    } else if !service.has_store(view) {
        let since = view
            .store_age_ms
            .map(|age| Stamp(now().0.saturating_sub(age)));
        add(
            Cause::StoreUnavailable,
            store.unwrap_or("it does not respond"),
            since,
        );
    }
    if let Some(evidence) = binaries {
        add(Cause::BinaryStoreUnavailable, evidence, None);
    }
    problems.sort_by_key(|problem| problem.cause);
    problems
}

/// Keeps reporting what only the store's records show, so that `/readyz` never waits for a read.
pub(super) fn start(service: &Arc<Service>) {
    let weak = Arc::downgrade(service);
    let task = async move {
        let mut pool_failures = PoolFailures::default();
        loop {
            // This repeats look-ups, which keeps addresses current even if nobody asks `/readyz`.
            doyen_support::net::dial::lookup_problems();
            tokio::time::sleep(PROBE_INTERVAL).await;
            let Some(service) = weak.upgrade() else {
                return;
            };
            let (silent, drained, no_server, pools, files) = tokio::join!(
                silence::evidence(&service),
                drains::evidence(&service),
                drains::evidence_of_no_server(&service),
                pool_failures.evidence(&service),
                tokens::evidence_of_different_files(&service),
            );
            publish(Cause::DriverSilent, silent);
            publish(Cause::HostDrained, drained);
            publish(Cause::NoUsableServer, no_server);
            publish(Cause::PoolFailing, pools);
            publish(Cause::TokenFilesDiffer, files);
        }
    };
    service.extras.tasks.spawn("the probe for problems", task);
}

fn publish(cause: Cause, evidence: Result<Vec<String>, Error>) {
    match evidence {
        Ok(lines) if lines.is_empty() => health::clear(cause, SOURCE),
        Ok(lines) => health::report(cause, SOURCE, lines.join("; "), RESULT_LASTS),
        // An unavailable store is a cause of its own.
        Err(error) => tracing::debug!(%error, cause = cause.name(), "cannot probe"),
    }
}
