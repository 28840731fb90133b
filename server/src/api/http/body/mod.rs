//! Request bodies: limited in size and time, with one budget of memory for the texts of all requests.

mod form;

use super::reply::{self, Failure};
use super::settings::HttpSettings;
use crate::api::App;
use crate::config::{BODY_MAX, Hidden, body_to_json, hidden_in_body};
use crate::service::Overload;
use crate::support::encoding::Encoding;
use axum::body::{Body, Bytes};
use axum::http::header::{
    ACCEPT_ENCODING, CONTENT_ENCODING, CONTENT_LENGTH, CONTENT_TYPE, TRANSFER_ENCODING,
};
use axum::http::{HeaderMap, HeaderValue, StatusCode};
use futures_util::{Stream, stream};
use http_body_util::BodyExt;
use serde::Deserializer;
use serde::de::{MapAccess, Visitor};
use serde_json::value::RawValue;
use serde_json::{Map, Value};
use std::time::{Duration, Instant};
use tokio::sync::OwnedSemaphorePermit;

/// Memory for text bodies of all requests together.
const TEXTS_KIB_MAX: u64 = 64 * 1024;
/// A parse of more bytes than this is taken off the I/O threads.
const PARSE_INLINE_BYTES: usize = 16 * 1024;
/// The slowest rate at which a body may arrive once the idle timeout has passed.
const BYTES_PER_SECOND_MIN: u64 = 16 * 1024;
const CONTENT_LENGTH_KEY: &str = "akka.http.server.parsing.max-content-length";

/// How many kibibytes of texts may be in memory at once; at least one whole body fits.
pub(crate) fn budget_kib(settings: &HttpSettings) -> usize {
    let one = settings.max_text_length.div_ceil(1024) + 1;
    usize::try_from(one.max(TEXTS_KIB_MAX))
        .unwrap_or(usize::MAX)
        .min(tokio::sync::Semaphore::MAX_PERMITS)
}

/// A body that is read piece by piece, within its bound of bytes and of time between pieces.
pub(crate) struct Bounded {
    body: Body,
    left: u64,
    limit: u64,
    idle: Duration,
    since: Instant,
}

/// The length of a body, if its request tells it.
pub(crate) fn announced(headers: &HeaderMap) -> Option<u64> {
    headers.get(CONTENT_LENGTH)?.to_str().ok()?.parse().ok()
}

impl Bounded {
    /// A body that is stored as it comes.
    pub(crate) fn upload(app: &App, headers: &HeaderMap, body: Body) -> Result<Self, Failure> {
        let limit = app.settings.max_content_length;
        Self::new(app, headers, body, limit)
    }

    /// A body that is held in memory and parsed.
    fn text(app: &App, headers: &HeaderMap, body: Body) -> Result<Self, Failure> {
        let settings = &app.settings;
        let limit = settings.max_content_length.min(settings.max_text_length);
        Self::new(app, headers, body, limit)
    }

