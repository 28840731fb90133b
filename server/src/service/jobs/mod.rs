//! One job: report, result, kill.

use super::App;
use super::cache::JobPlace;
use super::callbacks::{self, CallbackState};
use super::contexts::common;
use super::format::{duration, instant};
use super::observe::progress;
use super::reader::record;
use super::reply::{self, Failure, Outcome, Remembered};
use axum::body::{Body, Bytes};
use axum::http::StatusCode;
use axum::http::header::{CONTENT_TYPE, HeaderValue};
use axum::response::Response;
use doyen_core::identity::JobId;
use doyen_core::output::Answer;
use doyen_core::records::imported::ImportedRecord;
use doyen_core::records::job::{JobContextRecord, JobError, JobRecord, JobState, Payload};
use doyen_core::records::key::Key;
use doyen_core::records::transaction::{Query, Snapshot, Stored};
use doyen_core::records::{Versioned, decode};
use doyen_runtime::store::BinaryError;
use futures_util::{StreamExt, stream};
use serde::Serialize;
use serde::de::IgnoredAny;
use std::sync::Arc;

/// The gateway waits 3 s for a kill. A driver waits 3 s after it has cancelled a job's Spark jobs
/// and 2 s after SIGTERM, so the kill of a process is over within three such waits.
const KILL_WAITS: usize = 3;

/// A job.
#[derive(Serialize, utoipa::ToSchema)]
#[serde(rename_all = "camelCase")]
pub(crate) struct JobReport {
    job_id: String,
    #[schema(format = DateTime)]
    start_time: String,
    /// The main class.
    class_path: String,
    /// The name of its context.
    context: String,
    context_id: String,
    /// Such as `6.341 secs`, or `Job not done yet`.
    duration: String,
    #[schema(value_type = super::schemas::JobStatus)]
    status: &'static str,
    /// Only in a context with a restart policy, once the job has started.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    attempt: Option<u32>,
    /// Only for a job that is read by itself.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    callback: Option<CallbackState>,
    /// An `Exception` if it failed or was killed. A finished job has its return value here, except in lists.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<serde_json::Value>, nullable = false)]
    result: Option<JobError>,
}

impl JobReport {
    /// The report of a job as it stands.
    pub(crate) fn of(job: &JobRecord) -> Self {
        Self {
            job_id: job.id.to_string(),
            start_time: instant(job.started),
            class_path: job.main_class.clone(),
            context: match job.context_name.as_str() {
                "" => String::from("<<ad-hoc>>"),
                name => name.to_owned(),
            },
            context_id: job.context.to_string(),
            duration: duration(job.started, job.ended),
            status: job.status(),
            attempt: job.attempt(),
            callback: None,
            result: error_of(job),
        }
    }

    /// The report that acknowledges a job, whatever it has become since.
    pub(crate) fn accepted(job: &JobRecord) -> Self {
        Self {
            duration: duration(job.started, None),
            status: JobState::Submitted.name(),
            result: None,
            ..Self::of(job)
        }
    }
}

/// The error that a job shows; a killed one always has one.
pub(crate) fn error_of(job: &JobRecord) -> Option<JobError> {
    match &job.state {
        JobState::Submitted | JobState::Running | JobState::Finished => None,
        JobState::Refused { refusal } => Some(job.refused(refusal)),
        JobState::Error => job.error.clone(),
        JobState::Killed => job.error.clone().or_else(|| {
            Some(JobError::new(
                "spark.jobserver.JobManagerActor$JobKilledException",
                format!("Job {} killed", job.id),
            ))
        }),
    }
}

/// A job as the store holds it.
struct Found {
    key: Key,
    stored: Arc<Stored>,
    /// A read on the way to it that asked for its callback too.
    read: Option<Arc<Snapshot>>,
    /// Where it lies, if it is live.
    place: Option<Arc<JobPlace>>,
    /// The record of its context's progress, if it is live and there is one.
    progress: Option<Arc<Stored>>,
}

/// A job by its id: the final record wins over the live one.
pub(crate) async fn find(app: &App, id: &str) -> Result<Option<JobRecord>, Failure> {
    let found = locate(app, id).await?;
    Ok(found.and_then(|found| shown(&found)).map(|job| job.value))
}

