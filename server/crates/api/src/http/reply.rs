//! The forms of responses, and the response to each error of the service.

use super::error_code::ErrorCode;
use axum::body::{Body, Bytes};
use axum::http::header::{
    ALLOW, CACHE_CONTROL, CONTENT_TYPE, HeaderName, HeaderValue, RETRY_AFTER,
    X_CONTENT_TYPE_OPTIONS,
};
use axum::http::{Method, StatusCode};
use axum::response::Response;
use doyen_auth::Permission;
use doyen_core::records::job::JobError;
use doyen_service::limits::Share;
use doyen_service::{Error, IN_PROGRESS_RETRY, TextStream};
use doyen_support::gather::{Gathered, gather};
use futures_util::{StreamExt, stream};
use serde::{Deserialize, Serialize};
use std::borrow::Cow;
use utoipa::ToSchema;

/// The class of the exception for a URI that cannot be loaded.
pub(crate) const MALFORMED_URL: &str = "java.net.MalformedURLException";

/// A streamed response is buffered up to this size. Until then an error has its own status.
const GATHERED_BYTES: usize = 128 * 1024;

/// Why a handler has no ordinary response.
#[derive(Debug)]
pub enum Failure {
    /// The door itself refuses the request, with this response.
    Response(Box<Response>),
    Service(Error),
}

/// What a handler returns.
pub(crate) type Outcome = Result<Response, Failure>;

impl From<Response> for Failure {
    fn from(response: Response) -> Self {
        Self::Response(Box::new(response))
    }
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        Self::Service(error)
    }
}

impl Failure {
    pub(crate) fn into_response(self) -> Response {
        match self {
            Self::Response(response) => *response,
            Self::Service(error) => of_error(error),
        }
    }
}

pub(crate) fn of_error(failure: Error) -> Response {
    let missing = failure.missing().cloned();
    let mut response = ErrorCode::of(&failure).mark(without_code(failure));
    if let Some(missing) = missing {
        // A suggestion is added later.
        response.extensions_mut().insert(missing);
    }
    response
}

/// The statuses, labels and classes are spark-jobserver's.
fn without_code(failure: Error) -> Response {
    let bad = StatusCode::BAD_REQUEST;
    let internal = StatusCode::INTERNAL_SERVER_ERROR;
    let text = failure.to_string();
    let thrown = |label, class| exception(internal, label, JobError::new(class, &*text));
    match failure {
        Error::Forbidden(permission) => forbidden(permission),
        Error::NotFound(_) => error(StatusCode::NOT_FOUND, &text),
        Error::NotTheOwner(_) => Refusal::of_other_user(error(StatusCode::NOT_FOUND, &text)),
        Error::Invalid(_) | Error::SettingLocked(_) => error(bad, &text),
        Error::KeyMismatch => error(StatusCode::UNPROCESSABLE_ENTITY, &text),
        Error::Expired(_) => error(StatusCode::GONE, &text),
        Error::NoRows(_) => error(StatusCode::CONFLICT, &text),
        Error::InUse(_) | Error::NotAllowed(_) => error(StatusCode::FORBIDDEN, &text),
        Error::Full(_) => error(StatusCode::INSUFFICIENT_STORAGE, &text),
        // Clients take 403 for a refused login, and repeat a request after 429 or 5xx.
        Error::QuotaExceeded(message) => {
            let reason = ErrorReason::Message(message);
            Refusal::mark(
                labelled(StatusCode::CONFLICT, "QUOTA EXCEEDED", reason),
                text,
            )
        }
        Error::CallbackScheme => thrown("ERROR", "java.lang.IllegalArgumentException"),
        Error::ContextStopping => error(StatusCode::CONFLICT, &text),
        Error::NoSlots(_) => unavailable("NO SLOTS AVAILABLE", &text, 1),
        Error::ValidationFailed(cause) => exception(bad, "VALIDATION FAILED", cause),
        Error::LoadingFailed(cause) if cause.error_class == MALFORMED_URL => {
            exception(bad, "JOB LOADING FAILED: Malformed URL", cause)
        }
        Error::LoadingFailed(cause) => exception(bad, "JOB LOADING FAILED", cause),
        Error::ContextFailed(cause) => exception(internal, "ERROR", cause),
        Error::TimedOut(_) => thrown("ERROR", "akka.pattern.AskTimeoutException"),
        Error::InProgress(_) | Error::ContextUnavailable(_) => {
            unavailable("ERROR", &text, IN_PROGRESS_RETRY)
        }
        Error::Unavailable { retry_after, .. } | Error::OutcomeUnknown { retry_after, .. } => {
            unavailable("ERROR", &text, retry_after)
        }
        Error::Overloaded {
            cause, retry_after, ..
        } => {
            let mut response = unavailable("ERROR", &text, retry_after);
            // It is counted once it is sent.
            response.extensions_mut().insert(cause);
            response
        }
        Error::StoreUnavailable(_) => unavailable("ERROR", &text, 1),
        Error::UploadFailed(_) => thrown("Storage Failure", "java.io.IOException"),
        Error::Internal(_) => error(internal, &text),
    }
}

