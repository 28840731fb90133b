//! `POST /jobs`, ad-hoc contexts included.

use super::access::{Submitted, owners};
use super::context_settings::Layer;
use super::contexts::{GOES_ON_RETRY, common, context_not_found};
use super::jobs::{JobReport, error_of, with_result};
use super::reply::{self, Failure, Outcome};
use super::request::Asked;
use super::upload::NAME_BYTES_MAX;
use super::{App, body, callbacks, context_settings, idempotency, job_request};
use crate::storage::binaries::checked::name_of;
use axum::body::{Body, Bytes};
use axum::http::StatusCode;
use axum::http::header::{HeaderValue, WARNING};
use axum::response::Response;
use doyen_core::identity::{CallId, JobId};
use doyen_core::input::{NewAdhoc, NewJob};
use doyen_core::output::Answer;
use doyen_core::records::call::CallOutcome;
use doyen_core::records::callback::CallbackRecord;
use doyen_core::records::job::{
    INLINE_BYTES_MAX, JobError, JobRecord, JobRefusal, JobState, Payload,
};
use doyen_runtime::store::Content;
use futures_util::{StreamExt, stream};
use serde::Serialize;
use std::sync::Arc;
use std::time::Duration;

const SETTINGS_IGNORED: HeaderValue = HeaderValue::from_static(
    "299 doyen \"context settings are ignored: the job runs in a context that exists\"",
);

/// Submits a job and answers as its request wants.
pub(crate) async fn post(app: &Arc<App>, asked: &Asked, body: Body) -> Outcome {
    let posted = body::text(app, &asked.headers, body).await?;
    let key = idempotency::key_of(asked, "POST /jobs", &posted.bytes)?;
    let (configuration, text) = body::job_configuration(app, &posted).await?;
    let share = posted.into_share();
    let callback = callbacks::wanted(app, &asked.query)?;
    let wanted = job_request::wanted(&asked.query, &configuration.settings)?;
    let sync = asked.query.boolean("sync")?.unwrap_or(false);
    let wait = asked.query.seconds("timeout")?;
    // A job that is only to be taken is taken at once, or later when its driver is cut off: then
    // patience makes a success of what would be a failure.
    let usual = match sync {
        true => app.settings.sync_timeout,
        false => app.settings.gateway_hold,
    };
    // Whoever waits longer is answered by the request timeout, and must not occupy the gateway. A little less
    // lets the answer name the job.
    let longest = app.settings.request_timeout * 39 / 40;
    let wait = wait.unwrap_or(usual).min(longest);
    app.check_ready()?;
    let named = asked.query.get("context").filter(|name| !name.is_empty());
    let block = match named {
        Some(_) => None,
        None => Some(Layer::of_block(&configuration.settings)?),
    };
    let ignores_settings =
        named.is_some() && context_settings::are_given(&asked.query, &configuration.settings);
    drop(configuration);
    // Both read the store, and so they share one read.
    let (class_path, stored_name) = tokio::join!(
        job_request::class_path(app, &wanted.entries),
        owners::context_of_job(app, &asked.caller, named, key.as_ref())
    );
    let class_path = idempotency::unless_known(app, key.as_ref(), class_path).await?;
    let (context_name, pin, adhoc) = match block {
        None => stored_name.map(|named| (named.name().to_owned(), named.pin(), None))?,
        Some(block) => {
            let (name, adhoc) = own_context(app, asked, &wanted.main_class, block).await?;
            (name, None, Some(adhoc))
        }
    };
    let own_context = adhoc.as_ref().map(|adhoc| adhoc.call.clone());
    let id = JobId::new(uuid::Uuid::now_v7().to_string());
    let config = payload(app, &id, text).await?;
    callbacks::store(app, &id, callback.as_ref()).await?;
    // A request may wait long, and must not hold it meanwhile.
    drop(share);
    let job = NewJob {
        id: id.clone(),
        context_name: context_name.clone(),
        adhoc,
        main_class: wanted.main_class.clone(),
        class_path,
        config: config.clone(),
        sync,
        user: asked.caller.owner().to_owned(),
        key,
        wait,
    };
    let answer = app.gateway.submit_pinned(job, pin).await;
    tidy(app, &id, config, callback, &answer).await;
    let asked_for = AskedFor {
        main_class: &wanted.main_class,
        context_name: &context_name,
        own_context,
        wait,
    };
    let submitted = Submitted::of(&answer, &context_name);
    let mut response = answered(app, &asked_for, answer).await;
    response.extensions_mut().insert(submitted);
    if ignores_settings {
        response.headers_mut().insert(WARNING, SETTINGS_IGNORED);
    }
    Ok(response)
}