    /// Refuses a body that is compressed or announced as too long, before any of it is read.
    fn new(app: &App, headers: &HeaderMap, body: Body, limit: u64) -> Result<Self, Failure> {
        refuse_compressed(headers)?;
        if announced(headers).is_some_and(|length| length > limit) {
            return Err(reply::too_large(limit, CONTENT_LENGTH_KEY).into());
        }
        Ok(Self {
            body,
            left: limit,
            limit,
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
            let slowest = Duration::from_secs((self.limit - self.left) / BYTES_PER_SECOND_MIN);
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
                return Err(reply::too_large(self.limit, CONTENT_LENGTH_KEY).into());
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

/// A text body.
pub(crate) struct TextBody {
    /// Its bytes, for digests.
    pub(crate) bytes: Vec<u8>,
    /// Its text.
    pub(crate) text: String,
    /// Its share of the budget.
    share: Option<OwnedSemaphorePermit>,
}

impl TextBody {
    /// Only its share of the budget, for a text that was made of it.
    pub(crate) fn into_share(self) -> Option<OwnedSemaphorePermit> {
        self.share
    }
}

/// A posted configuration, to be dropped before anything is waited for: its tree may take a hundred
/// times as much memory as its text.
pub(crate) struct Configuration {
    pub(crate) settings: Map<String, Value>,
    /// What HOCON dropped of the keys below `spark`.
    pub(crate) hidden: Vec<Hidden>,
    /// No other large text is read while the tree of this one is there.
    _turn: Option<OwnedSemaphorePermit>,
}

/// Reads a text body whole, within the budget.
pub(crate) async fn text(app: &App, headers: &HeaderMap, body: Body) -> Result<TextBody, Failure> {
    let encoding = encoding(headers)?;
    let mut bounded = Bounded::text(app, headers, body)?;
    let mut bytes = Vec::new();
    let mut permit: Option<OwnedSemaphorePermit> = None;
    while let Some(piece) = bounded.next().await? {
        bytes.extend_from_slice(&piece);
        let held = permit.as_ref().map_or(0, OwnedSemaphorePermit::num_permits);
        let missing = bytes.len().div_ceil(1024).saturating_sub(held);
        let missing = u32::try_from(missing).unwrap_or(u32::MAX);
        let Ok(more) = app.body_budget.clone().try_acquire_many_owned(missing) else {
            return Err(Overload::Memory.retry_after(1).into());
        };
        match &mut permit {
            Some(held) => held.merge(more),
            None => permit = Some(more),
        }
    }
    let text = encoding.decode(&bytes);
    let text = form::as_hocon(headers, &text).unwrap_or(text);
    Ok(TextBody {
        bytes,
        text,
        share: permit,
    })
}

/// The charset of the content type, otherwise UTF-8.
fn encoding(headers: &HeaderMap) -> Result<Encoding, Failure> {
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

/// The whole posted configuration, as a context needs it. An empty body is an empty one.
pub(crate) async fn configuration(app: &App, body: &TextBody) -> Result<Configuration, Failure> {
    if body.text.len() > BODY_MAX {
        return Err(reply::too_large(BODY_MAX as u64, "for the settings of a context").into());
    }
    let parse = app.settings.parse_body;
    let (configuration, ()) = parsed(app, body, move |text| {
        let settings = parse(text)?;
        let hidden = hidden_in_body(text, None).map_err(|error| error.to_string())?;
        Ok((settings, hidden, ()))
    })
    .await?;
    Ok(configuration)
}

/// The keys of a job's configuration that the server reads, and all of it as JSON for the job.
///
/// The job's own keys are never part of the tree, so they may be large and their numbers stay as
/// they were posted.
pub(crate) async fn job_configuration(
    app: &App,
    body: &TextBody,
) -> Result<(Configuration, String), Failure> {
    let parse = app.settings.parse_body;
    let defaults = app.extras.job_defaults.clone();
    parsed(app, body, move |text| {
        let json = defaults
            .as_ref()
            .map_or_else(|| body_to_json(text), |defaults| defaults.resolve(text));
        let json = json.map_err(|error| error.to_string())?;
        let mut reader = serde_json::Deserializer::from_str(&json);
        let own = reader
            .deserialize_map(ServerKeys)
            .map_err(|error| error.to_string())?;
        if own.len() > BODY_MAX {
            return Err(format!(
                "`spark` and the class path may have at most {BODY_MAX} bytes: put the job's data \
                 under another key"
            ));
        }
        // It takes two more passes over a text that may be large.
        let hidden = if own.contains("context-settings") {
            let defaults = defaults.as_ref().map(|defaults| &*defaults.0);
            hidden_in_body(text, defaults).map_err(|error| error.to_string())?
        } else {
            Vec::new()
        };
        Ok((parse(&own)?, hidden, json))
    })
    .await
}

async fn parsed<T: Send + 'static>(
    app: &App,
    body: &TextBody,
    parse: impl FnOnce(&str) -> Result<(Value, Vec<Hidden>, T), String> + Send + 'static,
) -> Result<(Configuration, T), Failure> {
    let text = if body.text.trim().is_empty() {
        "{}"
    } else {
        &body.text
    };
    // Substitutions may stand for far more than is written.
    let refers = text.contains('$') || text.contains("+=");
    let (parsed, turn) = if text.len() <= PARSE_INLINE_BYTES && !refers {
        (parse(text), None)
    } else {
        app.large_texts.parse(parse, text.to_owned()).await
    };
    match parsed {
        Ok((Value::Object(settings), hidden, more)) => {
            let _turn = turn;
            Ok((
                Configuration {
                    settings,
                    hidden,
                    _turn,
                },
                more,
            ))
        }
        Ok(_) => Err(cannot_parse("the body must be an object of settings")),
        Err(message) => Err(cannot_parse(&message)),
    }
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