/// The body of a JSON response, kept beside it so that it may be cached.
#[derive(Clone, Debug)]
pub(crate) struct CacheableBody(pub(crate) Bytes);

/// Marks a response as a refusal for the audit log, with a reason that the caller must not see.
#[derive(Clone)]
pub(crate) struct Refusal(pub(crate) Cow<'static, str>);

impl Refusal {
    pub(crate) fn mark(mut response: Response, reason: impl Into<Cow<'static, str>>) -> Response {
        response.extensions_mut().insert(Self(reason.into()));
        response
    }

    pub(crate) fn of_other_user(response: Response) -> Response {
        Self::mark(response, "the object belongs to another user")
    }
}

/// The request was carried out.
#[derive(Serialize, Deserialize, ToSchema)]
pub struct Success {
    #[serde(default)]
    #[schema(pattern = "^SUCCESS$", required = true)]
    pub status: String,
    /// What was done.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub result: Option<String>,
    /// Parts of the request that had no effect, and why a new context got no warm spare.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub warnings: Option<Vec<String>>,
}

/// The request was refused or has failed.
#[derive(Serialize, Deserialize, ToSchema)]
pub struct ErrorResponse {
    /// `ERROR`, or a more specific label such as `VALIDATION FAILED` or `NO SLOTS AVAILABLE`.
    #[serde(default)]
    #[schema(required = true)]
    pub status: String,
    pub result: ErrorReason,
}

/// A message, or an exception.
#[derive(Serialize, Deserialize, ToSchema)]
#[serde(untagged)]
pub enum ErrorReason {
    Message(String),
    Exception(Exception),
}

/// The values of `errorClass` that no code of a job has thrown, as a list in Markdown.
pub(crate) const ERROR_CLASSES: &str = "\
- `java.lang.Throwable`: Validation has failed.
- `spark.jobserver.JobManagerActor$JobKilledException`: The job was killed.
- `doyen.LoadingFailed`: A binary is missing, damaged, of the wrong kind, or built for another \
  Scala or Java.
- `doyen.ProgramFailed`: An executable ended with a code other than 0, or by a signal.
- `doyen.ApplicationFailed`: An application ended with a code other than 0.
- `doyen.QueryFailed`: A statement of a query failed, or its rows exceed the size limit.
- `doyen.SessionEnded`: A query was to resume a session that has ended. It has not run.
- `doyen.InvalidStatement`: A session's statement is malformed, or its context has too many \
  sessions.
- `doyen.SessionLost`: The statement's session has lost its variables: create a new one.
- `doyen.JobProcessEnded`: A Python job's process ended without a result.
- `doyen.ResultRefused`: The result is not JSON, too large, endless or cyclic. A Python job has \
  `ResultRefused`.
- `doyen.RecordTooLarge`: The job's record exceeds the store's limit: return less.
- `doyen.TimedOut`: The job was ended at its time limit.
- `doyen.EngineFailed`: Spark did not start.
- `doyen.EngineEnded`: Spark ended while the job ran.
- `doyen.EngineError`: The engine refused a job that it had reported as running.
- `doyen.LaunchFailed`: The driver could not start.
- `doyen.DriverTerminated`: A signal ended the driver.
- `doyen.DriverError`: The driver could not use its files.
- `doyen.Drained`: A drain moved the context of this synchronous job.
- `doyen.Restored`: The job had not ended in the backup from which the site was restored.
- `doyen.InvalidTemplate`: The settings of a pool of spares were refused.";

/// An exception of a job, a driver or the server.
#[derive(Default, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct Exception {
    pub message: String,
    #[serde(default)]
    #[schema(required = true)]
    pub error_class: String,
    /// The stack trace, or the end of an executable's output.
    #[serde(default)]
    #[schema(required = true)]
    pub stack: String,
}

impl From<JobError> for Exception {
    fn from(
        JobError {
            message,
            error_class,
            stack,
        }: JobError,
    ) -> Self {
        Self {
            message,
            error_class,
            stack,
        }
    }
}

/// A response of these bytes of JSON.
pub(crate) fn json_bytes(status: StatusCode, bytes: Bytes) -> Response {
    let mut response = Response::new(Body::from(bytes.clone()));
    *response.status_mut() = status;
    let json = HeaderValue::from_static("application/json");
    response.headers_mut().insert(CONTENT_TYPE, json);
    response.extensions_mut().insert(CacheableBody(bytes));
    response
}

/// A JSON response, compact.
pub(crate) fn json<T: Serialize>(status: StatusCode, value: &T) -> Response {
    match serde_json::to_vec(value) {
        Ok(bytes) => json_bytes(status, Bytes::from(bytes)),
        Err(error) => {
            tracing::error!(%error, "an answer cannot be written as JSON");
            text(
                StatusCode::INTERNAL_SERVER_ERROR,
                "There was an internal server error.",
            )
        }
    }
}

pub(crate) fn to_json(value: &impl Serialize) -> Result<Vec<u8>, Error> {
    serde_json::to_vec(value).map_err(|error| Error::Internal(error.to_string()))
}

