//! Request bodies: limited in size and time, and parsed within the memory budget.

mod form;
mod limit;

pub(super) use limit::CONTENT_BYTES_DEFAULT;
pub(crate) use limit::Limit;

use super::reply::{self, Failure};
use super::request::ApiRequest;
use crate::App;
use axum::body::{Body, Bytes};
use axum::http::header::{
    ACCEPT_ENCODING, CONTENT_ENCODING, CONTENT_LENGTH, CONTENT_TYPE, TRANSFER_ENCODING,
};
use axum::http::{HeaderMap, HeaderValue, StatusCode};
use doyen_config::{BODY_MAX, Hidden, body_to_json, hidden_in_body};
use doyen_core::input::RequestKey;
use doyen_service::limits::ParsedText;
use doyen_service::{Error, NAME_BYTES_MAX};
use doyen_support::allowance;
use doyen_support::encoding::Encoding;
use doyen_support::text::cut;
use futures_util::{Stream, StreamExt, stream};
use http_body_util::BodyExt;
use serde::Deserializer;
use serde::de::{MapAccess, Visitor};
use serde_json::value::RawValue;
use serde_json::{Map, Value};
use std::time::{Duration, Instant};

/// The slowest rate at which a body may arrive once the idle timeout has passed.
const BYTES_PER_SECOND_MIN: u64 = 16 * 1024;

/// Reads a body piece by piece, with a limit on its size and on the time between pieces.
pub(crate) struct BodyReader {
    body: Body,
    left: u64,
    limit: Limit,
    /// What a refusal calls it.
    subject: String,
    idle: Duration,
    since: Instant,
}

/// The `Content-Length` of a request.
pub(crate) fn announced(headers: &HeaderMap) -> Option<u64> {
    headers.get(CONTENT_LENGTH)?.to_str().ok()?.parse().ok()
}

impl BodyReader {
    /// A binary or a data file, which is stored as it comes. The path ends with its name.
    pub(crate) fn upload(app: &App, request: &ApiRequest, body: Body) -> Result<Self, Failure> {
        Self::file(app, request, body, Limit::of_upload(app))
    }

    /// The same for a file of an application.
    pub(crate) fn application_file(
        app: &App,
        request: &ApiRequest,
        body: Body,
    ) -> Result<Self, Failure> {
        Self::file(app, request, body, Limit::of_application_file(app))
    }

    fn file(app: &App, request: &ApiRequest, body: Body, limit: Limit) -> Result<Self, Failure> {
        let name = request.segments.last().map_or("", String::as_str);
        let subject = format!("the file {}", cut(name, NAME_BYTES_MAX));
        Self::new(app, &request.headers, body, limit, subject)
    }

    /// Refuses a body that is a form, compressed or announced as too long, before any of it is read.
    fn new(
        app: &App,
        headers: &HeaderMap,
        body: Body,
        limit: Limit,
        subject: String,
    ) -> Result<Self, Failure> {
        refuse_compressed(headers)?;
        refuse_multipart(headers)?;
        let length = announced(headers);
        if length.is_some_and(|length| length > limit.bytes) {
            return Err(limit.refusal(&subject, length));
        }
        Ok(Self {
            body,
            left: limit.bytes,
            limit,
            subject,
            idle: app.settings.idle_timeout,
            since: Instant::now(),
        })
    }

    pub(crate) fn into_stream(self) -> impl Stream<Item = Result<Bytes, Failure>> {
        stream::try_unfold(self, |mut body| async move {
            Ok(body.next().await?.map(|piece| (piece, body)))
        })
    }

    /// The next piece; `None` at the end.
    async fn next(&mut self) -> Result<Option<Bytes>, Failure> {
        loop {
            let slowest =
                Duration::from_secs((self.limit.bytes - self.left) / BYTES_PER_SECOND_MIN);
            let left = (self.idle + slowest).saturating_sub(self.since.elapsed());
            let frame = match tokio::time::timeout(left.min(self.idle), self.body.frame()).await {
                Err(_) => {
                    let text = "The request body stalled for longer than the idle timeout, or arrived \
                                too slowly.";
                    return Err(reply::text(StatusCode::REQUEST_TIMEOUT, text).into());
                }
                Ok(None) => return Ok(None),
                Ok(Some(Err(error))) => {
                    let text = format!("The request content was malformed:\n{error}");
                    return Err(reply::text(StatusCode::BAD_REQUEST, &text).into());
                }
                Ok(Some(Ok(frame))) => frame,
            };
            let Ok(bytes) = frame.into_data() else {
                continue;
            };
            let length = u64::try_from(bytes.len()).unwrap_or(u64::MAX);
            let Some(left) = self.left.checked_sub(length) else {
                return Err(self.limit.refusal(&self.subject, None));
            };
            self.left = left;
            return Ok(Some(bytes));
        }
    }
}