/// The context that is made for the job, and its name.
async fn own_context(
    app: &App,
    asked: &Asked,
    main_class: &str,
    block: Layer,
) -> Result<(String, NewAdhoc), Failure> {
    let from_query = Layer::of_query(&asked.query, context_settings::of_job)?;
    let settings =
        context_settings::settled(app, block.for_caller(&asked.caller), from_query).await?;
    let chosen = settings.proxy_user.map(|user| format!("{user}~"));
    let prefix = asked.caller.context_prefix().or(chosen).unwrap_or_default();
    let mut name = format!("{prefix}{}-{main_class}", uuid::Uuid::new_v4());
    name.truncate(name.floor_char_boundary(NAME_BYTES_MAX));
    let adhoc = NewAdhoc {
        call: CallId::new(uuid::Uuid::now_v7().to_string()),
        settings: settings.text,
        wait: app.settings.context_creation_timeout,
    };
    Ok((name, adhoc))
}

/// The posted configuration: in the record, or as an object of the binary store when large.
async fn payload(app: &App, id: &JobId, text: String) -> Result<Payload, Failure> {
    if text.len() <= INLINE_BYTES_MAX {
        return Ok(Payload::Inline(text));
    }
    let name = name_of(&format!("config-{id}"), text.as_bytes());
    let content: Content = stream::iter([Ok(Bytes::from(text))]).boxed();
    match app.binaries.put(&name, content).await {
        Ok(_) => Ok(Payload::Object(name)),
        Err(error) => {
            tracing::error!(%error, name, "a job's configuration cannot be stored");
            let text = "Failed to save job config";
            Err(reply::error(StatusCode::INTERNAL_SERVER_ERROR, text).into())
        }
    }
}

/// Removes the configuration and the callback of a job that was not taken, or not under this id. What
/// fails here is only a little waste: it is swept with other objects without an owner. An ad-hoc context that got
/// no job stops by itself.
async fn tidy(
    app: &Arc<App>,
    id: &JobId,
    config: Payload,
    callback: Option<CallbackRecord>,
    answer: &Answer,
) {
    let taken = match answer {
        Answer::JobAccepted(job) | Answer::JobDone(job) => job.id == *id,
        Answer::JobWaiting { job } => job == id,
        // Whether it was taken is not known.
        Answer::Unknown => true,
        _ => false,
    };
    if let Some(callback) = callback.filter(|_| !taken) {
        callbacks::not_taken(app, id, callback, answer).await;
    }
    if let Payload::Object(name) = config
        && !taken
    {
        let app = app.clone();
        tokio::spawn(async move {
            if let Err(error) = app.binaries.delete(&name).await {
                tracing::warn!(%error, name, "an unused configuration was not removed");
            }
        });
    }
}

/// What the answers name.
struct AskedFor<'a> {
    main_class: &'a str,
    context_name: &'a str,
    /// The call of the context that was to be made for it.
    own_context: Option<CallId>,
    wait: Duration,
}