/// A 200 with JSON of any length. A late error aborts the response.
pub(crate) async fn json_stream(json: TextStream) -> Result<Response, Error> {
    Ok(match gather(json, GATHERED_BYTES).await? {
        Gathered::Short(bytes) => json_bytes(StatusCode::OK, bytes.into()),
        Gathered::Long(json) => streamed("application/json", Body::from_stream(json)),
    })
}

/// The JSON of an object whose last field is a list, with `items` before the end of that list.
pub(crate) fn with_more_items(
    object: &impl Serialize,
    items: TextStream,
) -> Result<TextStream, Error> {
    let mut head = to_json(object)?;
    let tail = head.split_off(head.len() - "]}".len());
    Ok(piece(head.into())
        .chain(items)
        .chain(piece(tail.into()))
        .boxed())
}

pub(crate) fn piece(bytes: Bytes) -> TextStream {
    stream::iter([Ok(bytes)]).boxed()
}

/// Passes a handler's share of the memory on to its response.
pub(crate) fn holding(mut response: Response, memory: Option<Share>) -> Response {
    if let Some(memory) = memory {
        response.extensions_mut().insert(memory);
    }
    response
}

/// `{"status":"SUCCESS"}`, with a message if there is one.
pub(crate) fn success(status: StatusCode, result: Option<&str>) -> Response {
    success_with(status, result, Vec::new())
}

pub(crate) fn success_with(
    status: StatusCode,
    result: Option<&str>,
    warnings: Vec<String>,
) -> Response {
    let body = Success {
        status: "SUCCESS".to_owned(),
        result: result.map(str::to_owned),
        warnings: Some(warnings).filter(|warnings| !warnings.is_empty()),
    };
    json(status, &body)
}

fn labelled(code: StatusCode, status: &'static str, result: ErrorReason) -> Response {
    let status = status.to_owned();
    json(code, &ErrorResponse { status, result })
}

/// An error with a message.
pub(crate) fn error(status: StatusCode, message: &str) -> Response {
    labelled(status, "ERROR", ErrorReason::Message(message.to_owned()))
}

/// An error with an exception.
pub(crate) fn exception(status: StatusCode, label: &'static str, error: JobError) -> Response {
    labelled(status, label, ErrorReason::Exception(error.into()))
}

/// A 503 with `Retry-After` in seconds.
pub(crate) fn unavailable(label: &'static str, message: &str, retry_after: u32) -> Response {
    let message = ErrorReason::Message(message.to_owned());
    let mut response = labelled(StatusCode::SERVICE_UNAVAILABLE, label, message);
    response
        .headers_mut()
        .insert(RETRY_AFTER, retry_after.into());
    response
}

fn forbidden(lacking: Permission) -> Response {
    let text = format!(
        "The supplied authentication is not authorized to access this resource: it lacks the \
         permission {}",
        lacking.name()
    );
    let mut response = self::text(StatusCode::FORBIDDEN, &text);
    let name = HeaderValue::from_static(lacking.name());
    response
        .headers_mut()
        .insert("doyen-required-permission", name);
    Refusal::mark(response, format!("lacks the permission {}", lacking.name()))
}

/// A response that proxies pass on as it comes, and that browsers never take for HTML.
pub(crate) fn streamed(content_type: &'static str, body: Body) -> Response {
    let mut response = Response::new(body);
    let headers = [
        (CONTENT_TYPE, content_type),
        (CACHE_CONTROL, "no-store"),
        (X_CONTENT_TYPE_OPTIONS, "nosniff"),
        (HeaderName::from_static("x-accel-buffering"), "no"),
    ];
    let headers = headers.map(|(name, value)| (name, HeaderValue::from_static(value)));
    response.headers_mut().extend(headers);
    response
}

/// A generic response of the HTTP layer, in plain text.
pub(crate) fn text(status: StatusCode, body: &str) -> Response {
    let mut response = Response::new(Body::from(body.to_owned()));
    *response.status_mut() = status;
    let plain = HeaderValue::from_static("text/plain; charset=UTF-8");
    response.headers_mut().insert(CONTENT_TYPE, plain);
    response
}

/// No such route.
pub(crate) fn no_route() -> Response {
    text(
        StatusCode::NOT_FOUND,
        "The requested resource could not be found.",
    )
}

/// The path is known, the method is not.
pub(crate) fn wrong_method(allowed: &[Method]) -> Response {
    let names: Vec<&str> = allowed.iter().map(Method::as_str).collect();
    let names = names.join(", ");
    let body = format!("HTTP method not allowed, supported methods: {names}");
    let mut response = text(StatusCode::METHOD_NOT_ALLOWED, &body);
    if let Ok(value) = HeaderValue::from_str(&names) {
        response.headers_mut().insert(ALLOW, value);
    }
    response
}

/// A typed query parameter that cannot be read.
pub(crate) fn bad_parameter(name: &str, reason: &str) -> Response {
    let body = format!("The query parameter '{name}' was malformed:\n{reason}");
    text(StatusCode::BAD_REQUEST, &body)
}
