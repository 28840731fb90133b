//! `GET /events`: the state changes of jobs and contexts as server-sent events.

use super::jobs::report::JobReport;
use crate::App;
use crate::description::{Description, string};
use crate::http::reply::{self, Exception, Outcome};
use crate::http::request::ApiRequest;
use axum::body::{Body, Bytes};
use doyen_service::events::{self, Event, EventQuery, Kind};
use doyen_service::owners::owner_name;
use doyen_support::time::instant;
use futures_util::{StreamExt, stream};
use serde::Serialize;
use serde_json::json;
use std::convert::Infallible;
use std::time::Duration;
use tokio::time::timeout;

/// Below the idle timeouts of the usual proxies.
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(15);

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct ContextEvent<'a> {
    id: &'a str,
    name: &'a str,
    state: &'a str,
    user: &'a str,
    start_time: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    end_time: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<Exception>,
}

pub(super) async fn follow(app: &App, request: &ApiRequest) -> Outcome {
    let query = EventQuery {
        criteria: request.query.criteria(),
        kind: match request.query.get("type") {
            None => None,
            Some("job") => Some(Kind::Job),
            Some("context") => Some(Kind::Context),
            Some(kind) => {
                let reason = format!("'{kind}' is neither job nor context");
                return Ok(reply::bad_parameter("type", &reason));
            }
        },
        job: request.query.get("job").map(str::to_owned),
    };
    let subscription = events::subscribe(&app.service, &request.caller, query).await?;
    let frames = stream::unfold(subscription, |mut subscription| async move {
        let frame = match timeout(KEEP_ALIVE_INTERVAL, subscription.next()).await {
            Ok(event) => frame_of(&*event?, &subscription),
            Err(_) => Bytes::from_static(b": keep-alive\n\n"),
        };
        Some((frame, subscription))
    });
    let frames = stream::iter([frame("ready", &json!({}))]).chain(frames);
    let body = Body::from_stream(frames.map(Ok::<_, Infallible>));
    Ok(reply::streamed("text/event-stream", body))
}

fn frame_of(event: &Event, subscription: &events::Subscription) -> Bytes {
    match event {
        Event::Missed(reason) => frame("missed", &json!({ "reason": reason })),
        Event::Job(job) => frame("job", &JobReport::of_event(job)),
        Event::Context(context) => {
            let ended = context.ended.unwrap_or(context.started);
            let data = ContextEvent {
                id: context.id.as_str(),
                name: &context.name,
                state: context.state.name(),
                user: &owner_name(&subscription.owner_of(context)),
                start_time: instant(context.started),
                end_time: context.state.is_final().then(|| instant(ended)),
                error: context.error.clone().map(Exception::from),
            };
            frame("context", &data)
        }
    }
}

fn frame(name: &str, data: &impl Serialize) -> Bytes {
    let data = serde_json::to_string(data).unwrap_or_default();
    format!("event: {name}\ndata: {data}\n\n").into()
}

pub(super) fn describe() -> Description {
    let kind = json!({"type": "string", "enum": ["job", "context"]});
    Description::new(
        "monitoring",
        "Follow the state changes of jobs and contexts",
    )
    .details(
        "Server-sent events, each with JSON data. `ready` comes first: read the current \
             state after it, since there is no replay. `job` and `context` carry the changed \
             object. After `missed`, read the current state again. It means that the client has \
             fallen too far behind, or that the server has lost notifications of the store. A \
             state that lasts only milliseconds may be skipped, but no terminal one. The events \
             of one job or context are in order. A `job` is as in `GET /jobs`, without \
             `binaries`; a `context` has `id`, `name`, `state`, `user` and `startTime`, and \
             perhaps `endTime` and `error`. An error has no `stack`, and the first 2 KiB of its \
             `message`. After 15 s without an event, the stream has a comment.",
    )
    .query("type", &kind, "Only events of this type.")
    .query("context", &string(), "Only this context and its jobs.")
    .query("job", &string(), "Only this job.")
    .query("user", &string(), "Only this user's objects.")
    .query(
        "status",
        &string(),
        "Only these states, separated by commas.",
    )
    .content(200, "text/event-stream", &string(), "A stream without end.")
}