/// The answer to a submission.
async fn answered(app: &App, asked: &AskedFor<'_>, answer: Answer) -> Response {
    match answer {
        Answer::JobAccepted(job) => reply::json(StatusCode::ACCEPTED, &JobReport::accepted(&job)),
        Answer::JobDone(job) => done(app, &job).await,
        Answer::JobRefused(refusal) => refused(asked, refusal),
        Answer::ContextNotFound => context_not_found(asked.context_name),
        Answer::CallInProgress { .. } if asked.own_context.is_none() => {
            let name = asked.context_name;
            let text = format!(
                "context {name} is restarting, or its driver does not respond; submit the job again"
            );
            reply::unavailable("ERROR", &text, GOES_ON_RETRY)
        }
        Answer::JobWaiting { job } => reply::ask_timeout(&format!(
            "Ask timed out after [{} ms]: job {job} goes on; ask GET /jobs/{job}",
            asked.wait.as_millis()
        )),
        Answer::JobNotFound => {
            let text = "the job was refused; another request of its Idempotency-Key got the reason";
            reply::unavailable("ERROR", text, 1)
        }
        other => match &asked.own_context {
            Some(own) => context_failed(app, asked.context_name, own, other),
            None => common(app, other),
        },
    }
}

/// The context that was to be made for the job is not there.
fn context_failed(app: &App, name: &str, own: &CallId, answer: Answer) -> Response {
    match answer {
        Answer::Call(CallOutcome::ContextFailed { error, .. }) => {
            // The predecessor wraps the cause.
            let message = format!("{}: {}", error.error_class, error.message);
            let wrapped = JobError {
                stack: error.stack,
                ..JobError::new("java.lang.RuntimeException", message)
            };
            reply::exception(StatusCode::INTERNAL_SERVER_ERROR, "ERROR", &wrapped)
        }
        Answer::CallInProgress { context } => {
            // That of an earlier request of this key has another name.
            let ours = own.as_str() == context.as_str();
            let which = if ours { name } else { context.as_str() };
            let text = format!("in progress: ad-hoc context {which} is still starting");
            reply::unavailable("ERROR", &text, GOES_ON_RETRY)
        }
        other => super::contexts::unsettled(app, name, other),
    }
}

/// A job that was waited for and is over.
async fn done(app: &App, job: &JobRecord) -> Response {
    #[derive(Serialize)]
    #[serde(rename_all = "camelCase")]
    struct Failed<'a> {
        job_id: &'a str,
        status: &'static str,
        result: JobError,
    }
    if job.state == JobState::Finished {
        let object = serde_json::json!({"jobId": job.id.as_str()}).to_string();
        // An absent result is `[]`.
        return with_result(app, &object, job.result.as_ref(), Some("[]")).await;
    }
    let failed = Failed {
        job_id: job.id.as_str(),
        status: job.state.name(),
        result: error_of(job).unwrap_or_default(),
    };
    reply::json(StatusCode::OK, &failed)
}

fn refused(asked: &AskedFor<'_>, refusal: JobRefusal) -> Response {
    let bad = StatusCode::BAD_REQUEST;
    match refusal {
        JobRefusal::NoSlots { max } => {
            let name = match &asked.own_context {
                Some(_) => "ad-hoc",
                None => asked.context_name,
            };
            let text = format!("Too many running jobs ({max}) for job context '{name}'");
            reply::unavailable("NO SLOTS AVAILABLE", &text, 1)
        }
        JobRefusal::ValidationFailed { error } => {
            reply::exception(bad, "VALIDATION FAILED", &error)
        }
        JobRefusal::ClassNotFound => {
            let text = format!("classPath {} not found", asked.main_class);
            reply::error(StatusCode::NOT_FOUND, &text)
        }
        JobRefusal::LoadingFailed { error } => {
            let label = match error.error_class.as_str() {
                "java.net.MalformedURLException" => "JOB LOADING FAILED: Malformed URL",
                _ => "JOB LOADING FAILED",
            };
            reply::exception(bad, label, &error)
        }
        JobRefusal::WrongType => reply::error(bad, "Invalid job type for this context"),
        JobRefusal::ContextStopping => {
            reply::error(StatusCode::CONFLICT, "Context stop in progress")
        }
        JobRefusal::ContextGone => context_not_found(asked.context_name),
    }
}
