//! This server's view of the cluster, and its health.

use super::contexts::{self, VisibleContext};
use super::{Error, Service};
use doyen_auth::Permission;
use doyen_auth::caller::Caller;
use doyen_core::view::ClusterView;
use doyen_runtime::store::Reach;
use doyen_support::health::{Problem, Severity};
use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;

/// The view has only about 64 bytes of the name of a driver's context.
const CUT_NAME_BYTES_MIN: usize = 60;

/// Whether a proxy should send requests to this server.
pub enum Readiness {
    Ready,
    /// Writes wait, and no other server is known to do better: the proxy keeps its backends.
    Degraded(String),
    NotReady(String),
}

/// What anybody may know about this server.
pub struct Health {
    pub readiness: Readiness,
    /// A problem with the metadata store.
    pub store: Option<String>,
    /// A problem with the binary store.
    pub binaries: Option<String>,
    /// The gravest first.
    pub problems: Vec<Problem>,
}

impl Service {
    /// The whole view, with the names of all users' contexts. See [`view`] for what a caller may see.
    pub fn own_view(&self) -> Arc<ClusterView> {
        self.gateway.view()
    }

    pub(super) fn has_store(&self, view: &ClusterView) -> bool {
        let lost_after = self.settings.store_lost_after.as_millis();
        view.store_age_ms
            .is_some_and(|age| u128::from(age) <= lost_after)
    }
}

/// The members of the cluster. A driver has its context's name only if the caller may see that.
pub async fn view(service: &Service, caller: &Caller) -> Result<ClusterView, Error> {
    caller.require(Permission::ClusterRead)?;
    let mut view = ClusterView::clone(&service.gateway.view());
    let has_drivers = view.members.iter().any(|member| member.context.is_some());
    if has_drivers && !caller.has(Permission::AllUsers) {
        // This must also work without the store, and then names no context.
        let contexts = contexts::visible(service, caller).await.unwrap_or_default();
        let names = ShownNames::of(&contexts);
        for member in &mut view.members {
            member.context.take_if(|shown| names.find(shown).is_none());
        }
    }
    Ok(view)
}

/// Finds contexts by the names that the view shows, which may be cut.
pub struct ShownNames<'a>(BTreeMap<&'a str, &'a VisibleContext>);

impl<'a> ShownNames<'a> {
    pub fn of(contexts: &'a [VisibleContext]) -> Self {
        let named = |context: &'a VisibleContext| (context.record.name.as_str(), context);
        Self(contexts.iter().map(named).collect())
    }

    pub fn find(&self, shown: &str) -> Option<&'a VisibleContext> {
        let from = (Bound::Included(shown), Bound::Unbounded);
        let (&stored, &context) = self.0.range::<str, _>(from).next()?;
        let is_cut = shown.len() >= CUT_NAME_BYTES_MIN && stored.starts_with(shown);
        (stored == shown || is_cut).then_some(context)
    }
}

pub fn health(service: &Service) -> Health {
    let reach = service.binaries.reach();
    let view = service.gateway.view();
    let store = service.metadata.trouble();
    let binaries = match &reach {
        Reach::Lost(why) | Reach::NotYet(why) => Some(why.clone()),
        Reach::Reached => None,
    };
    let problems = super::problems::current(service, &view, store.as_deref(), binaries.as_deref());
    Health {
        readiness: readiness(service, &view, &reach, &problems),
        store,
        binaries,
        problems,
    }
}

fn readiness(
    service: &Service,
    view: &ClusterView,
    binaries: &Reach,
    problems: &[Problem],
) -> Readiness {
    if !view.ready {
        let why = view
            .not_ready
            .as_deref()
            .unwrap_or("it is not a member of the cluster");
        return Readiness::NotReady(why.to_owned());
    }
    // A server that never reached the binary store may be misconfigured. A later outage affects
    // all servers, and requests that need no binary still work.
    if let Reach::NotYet(why) = binaries {
        return Readiness::NotReady(format!("binaries are out of reach: {why}"));
    }
    let outage = problems
        .iter()
        .find(|problem| problem.cause.severity() == Severity::Outage);
    match (service.has_store(view), view.others_have_store) {
        (true, _) => outage.map_or(Readiness::Ready, |problem| {
            Readiness::Degraded(problem.cause.title().to_owned())
        }),
        (false, true) => Readiness::NotReady(String::from(
            "this server does not reach the store, others do",
        )),
        (false, false) => Readiness::Degraded(String::from(
            "no server reaches the store: reads are marked stale, writes wait",
        )),
    }
}

/// Makes this server leave the cluster gracefully and stop.
pub fn leave(service: &Service, caller: &Caller) -> Result<(), Error> {
    caller.require(Permission::ClusterLeave)?;
    service.gateway.leave();
    Ok(())
}
