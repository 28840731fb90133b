//! `POST /jobs`.

use super::report::{JobReport, JobStatus, error_as_result, with_result};
use crate::App;
use crate::http::access::SubmittedJob;
use crate::http::body::{self, cannot_parse};
use crate::http::open::Open;
use crate::http::reply::{self, Failure, Outcome};
use crate::http::request::ApiRequest;
use crate::http::request::Params;
use axum::body::Body;
use axum::http::StatusCode;
use axum::http::header::{HeaderValue, WARNING};
use axum::response::Response;
use doyen_core::records::job::{JobRecord, JobState};
use doyen_core::time::Stamp;
use doyen_service::contexts::settings::{Layer, has_block, is_context_setting};
use doyen_service::jobs::submit::{self, Callback, Submission, SubmitOutcome, Target};
use doyen_service::jobs::{self, JobResult};
use doyen_service::{Error, class_path};
use doyen_stores::records::error_of;
use doyen_support::time::instant;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use serde_json::{Map, Value};
use std::borrow::Cow;
use utoipa::ToSchema;

const SETTINGS_IGNORED: HeaderValue = HeaderValue::from_static(
    "299 doyen \"context settings are ignored: the job runs in a context that exists\"",
);

/// How a job has ended.
#[derive(Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct JobOutcome<'a> {
    #[schema(value_type = String)]
    pub job_id: Cow<'a, str>,
    /// Absent if the job has finished.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<JobStatus>, nullable = false)]
    pub status: Option<Open<JobStatus>>,
    /// Its return value; with `status`, an `Exception`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Value, required = true)]
    pub result: Option<Box<RawValue>>,
}

impl<'a> From<JobReport<'a>> for JobOutcome<'a> {
    fn from(job: JobReport<'a>) -> Self {
        Self {
            job_id: job.job_id,
            status: Some(job.status).filter(|status| *status != JobStatus::Finished),
            result: job.result,
        }
    }
}

pub(crate) async fn submit(app: &App, request: &ApiRequest, body: Body) -> Outcome {
    let query = &request.query;
    let posted = body::job_configuration(app, request, body).await?;
    let (mut parsed, config) = posted.value;
    let callback = query.get("callbackUrl");
    let callback = callback
        .map(|url| Callback::check(&app.service, url))
        .transpose()?;
    let target = target_of(query, &parsed.settings)?;
    let settings = || query.iter().filter(|(name, _)| is_context_setting(name));
    let named = query.get("context").filter(|name| !name.is_empty());
    let ignores_settings =
        named.is_some() && (has_block(&parsed.settings) || settings().next().is_some());
    let submission = Submission {
        main_class: &target.main_class,
        class_path: &target.entries,
        config,
        memory: posted.memory,
        sync: query.boolean("sync")?.unwrap_or(false),
        timeout: query.seconds("timeout")?,
        context: match named {
            Some(name) => Target::Context(name),
            None => {
                let block = Layer::of_block(&parsed.settings)?.with_hidden(&parsed.hidden);
                Target::AdHoc(Box::new(block.over(Layer::of_query(settings())?)))
            }
        },
        key: parsed.key.take(),
        callback,
    };
    drop(parsed);
    let submitted = submit::submit(&app.service, &request.caller, submission).await?;
    let mut response = respond(app, submitted).await;
    if ignores_settings {
        response.headers_mut().insert(WARNING, SETTINGS_IGNORED);
    }
    Ok(response)
}

/// The response to a submission of any kind of job.
pub(super) async fn respond(app: &App, submitted: submit::Receipt) -> Response {
    let mut response = match submitted.outcome {
        Ok(SubmitOutcome::Accepted(job)) => {
            reply::json(StatusCode::ACCEPTED, &JobReport::accepted(&job))
        }
        Ok(SubmitOutcome::Ended(job)) => ended(app, &job).await,
        Err(error) => reply::of_error(error),
    };
    if let Some(warning) = submitted.cold_start.as_deref().and_then(warning) {
        response.headers_mut().append(WARNING, warning);
    }
    mark_repeat(&mut response, submitted.earlier);
    let job = submitted.job;
    let context = submitted.context;
    response
        .extensions_mut()
        .insert(SubmittedJob { job, context });
    response
}

