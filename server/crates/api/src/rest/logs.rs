//! `GET /jobs/<id>/log` and `GET /contexts/<name>/log`.

use crate::App;
use crate::http::reply::{self, Failure, Outcome};
use crate::http::request::ApiRequest;
use axum::body::Body;
use axum::http::{HeaderName, HeaderValue};
use axum::response::Response;
use doyen_service::logs::{self, Log, LogState, Range};
use doyen_stores::logs::streams::Stream;

const OFFSET: HeaderName = HeaderName::from_static("doyen-log-offset");
const END: HeaderName = HeaderName::from_static("doyen-log-end");
const STATE: HeaderName = HeaderName::from_static("doyen-log-state");
const STREAM: HeaderName = HeaderName::from_static("doyen-log-stream");
const MIXED: HeaderName = HeaderName::from_static("doyen-log-mixed");
const LOSS: HeaderName = HeaderName::from_static("doyen-log-loss");

pub(super) async fn of_job(app: &App, request: &ApiRequest) -> Outcome {
    let log = logs::of_job(
        &app.service,
        &request.caller,
        request.segment(1),
        Range {
            stream: request.query.parsed("stream", "stdout or stderr")?,
            ..range(request)?
        },
    );
    Ok(respond(log.await?))
}

pub(super) async fn of_context(app: &App, request: &ApiRequest) -> Outcome {
    let log = logs::of_context(
        &app.service,
        &request.caller,
        request.segment(1),
        range(request)?,
    );
    Ok(respond(log.await?))
}

fn range(ApiRequest { query, .. }: &ApiRequest) -> Result<Range, Failure> {
    Ok(Range {
        from: query.parsed("from", "a byte offset, negative to count from the end")?,
        size: query.parsed("size", "a number of bytes")?,
        follow: query.boolean("follow")?.unwrap_or(false),
        stream: None,
    })
}

/// An error in the content aborts the response.
fn respond(log: Log) -> Response {
    let state = match log.state {
        LogState::Open => "open",
        LogState::Complete => "complete",
        LogState::Truncated => "truncated",
    };
    let mut response = reply::streamed("text/plain; charset=UTF-8", Body::from_stream(log.content));
    response.headers_mut().extend([
        (OFFSET, HeaderValue::from(log.offset)),
        (END, HeaderValue::from(log.end)),
        (STATE, HeaderValue::from_static(state)),
    ]);
    let headers = response.headers_mut();
    if let Some(stream) = log.stream {
        headers.insert(STREAM, HeaderValue::from_static(stream.name()));
        headers.extend(
            log.is_mixed
                .then(|| (MIXED, HeaderValue::from_static("true"))),
        );
    }
    if let (Some(Stream::Stdout), Some(loss)) = (log.stream, log.loss) {
        let why = HeaderValue::from_bytes(loss.to_string().as_bytes());
        headers.insert(LOSS, why.unwrap_or(HeaderValue::from_static("unknown")));
    }
    response
}
