//! Requests to the REST APIs of ResourceManagers and NodeManagers.

use doyen_support::net::request::{self, RequestFailure};
use reqwest::header::{ACCEPT, DATE};
use reqwest::{RequestBuilder, StatusCode};
use serde_json::Value;
use std::time::Duration;
use time::OffsetDateTime;
use time::format_description::well_known::Rfc2822;

/// A successful answer.
pub(super) struct Answer {
    /// `Null` if YARN says that it does not know the object.
    pub(super) body: Value,
    /// The server's clock, rounded down to a second.
    date_ms: Option<u64>,
}

impl Answer {
    /// The time from a moment on this server's clock until its answer; up to 1 s too short.
    /// Unlike moments, ages of different hosts can be compared.
    pub(super) fn age_of(&self, time_ms: u64) -> Option<Duration> {
        Some(Duration::from_millis(self.date_ms?.saturating_sub(time_ms)))
    }
}

/// Why a request failed.
#[derive(Debug, thiserror::Error)]
#[error("{reason}")]
pub(super) struct Failure {
    pub(super) reason: String,
    /// The server wants a login, or denies this to the caller.
    pub(super) is_denied: bool,
}

/// Sends a request as `user`. Only a server with Hadoop's pseudo authentication heeds the name.
pub(super) async fn send(request: RequestBuilder, user: &str) -> Result<Answer, Failure> {
    let failed = |error: RequestFailure| Failure {
        reason: error.to_string(),
        is_denied: false,
    };
    let request = request.query(&[("user.name", user)]);
    let request = request.header(ACCEPT, "application/json");
    let response = request::send_for_user(request).await.map_err(failed)?;
    let status = response.status();
    let date_ms = response.headers().get(DATE).and_then(|date| {
        let date = OffsetDateTime::parse(date.to_str().ok()?, &Rfc2822).ok()?;
        u64::try_from(date.unix_timestamp() * 1000).ok()
    });
    let body = response
        .bytes()
        .await
        .map_err(|error| failed(error.into()))?;
    let body: Value = serde_json::from_slice(&body).unwrap_or_default();
    let exception = &body["RemoteException"];
    let reason = match status {
        _ if status.is_success() && body.is_object() => return Ok(Answer { body, date_ms }),
        _ if status.is_success() => "the answer is not JSON".to_owned(),
        _ if status.is_redirection() => "it is on standby".to_owned(),
        StatusCode::NOT_FOUND if exception["exception"] == "NotFoundException" => {
            let body = Value::Null;
            return Ok(Answer { body, date_ms });
        }
        _ => match exception["message"].as_str() {
            Some(message) => format!("{status}: {message}"),
            None => status.to_string(),
        },
    };
    Err(Failure {
        reason,
        is_denied: matches!(status, StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN),
    })
}