/// A compressed body would be stored or parsed as it is.
fn refuse_compressed(headers: &HeaderMap) -> Result<(), Failure> {
    for (header, plain) in [
        (CONTENT_ENCODING, "identity"),
        (TRANSFER_ENCODING, "chunked"),
    ] {
        for value in headers.get_all(&header) {
            let value = String::from_utf8_lossy(value.as_bytes()).to_ascii_lowercase();
            // Some clients name their charset here, which changes no byte.
            let is_plain = |name: &str| {
                name.is_empty() || name == plain || Encoding::named(name) == Some(Encoding::Utf8)
            };
            if !value.split(',').map(str::trim).all(is_plain) {
                let text =
                    format!("{header} `{value}` is not supported: send the body uncompressed");
                let mut response = reply::error(StatusCode::UNSUPPORTED_MEDIA_TYPE, &text);
                let identity = HeaderValue::from_static("identity");
                response.headers_mut().insert(ACCEPT_ENCODING, identity);
                return Err(response.into());
            }
        }
    }
    Ok(())
}

/// The envelope of a form would be stored or parsed with the file.
fn refuse_multipart(headers: &HeaderMap) -> Result<(), Failure> {
    let label = headers.get(CONTENT_TYPE).map(HeaderValue::as_bytes);
    let label = String::from_utf8_lossy(label.unwrap_or_default()).to_ascii_lowercase();
    // Without a boundary there is no envelope, only a wrong label.
    if label.starts_with("multipart/form-data") && label.contains("boundary") {
        let text = "multipart/form-data is not supported: send the file itself as the body, with \
                    curl --data-binary @FILE instead of -F";
        return Err(reply::error(StatusCode::UNSUPPORTED_MEDIA_TYPE, text).into());
    }
    Ok(())
}

/// A posted configuration.
pub(crate) struct Configuration {
    pub settings: Map<String, Value>,
    /// What HOCON dropped of the keys below `spark`.
    pub(crate) hidden: Vec<Hidden>,
    pub(crate) key: Option<RequestKey>,
}

/// Reads a text body whole, and parses it within the memory budget. `read` may run several times,
/// and on another thread.
pub(crate) async fn parse<T: Send + 'static>(
    app: &App,
    request: &ApiRequest,
    body: Body,
    limit: Limit,
    read: impl Fn(&ApiRequest, Vec<u8>) -> Result<T, Failure> + Send + Sync + 'static,
) -> Result<ParsedText<T>, Failure> {
    encoding(&request.headers)?;
    // The request timeout begins when this is dropped, so the wait for memory does not shorten it.
    let mut reader = BodyReader::new(
        app,
        &request.headers,
        body,
        limit.at(app),
        "the body".to_owned(),
    )?;
    let pieces = stream::try_unfold(&mut reader, |body| async move {
        Ok(body.next().await?.map(|piece| (piece, body)))
    })
    .boxed();
    let head = request.clone();
    let read = move |bytes| read(&head, bytes);
    Box::pin(
        app.service
            .limits
            .parse(&request.caller, pieces, limit.copies, read),
    )
    .await
}

/// Decodes a body and frees it. Announces the memory of a text that has grown on the way.
pub(crate) fn decode(encoding: Encoding, bytes: Vec<u8>) -> Result<String, Error> {
    let text = encoding.decode(&bytes);
    allowance::spend(Limit::JOB.copies * text.len().saturating_sub(bytes.len()))?;
    drop(bytes);
    Ok(text)
}

/// The charset of the content type, otherwise UTF-8.
pub(crate) fn encoding(headers: &HeaderMap) -> Result<Encoding, Failure> {
    let content_type = headers.get(CONTENT_TYPE).and_then(|v| v.to_str().ok());
    let charset = content_type
        .into_iter()
        .flat_map(|text| text.split(';').skip(1))
        .filter_map(|parameter| parameter.split_once('='))
        .find(|(name, _)| name.trim().eq_ignore_ascii_case("charset"))
        .map(|(_, value)| value.trim().trim_matches('"').to_ascii_lowercase());
    let name = charset.as_deref().unwrap_or("utf-8");
    Encoding::named(name).ok_or_else(|| {
        let text = format!("charset `{name}` is not supported: send UTF-8");
        reply::error(StatusCode::UNSUPPORTED_MEDIA_TYPE, &text).into()
    })
}

