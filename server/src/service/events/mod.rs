//! `GET /events`: transitions of jobs and contexts as server-sent events.

use super::transitions::{Event, Subject, frame, missed};
use super::{Follower, streamed};
use crate::api::App;
use crate::api::job_filter::Selection;
use crate::api::reply;
use crate::api::reply::{Failure, Outcome};
use crate::api::request::Asked;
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
    selection: Selection,
    kind: Option<String>,
    job: Option<String>,
}

impl Filter {
    fn of(asked: &Asked) -> Result<Self, Failure> {
        let kind = asked.query.get("type");
        if let Some(kind) = kind.filter(|kind| !matches!(*kind, "job" | "context")) {
            let reason = format!("'{kind}' is neither job nor context");
            return Err(reply::bad_parameter("type", &reason).into());
        }
        Ok(Self {
            selection: Selection::of(asked),
            kind: kind.map(str::to_owned),
            job: asked.query.get("job").map(str::to_owned),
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
        let job = job.as_ref().map(|job| job.as_str());
        let kind = job.map_or("context", |_| "job");
        self.selection.admits(status, context, context_name, user)
            && self.kind.as_ref().is_none_or(|wanted| wanted == kind)
            && (self.job.is_none() || self.job.as_deref() == job)
    }
}