fn shown(found: &Found) -> Option<Versioned<JobRecord>> {
    let job = decode::<JobRecord>(&found.key, "a job", &found.stored);
    let job = job.inspect_err(|error| tracing::error!(%error, "skipping a record"));
    job.ok()
}

async fn locate(app: &App, id: &str) -> Result<Option<Found>, Failure> {
    let (mut place, mut read) = (app.places.of(id), None);
    if place.is_none() {
        let (layout, job) = (app.layout()?, JobId::new(id));
        let (context_key, done) = (layout.job_context(&job), layout.done(&job));
        let query = Query::keys([context_key.clone(), done.clone(), layout.callback(&job)]);
        let first = app.read(query).await?;
        if let Some(stored) = first.records.get(&done) {
            let mut found = Found::done(done, stored);
            found.read = Some(first);
            return Ok(Some(found));
        }
        let found = record::<JobContextRecord>(&first, &context_key, "a job's context");
        place = found.map(|found| Arc::new(JobPlace::new(&layout, &found.value.context, &job)));
        read = Some(first);
    }
    if let Some(place) = place {
        let keys = [place.live.clone(), place.progress.clone()];
        let second = app.read(Query::keys(keys)).await?;
        if let Some(stored) = second.records.get(&place.live) {
            app.places.remember(id, &place);
            return Ok(Some(Found {
                key: place.live.clone(),
                read,
                stored: Arc::clone(stored),
                progress: second.records.get(&place.progress).cloned(),
                place: Some(place),
            }));
        }
        app.places.forget(id);
    }
    // One that became final meanwhile was missed in both places.
    let (layout, job) = (app.layout()?, JobId::new(id));
    let (mut done, imported) = (layout.done(&job), layout.imported(&job));
    let mut last = app
        .read(Query::keys([done.clone(), imported.clone()]))
        .await?;
    if let Some(pointer) = record::<ImportedRecord>(&last, &imported, "an imported job") {
        done = pointer.value.record;
        last = app.read(Query::keys([done.clone()])).await?;
    }
    let stored = last.records.get(&done);
    Ok(stored.map(|stored| Found::done(done.clone(), stored)))
}

impl Found {
    fn done(key: Key, stored: &Arc<Stored>) -> Self {
        Self {
            key,
            read: None,
            stored: Arc::clone(stored),
            place: None,
            progress: None,
        }
    }
}

/// The 404 of an unknown job.
pub(crate) fn no_such_job(id: &str) -> Response {
    reply::error(StatusCode::NOT_FOUND, &format!("No such job ID {id}"))
}

/// `GET /jobs/<id>`: the report, with the result of a finished job.
pub(crate) async fn get(app: &App, id: &str) -> Outcome {
    let Some(found) = locate(app, id).await? else {
        return Ok(no_such_job(id));
    };
    let place = found.place.as_ref();
    let with_progress = |report| {
        let report = progress::add(report, id, found.progress.as_deref());
        reply::json_bytes(StatusCode::OK, report)
    };
    if let Some(report) = place.and_then(|place| place.report_of(&found.stored)) {
        return Ok(with_progress(report));
    }
    let Some(job) = shown(&found) else {
        return Ok(no_such_job(id));
    };
    let (job, mut report) = (&job.value, JobReport::of(&job.value));
    report.callback = callbacks::state(app, job, found.read.clone()).await?;
    // A refused job stays in its place, and does not change while its callback does.
    let place = place.filter(|_| !job.state.is_final());
    if job.state != JobState::Finished {
        let response = reply::json(StatusCode::OK, &report);
        if let (Some(place), Some(Remembered(bytes))) = (place, response.extensions().get()) {
            place.keep_report(bytes.clone(), &found.stored);
            return Ok(with_progress(bytes.clone()));
        }
        return Ok(response);
    }
    let members = serde_json::to_string(&report).unwrap_or_default();
    Ok(with_result(app, &members, job.result.as_ref(), None).await)
}