/// Adds the time at which an earlier request with the same key created the job.
pub(in crate::rest) fn mark_repeat(response: &mut Response, earlier: Option<Stamp>) {
    if let Some(Ok(time)) = earlier.map(|time| HeaderValue::from_str(&instant(time))) {
        response.headers_mut().insert("doyen-submitted", time);
    }
}

/// The text names settings, which may have any characters.
pub(super) fn warning(text: &str) -> Option<HeaderValue> {
    let text = text.replace(|c| !matches!(c, ' '..='~') || matches!(c, '"' | '\\'), "?");
    HeaderValue::from_str(&format!("299 doyen \"{text}\"")).ok()
}

async fn ended(app: &App, job: &JobRecord) -> Response {
    let mut outcome = JobOutcome {
        job_id: job.id.as_str().into(),
        status: None,
        result: None,
    };
    if job.state != JobState::Finished {
        outcome.status = Some(Open::Known(JobStatus::of(job)));
        outcome.result = error_as_result(error_of(job).unwrap_or_default());
        return reply::json(StatusCode::OK, &outcome);
    }
    match jobs::result(&app.service, job).await {
        Ok(result) => with_result(&outcome, result.or(Some(JobResult::Small("[]")))),
        Err(lost @ Error::Internal(_)) => reply::of_error(lost),
        // After a 503 the client would repeat the request, and run the job again.
        Err(_) => {
            let text = format!(
                "the job has finished, and its result cannot be read now; ask for it with GET \
                 /jobs/<jobId>: {}",
                serde_json::json!(outcome)
            );
            reply::error(StatusCode::INTERNAL_SERVER_ERROR, &text)
        }
    }
}

/// What to run.
#[derive(Clone, Debug, PartialEq, Eq)]
struct JobTarget {
    /// The class, or the first argument of an executable.
    main_class: String,
    /// Names of binaries and URIs, in order.
    entries: Vec<String>,
}

/// The class and the class path, by either style of parameters; the URL wins over the body.
fn target_of(query: &Params, body: &Map<String, Value>) -> Result<JobTarget, Failure> {
    let parameter = |name: &str| query.get(name).filter(|value| !value.is_empty());
    let target = if let Some(app_name) = parameter("appName") {
        let main_class = parameter("classPath")
            .ok_or_else(|| cannot_parse("classPath parameter is missing!"))?;
        let mut entries = class_path::texts(body.get("dependent-jar-uris"));
        entries.push(app_name.to_owned());
        JobTarget {
            main_class: main_class.to_owned(),
            entries,
        }
    } else {
        let entries = match parameter("cp") {
            Some(cp) => class_path::split(cp),
            None => class_path::texts(body.get("cp")),
        };
        if entries.is_empty() {
            let text = "To start the job appName or cp parameters should be configured!";
            return Err(cannot_parse(text));
        }
        let main_class = parameter("mainClass")
            .or_else(|| body.get("mainClass").and_then(Value::as_str))
            .ok_or_else(|| cannot_parse("mainClass parameter is missing!"))?;
        JobTarget {
            main_class: main_class.to_owned(),
            entries,
        }
    };
    class_path::check(&target.main_class, &target.entries)
        .map_err(|error| cannot_parse(&error.to_string()))?;
    Ok(target)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    /// The class and the class path come from either style, and the URL wins over the body.
    #[test]
    fn class_path_parameter_styles() {
        for (query, body, class, entries) in [
            ("cp=a,%20b&mainClass=M", json!({}), "M", vec!["a", "b"]),
            (
                "",
                json!({"cp": "a,b", "mainClass": "M"}),
                "M",
                vec!["a", "b"],
            ),
            (
                "",
                json!({"cp": ["a", 7], "mainClass": "M"}),
                "M",
                vec!["a", "7"],
            ),
            (
                "cp=u&mainClass=N",
                json!({"cp": "a", "mainClass": "M"}),
                "N",
                vec!["u"],
            ),
            (
                "appName=x&classPath=C&cp=z&mainClass=Y",
                json!({"dependent-jar-uris": ["d1", "d2"]}),
                "C",
                vec!["d1", "d2", "x"],
            ),
        ] {
            let target = target_of(&Params::parse(query), body.as_object().unwrap()).unwrap();
            assert_eq!(target.main_class, class, "{query}");
            assert_eq!(target.entries, entries, "{query}");
        }
    }
}
