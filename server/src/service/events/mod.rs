//! The state changes of jobs and contexts, as they happen.

mod transitions;

pub(super) use transitions::Transitions;

use super::followers::Follower;
use super::selection::{Criteria, Selection};
use super::{Error, Service};
use crate::auth::Permission;
use crate::auth::caller::Caller;
use doyen_core::records::context::ContextRecord;
use doyen_core::records::job::JobRecord;
use std::sync::Arc;
use tokio::sync::broadcast::{Receiver, error::RecvError};

/// The records have no configuration, result, class path or stack trace.
pub(crate) enum Event {
    Job(Box<JobRecord>),
    Context(Box<ContextRecord>),
    /// Events were lost, for this reason.
    Missed(&'static str),
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    Job,
    Context,
}

/// Which events a subscriber wants.
pub(crate) struct EventQuery {
    pub(crate) criteria: Criteria,
    pub(crate) kind: Option<Kind>,
    /// The id of one job.
    pub(crate) job: Option<String>,
}

pub(crate) struct Subscription {
    follower: Follower,
    events: Receiver<Arc<Event>>,
    selection: Selection,
    kind: Option<Kind>,
    job: Option<String>,
}

/// Every change after this returns is reported.
pub(crate) async fn subscribe(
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
    let caller = caller.clone();
    Ok(Subscription {
        follower: service.extras.followers.admit()?,
        events: service.transitions.subscribe(service).await?,
        selection: Selection { caller, criteria },
        kind,
        job,
    })
}

impl Subscription {
    /// `None` when the server stops. Cancelling this loses no event.
    pub(crate) async fn next(&mut self) -> Option<Arc<Event>> {
        loop {
            let event = tokio::select! {
                biased;
                () = self.follower.stopped() => return None,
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
                    && selection.admits(
                        context.state.name(),
                        &context.id,
                        &context.name,
                        &context.user,
                    )
            }
        }
    }
}