/// An object with these members and a result behind them; the result is streamed if it is an
/// object of the binary store. Without a result it is `instead`, or left out.
pub(crate) async fn with_result(
    app: &App,
    object: &str,
    result: Option<&Payload>,
    instead: Option<&str>,
) -> Response {
    let head = object.strip_suffix('}').unwrap_or(object);
    let whole = |value: Option<&str>| {
        let text = match value {
            Some(value) => format!("{head},\"result\":{value}}}"),
            None => object.to_owned(),
        };
        reply::json_bytes(StatusCode::OK, Bytes::from(text))
    };
    match result {
        None => whole(instead),
        Some(Payload::Inline(text)) if serde_json::from_str::<IgnoredAny>(text).is_ok() => {
            whole(Some(text))
        }
        Some(Payload::Inline(_)) => {
            tracing::error!("a stored result is not JSON; it is left out");
            whole(instead)
        }
        Some(Payload::Object(name)) => match app.binaries.get(name).await {
            Err(BinaryError::NotFound(_)) => whole(instead),
            Err(error) => {
                tracing::error!(name, %error, "a result cannot be read");
                let text = format!(
                    "the job has finished, and its result cannot be read now; ask for it with GET \
                     /jobs/<jobId>: {object}"
                );
                match instead {
                    // Whoever repeats the request would run the job once more.
                    Some(_) => reply::error(StatusCode::INTERNAL_SERVER_ERROR, &text),
                    None => reply::store_away(&error.to_string()),
                }
            }
            Ok(content) => {
                let before = Bytes::from(format!("{head},\"result\":"));
                let after = Bytes::from_static(b"}");
                let bytes = stream::iter([Ok(before)])
                    .chain(content)
                    .chain(stream::iter([Ok(after)]));
                streamed(Body::from_stream(bytes))
            }
        },
    }
}

fn streamed(body: Body) -> Response {
    let mut response = Response::new(body);
    let json = HeaderValue::from_static("application/json");
    response.headers_mut().insert(CONTENT_TYPE, json);
    response
}

/// `DELETE /jobs/<id>`: kill it.
pub(crate) async fn delete(app: &App, id: &str) -> Outcome {
    let hold = app.settings.gateway_hold;
    let Some(job) = app.patiently(hold, || find(app, id)).await? else {
        return Ok(no_such_job(id));
    };
    if job.state.is_final() {
        return Ok(over(id, &job));
    }
    let mut answer = app.gateway.kill(job.id.clone()).await;
    for _ in 1..KILL_WAITS {
        if matches!(answer, Answer::JobWaiting { .. }) {
            answer = app.gateway.kill(job.id.clone()).await;
        }
    }
    Ok(match answer {
        Answer::JobDone(job) if job.state == JobState::Killed => reply::status_only("KILLED"),
        Answer::JobDone(job) => over(id, &job),
        Answer::JobNotFound | Answer::JobRefused(_) => no_such_job(id),
        Answer::JobWaiting { job } => reply::ask_timeout(&format!(
            "Ask timed out: job {job} is still running, and its kill goes on; ask GET \
             /jobs/{job}. A JVM job that ignores interrupts ends only with its context"
        )),
        other => common(app, other),
    })
}

/// The answer to the kill of a job that is over already, or ended by itself meanwhile.
fn over(id: &str, job: &JobRecord) -> Response {
    #[derive(Serialize)]
    struct Errored<'a> {
        status: &'static str,
        #[serde(rename = "ERROR")]
        error: &'a JobError,
    }
    match (&job.state, &job.error) {
        (JobState::Error, Some(error)) => {
            let body = Errored {
                status: "ERROR",
                error,
            };
            reply::json(StatusCode::OK, &body)
        }
        (JobState::Finished | JobState::Killed, _) => {
            let text = format!("No running job with ID {id}");
            reply::error(StatusCode::NOT_FOUND, &text)
        }
        (JobState::Refused { .. }, _) => no_such_job(id),
        (JobState::Error | JobState::Submitted | JobState::Running, _) => reply::error(
            StatusCode::INTERNAL_SERVER_ERROR,
            "Received an unexpected message",
        ),
    }
}
