//! The state changes of jobs and contexts, as they happen.

mod transitions;

pub(super) use transitions::Transitions;

use super::followers::Follower;
use super::grants::{CHECK_INTERVAL, SharedContexts};
use super::selection::{Criteria, Selection};
use super::{Error, Service};
use doyen_auth::Permission;
use doyen_auth::caller::Caller;
use doyen_core::records::context::ContextRecord;
use doyen_core::records::grants::Grantee;
use doyen_core::records::job::JobRecord;
use std::sync::Arc;
use tokio::sync::broadcast::{Receiver, error::RecvError};
use tokio::time::{Instant, sleep_until};

/// The records have no configuration, result or stack trace, and of a class path only an executable.
pub enum Event {
    Job(Box<JobRecord>),
    Context(Box<ContextRecord>),
    /// Events were lost, for this reason.
    Missed(&'static str),
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    Job,
    Context,
}

/// Which events a subscriber wants.
pub struct EventQuery {
    pub criteria: Criteria,
    pub kind: Option<Kind>,
    /// The id of one job.
    pub job: Option<String>,
}

pub struct Subscription {
    service: Arc<Service>,
    /// When the caller's grants are read again.
    renewal: Instant,
    follower: Follower,
    events: Receiver<Arc<Event>>,
    selection: Selection,
    kind: Option<Kind>,
    job: Option<String>,
}

/// Every change after this returns is reported.
pub async fn subscribe(
    service: &Arc<Service>,
    caller: &Caller,
    query: EventQuery,
) -> Result<Subscription, Error> {
    caller.require(Permission::EventsRead)?;
    let EventQuery {
        criteria,
        kind,
        job,
    } = query;
    let shared = || SharedContexts::with_owners(service, caller);
    let shared = service
        .patiently(service.settings.short_timeout, shared)
        .await?;
    let caller = caller.clone();
    Ok(Subscription {
        service: Arc::clone(service),
        renewal: next_renewal(service),
        follower: service.extras.followers.admit(&caller)?,
        events: service.transitions.subscribe(service).await?,
        selection: Selection {
            caller,
            criteria,
            shared,
        },
        kind,
        job,
    })
}

/// All subscribers read the grants at the same moments, so that they share the read.
fn next_renewal(service: &Service) -> Instant {
    let started = Instant::from_std(service.started);
    let intervals = started.elapsed().as_millis() / CHECK_INTERVAL.as_millis();
    started + CHECK_INTERVAL * u32::try_from(intervals + 1).unwrap_or(u32::MAX)
}

impl Subscription {
    /// `None` when the server stops, or the caller has lost a grant. Cancelling this loses no event.
    pub async fn next(&mut self) -> Option<Arc<Event>> {
        let has_grants = self.service.extras.logins.is_some();
        loop {
            let event = tokio::select! {
                biased;
                () = self.follower.stopped() => return None,
                () = sleep_until(self.renewal), if has_grants => {
                    let Selection { caller, shared, .. } = &mut self.selection;
                    // While the store is unavailable there are no events either.
                    if matches!(shared.renew(&self.service, caller).await, Ok(false)) {
                        return None;
                    }
                    self.renewal = next_renewal(&self.service);
                    continue;
                }
                event = self.events.recv() => event,
            };
            match event {
                Ok(event) if self.admits(&event) => return Some(event),
                Ok(_) => {}
                Err(RecvError::Lagged(_)) => {
                    return Some(Arc::new(Event::Missed("the client reads too slowly")));
                }
                Err(RecvError::Closed) => return None,
            }
        }
    }

    /// The owner of a context in an event.
    pub fn owner_of(&self, context: &ContextRecord) -> Grantee {
        self.selection.shared.owners.of(context)
    }

    fn admits(&self, event: &Event) -> bool {
        let selection = &self.selection;
        match event {
            Event::Missed(_) => true,
            Event::Job(job) => {
                self.kind != Some(Kind::Context)
                    && self.job.as_deref().is_none_or(|id| id == job.id.as_str())
                    && selection.admits(job.status(), &job.context, &job.context_name, &job.user)
            }
            Event::Context(context) => {
                self.kind != Some(Kind::Job)
                    && self.job.is_none()
                    && selection.admits_context(context)
            }
        }
    }
}
