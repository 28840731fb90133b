//! `GET /jobs/<id>/config`.

use super::App;
use super::access::Caller;
use super::jobs::{find, no_such_job};
use super::reply::{self, Failure, Outcome};
use crate::config::spark_settings::masked;
use axum::body::Bytes;
use axum::http::StatusCode;
use doyen_core::records::job::{JobRecord, Payload};
use doyen_runtime::store::BinaryError;
use futures_util::StreamExt;
use serde::ser::{Error, Serialize, Serializer};
use serde_json::Value;
use serde_json::value::RawValue;
use std::collections::BTreeMap;

/// A longer text is shown as it is stored: with a line for each value it may be many times as long.
const PRETTY_MAX: usize = 64 * 1024;

/// The posted configuration, pretty-printed; jobs that were waited for show none.
pub(crate) async fn get(app: &App, caller: &Caller, id: &str) -> Outcome {
    let Some(job) = find(app, id).await?.filter(|job| !job.sync) else {
        return Ok(no_such_job(id));
    };
    let Some(text) = payload(app, &job.config).await? else {
        return Ok(no_such_job(id));
    };
    let text = shown_to(caller, &job, text)?;
    if text.len() > PRETTY_MAX {
        return Ok(reply::json_bytes(StatusCode::OK, Bytes::from(text)));
    }
    let pretty = serde_json::from_str(&text)
        .and_then(|value| serde_json::to_vec_pretty(&Nested(value)))
        .map_err(|error| unreadable(id, &error.to_string()))?;
    Ok(reply::json_bytes(StatusCode::OK, Bytes::from(pretty)))
}

/// The text of a job's configuration, with its secrets masked unless the caller owns the job.
pub(super) fn shown_to(caller: &Caller, job: &JobRecord, text: String) -> Result<String, Failure> {
    if caller.sees_secrets_of(&job.user) {
        return Ok(text);
    }
    let config: Value = serde_json::from_str(&text)
        .map_err(|error| unreadable(job.id.as_str(), &error.to_string()))?;
    Ok(masked("", &config).to_string())
}

/// JSON that a serializer can indent. Numbers are copied, not converted to doubles and back.
pub(super) struct Nested<'a>(pub(super) &'a RawValue);

impl Serialize for Nested<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let text = self.0.get();
        if text.starts_with('{') {
            let fields: BTreeMap<String, _> = serde_json::from_str(text).map_err(Error::custom)?;
            serializer.collect_map(fields.into_iter().map(|(key, value)| (key, Nested(value))))
        } else if text.starts_with('[') {
            let items: Vec<_> = serde_json::from_str(text).map_err(Error::custom)?;
            serializer.collect_seq(items.into_iter().map(Nested))
        } else {
            self.0.serialize(serializer)
        }
    }
}

/// The text of a payload, at most as long as a body may be; `None` when its object is gone.
pub(super) async fn payload(app: &App, payload: &Payload) -> Result<Option<String>, Failure> {
    let name = match payload {
        Payload::Inline(text) => return Ok(Some(text.clone())),
        Payload::Object(name) => name,
    };
    let mut content = match app.binaries.get(name).await {
        Ok(content) => content,
        Err(BinaryError::NotFound(_)) => return Ok(None),
        Err(error) => return Err(Failure::StoreAway(error.to_string())),
    };
    let mut bytes = Vec::new();
    let limit = usize::try_from(app.settings.max_content_length).unwrap_or(usize::MAX);
    // JSON of a HOCON text may be longer than the text, since keys are written out.
    let limit = limit.saturating_mul(4);
    while let Some(piece) = content.next().await {
        let piece = piece.map_err(|error| match error {
            BinaryError::Content(reason) => unreadable(name, &reason),
            other => Failure::StoreAway(other.to_string()),
        })?;
        if bytes.len() + piece.len() > limit {
            return Err(unreadable(name, "it is longer than a request body may be"));
        }
        bytes.extend_from_slice(&piece);
    }
    let text = String::from_utf8(bytes).map_err(|error| unreadable(name, &error.to_string()))?;
    Ok(Some(text))
}

fn unreadable(what: &str, reason: &str) -> Failure {
    tracing::error!(what, reason, "a stored configuration cannot be read");
    let text = format!("the configuration of {what} cannot be read: {reason}");
    reply::error(StatusCode::INTERNAL_SERVER_ERROR, &text).into()
}
