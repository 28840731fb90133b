//! `POST /jobs/<id>/rerun`.

use super::submit::respond;
use crate::App;
use crate::description::common::name;
use crate::description::{Description, schema, string};
use crate::http::body::{self, Limit};
use crate::http::reply::Outcome;
use crate::http::request::ApiRequest;
use axum::body::Body;
use axum::http::header::{HeaderValue, WARNING};
use doyen_service::Error;
use doyen_service::jobs::rerun::{self, Options};
use doyen_service::jobs::submit::Callback;
use serde_json::json;

const HAS_URIS: HeaderValue = HeaderValue::from_static(
    "299 doyen \"the job has files by URI, which may have changed since its last run\"",
);

pub(crate) async fn rerun(app: &App, request: &ApiRequest, body: Body) -> Outcome {
    let query = &request.query;
    query.allow_only(&["context", "sync", "timeout", "callbackUrl"])?;
    let is_empty = body::parse(app, request, body, Limit::JOB, |_, bytes| {
        Ok(bytes.is_empty())
    });
    if !is_empty.await?.value {
        let text = "a job runs again with its own configuration: send no body, or use POST /jobs";
        return Err(Error::Invalid(text.to_owned()).into());
    }
    let callback = query.get("callbackUrl");
    let callback = callback.map(|url| Callback::check(&app.service, url));
    let options = Options {
        context: query.get("context").filter(|name| !name.is_empty()),
        sync: query.boolean("sync")?.unwrap_or(false),
        timeout: query.seconds("timeout")?,
        key: request.key("POST /jobs/rerun", &[])?,
        callback: callback.transpose()?,
    };
    let rerun = rerun::rerun(&app.service, &request.caller, request.segment(1), options).await?;
    let mut response = respond(app, rerun.submitted).await;
    if rerun.has_uris {
        response.headers_mut().insert(WARNING, HAS_URIS);
    }
    Ok(response)
}

pub(crate) fn describe() -> Description {
    let url = json!({"type": "string", "pattern": "^https?://", "maxLength": 2048});
    Description::new("jobs", "Run a job again")
        .details(
            "The new job has the same versions of its binaries, class, configuration and \
             context; for an ad-hoc context, a new one with the same settings. It has no \
             callback, unless one is given. Files by URI are read again, with a `Warning`. The \
             job of a Livy batch runs as a plain application. Only the job's owner may ask, \
             because a configuration may hold secrets.",
        )
        .path("id", &name(), "The id of the earlier job.")
        .query(
            "context",
            &string(),
            "A running context to use instead of the job's. It is needed if that has ended, even \
             if a new one has its name.",
        )
        .waits_for_result()
        .query(
            "callbackUrl",
            &url,
            "Receives a POST when the new job has ended.",
        )
        .idempotency_key()
        .json(200, &schema("JobOutcome"), "The new job has ended.")
        .json(
            202,
            &schema("Job"),
            "The new job is stored, and is validated or queued.",
        )
        .error(
            400,
            "It is a statement of a Livy session, was imported, or rejects its configuration.",
        )
        .error(403, "It belongs to another user.")
        .error(
            404,
            "There is no such job, or its context or a version of a binary is gone.",
        )
        .error(409, "The context is stopping.")
        .error(
            410,
            "The job of this `Idempotency-Key` has run, and is no longer kept.",
        )
        .error(
            500,
            "`timeout` has expired and the job continues, or its context did not start.",
        )
        .error(
            503,
            "With `NO SLOTS AVAILABLE`, the context's slots and queue are full.",
        )
}
