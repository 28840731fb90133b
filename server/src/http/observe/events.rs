//! `GET /events`: transitions of jobs and contexts as server-sent events.

use super::transitions::{Event, Subject, frame, missed};
use super::{Follower, streamed};
use crate::http::App;
use crate::http::access::Caller;
use crate::http::job_filter::statuses;
use crate::http::reply::{self, Failure, Outcome};
use crate::http::request::Asked;
use axum::body::{Body, Bytes};
use futures_util::{StreamExt, stream};
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::broadcast::{Receiver, error::RecvError};
use tokio::time::{Instant, sleep_until};

/// Below the idle timeouts of the usual proxies.
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(15);

pub(crate) async fn events(app: &Arc<App>, asked: &Asked) -> Outcome {
    let filter = Filter::of(asked)?;
    let observer = &app.services.observer;
    let subscriber = Subscriber {
        follower: observer.admit()?,
        events: observer.transitions.subscribe(app).await?,
        filter,
    };
    let rest = stream::unfold(subscriber, |mut subscriber| async move {
        Some((subscriber.next().await?, subscriber))
    });
    let body = stream::iter([frame("ready", &serde_json::json!({}))]).chain(rest);
    let body = Body::from_stream(body.map(Ok::<_, Infallible>));
    Ok(streamed("text/event-stream", body))
}

struct Subscriber {
    follower: Follower,
    events: Receiver<Arc<Event>>,
    filter: Filter,
}

impl Subscriber {
    async fn next(&mut self) -> Option<Bytes> {
        let keep_alive = Instant::now() + KEEP_ALIVE_INTERVAL;
        loop {
            let event = tokio::select! {
                biased;
                () = self.follower.stopped() => return None,
                () = sleep_until(keep_alive) => return Some(Bytes::from_static(b": keep-alive\n\n")),
                event = self.events.recv() => event,
            };
            match event {
                Ok(event) if self.filter.admits(&event) => return Some(event.frame.clone()),
                Ok(_) => {}
                Err(RecvError::Lagged(_)) => return Some(missed("the client reads too slowly")),
                Err(RecvError::Closed) => return None,
            }
        }
    }
}

struct Filter {
    caller: Caller,
    kind: Option<String>,
    context: Option<String>,
    job: Option<String>,
    user: Option<String>,
    statuses: Option<Vec<String>>,
}

impl Filter {
    fn of(asked: &Asked) -> Result<Self, Failure> {
        let text = |name| asked.query.get(name).map(str::to_owned);
        let kind = text("type");
        if let Some(kind) = kind.as_deref().filter(|k| !matches!(*k, "job" | "context")) {
            let reason = format!("'{kind}' is neither job nor context");
            return Err(reply::bad_parameter("type", &reason).into());
        }
        Ok(Self {
            caller: asked.caller.clone(),
            kind,
            context: text("context"),
            job: text("job"),
            user: text("user"),
            statuses: statuses(&asked.query),
        })
    }

    fn admits(&self, event: &Event) -> bool {
        let Some(Subject {
            job,
            context,
            context_name,
            user,
            status,
        }) = &event.subject
        else {
            return true;
        };
        let is = |wanted: &Option<String>, value: &str| wanted.as_ref().is_none_or(|w| w == value);
        let job = job.as_ref().map(|job| job.as_str());
        self.caller.may_access(user)
            && is(&self.kind, job.map_or("context", |_| "job"))
            && (is(&self.context, context_name) || is(&self.context, context.as_str()))
            && (self.job.is_none() || self.job.as_deref() == job)
            && is(&self.user, user)
            && (self.statuses.as_ref()).is_none_or(|all| all.iter().any(|s| s == status))
    }
}