/// The whole posted configuration, as a context needs it.
pub(crate) async fn configuration(
    app: &App,
    request: &ApiRequest,
    body: Body,
) -> Result<ParsedText<Configuration>, Failure> {
    let parse_body = app.settings.parse_body;
    let read = move |request: &ApiRequest, bytes: Vec<u8>| {
        let key = request.key("POST /contexts", &bytes)?;
        let text = hocon_text(&request.headers, bytes)?;
        let hidden = hidden_in_body(&text, None);
        Ok(Configuration {
            settings: object(parse_body(&text).map_err(unreadable)?)?,
            hidden: hidden.map_err(unreadable)?,
            key,
        })
    };
    parse(app, request, body, Limit::CONTEXT, read).await
}

/// The keys of a job's configuration that the server reads, and all of it as JSON for the job.
///
/// The job's own keys are never part of the tree, so they may be large and their numbers stay as
/// they were posted.
pub(crate) async fn job_configuration(
    app: &App,
    request: &ApiRequest,
    body: Body,
) -> Result<ParsedText<(Configuration, String)>, Failure> {
    let parse_body = app.settings.parse_body;
    let defaults = app.extras.job_defaults.clone();
    let read = move |request: &ApiRequest, bytes: Vec<u8>| {
        let key = request.key("POST /jobs", &bytes)?;
        let text = hocon_text(&request.headers, bytes)?;
        let json = defaults
            .as_ref()
            .map_or_else(|| body_to_json(&text), |defaults| defaults.resolve(&text));
        let json = json.map_err(unreadable)?;
        let mut reader = serde_json::Deserializer::from_str(&json);
        let own = reader.deserialize_map(ServerKeys).map_err(unreadable)?;
        if own.len() > BODY_MAX {
            return Err(unreadable(format!(
                "`spark` and the class path may have at most {BODY_MAX} bytes: put the job's data \
                 under another key"
            )));
        }
        // It takes two more passes over a text that may be large.
        let hidden = if own.contains("context-settings") {
            let defaults = defaults.as_ref().map(|defaults| &*defaults.0);
            hidden_in_body(&text, defaults).map_err(unreadable)?
        } else {
            Vec::new()
        };
        let settings = object(parse_body(&own).map_err(unreadable)?)?;
        Ok((
            Configuration {
                settings,
                hidden,
                key,
            },
            json,
        ))
    };
    parse(app, request, body, Limit::JOB, read).await
}

/// An empty body is an empty configuration.
fn hocon_text(headers: &HeaderMap, bytes: Vec<u8>) -> Result<String, Failure> {
    let text = decode(encoding(headers)?, bytes)?;
    if text.trim().is_empty() {
        return Ok("{}".to_owned());
    }
    if text.contains("\"\"\"") {
        // Such a string may have control characters, for which JSON takes six bytes.
        let controls = text.bytes().filter(|byte| *byte < b' ').count();
        allowance::spend(5 * controls).map_err(Error::from)?;
    }
    Ok(form::as_hocon(headers, &text).unwrap_or(text))
}

fn object(value: Value) -> Result<Map<String, Value>, Failure> {
    match value {
        Value::Object(settings) => Ok(settings),
        _ => Err(cannot_parse("the body must be an object of settings")),
    }
}

fn unreadable(why: impl std::fmt::Display) -> Failure {
    cannot_parse(&why.to_string())
}

/// Copies the fields of a JSON object that are meant for the server.
struct ServerKeys;

impl<'de> Visitor<'de> for ServerKeys {
    type Value = String;

    fn expecting(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut fields: A) -> Result<String, A::Error> {
        let mut kept = String::new();
        while let Some((key, value)) = fields.next_entry::<String, &RawValue>()? {
            let root = key.split('.').next().unwrap_or_default();
            if matches!(root, "cp" | "mainClass" | "dependent-jar-uris" | "spark") {
                kept.extend((!kept.is_empty()).then_some(','));
                kept.extend([&Value::from(key).to_string(), ":", value.get()]);
            }
        }
        Ok(format!("{{{kept}}}"))
    }
}

/// The 400 of a configuration that cannot be used.
pub(crate) fn cannot_parse(message: &str) -> Failure {
    let text = format!("Cannot parse config: {message}");
    reply::error(StatusCode::BAD_REQUEST, &text).into()
}
