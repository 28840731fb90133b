//! The audit log: one JSON line for each request that may change something, and for each refusal.
//!
//! A line has no query, header or body, since those may hold secrets.

use super::Caller;
use crate::support::rotated::{RotatedLog, append};
use axum::http::{Method, StatusCode};
use axum::response::Response;
use doyen_core::output::Answer;
use serde::Serialize;
use std::borrow::Cow;
use std::io::{self, Write};
use std::net::IpAddr;
use std::path::Path;
use std::time::Duration;
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;
use tokio::sync::{mpsc, oneshot};

/// Lines that wait for the disk. There is about one for each connection.
const QUEUED_MAX: usize = 4_096;
/// A response waits this long for its line to be written.
const WRITE_TIMEOUT: Duration = Duration::from_secs(2);
/// Clients without a login choose paths and user names, so long ones are cut.
const TEXT_BYTES_MAX: usize = 512;

/// Marks a response as a refusal, with a reason that the caller is not told.
#[derive(Clone)]
pub(crate) struct Refusal(Cow<'static, str>);

impl Refusal {
    pub(crate) fn mark(mut response: Response, reason: impl Into<Cow<'static, str>>) -> Response {
        response.extensions_mut().insert(Self(reason.into()));
        response
    }
}

/// Marks the response to a submission with its job.
#[derive(Clone)]
pub(crate) struct Submitted {
    job: Option<String>,
    context: String,
}

impl Submitted {
    pub(crate) fn of(answer: &Answer, context: &str) -> Self {
        let (job, context) = match answer {
            Answer::JobAccepted(job) | Answer::JobDone(job) => (Some(&job.id), &*job.context_name),
            Answer::JobWaiting { job } => (Some(job), context),
            _ => (None, context),
        };
        Self {
            job: job.map(ToString::to_string),
            context: context.to_owned(),
        }
    }
}

/// The request that a line is about.
pub(crate) struct Attempt<'a> {
    pub(crate) address: Option<IpAddr>,
    pub(crate) caller: &'a Caller,
    /// The name in a login that failed.
    pub(crate) claimed_user: Option<String>,
    pub(crate) method: &'a Method,
    pub(crate) path: &'a str,
    /// The context that a submission names.
    pub(crate) context: Option<&'a str>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Line<'a> {
    time: String,
    server: &'a str,
    address: Option<IpAddr>,
    user: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    login: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    claimed_user: Option<&'a str>,
    method: &'a str,
    path: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    context: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    job_id: Option<&'a str>,
    status: u16,
    outcome: &'static str,
    #[serde(skip_serializing_if = "Option::is_none")]
    reason: Option<&'a str>,
}

type Queued = (String, oneshot::Sender<()>);

pub(crate) struct AuditLog {
    server: String,
    queue: mpsc::Sender<Queued>,
}

impl AuditLog {
    /// A thread writes the file, so that a slow disk delays no heartbeat.
    pub(crate) fn open(path: &Path, bytes_max: u64, server: String) -> io::Result<Self> {
        append(path)?;
        let mut file = RotatedLog::with_bound(path.to_owned(), bytes_max);
        let (queue, mut lines) = mpsc::channel::<Queued>(QUEUED_MAX);
        let write = move || {
            let mut batch = Vec::new();
            while lines.blocking_recv_many(&mut batch, QUEUED_MAX) > 0 {
                let text: String = batch.iter().flat_map(|(line, _)| [line, "\n"]).collect();
                let written = file.write_all(text.as_bytes());
                for (line, done) in batch.drain(..) {
                    if let Err(error) = &written {
                        divert(&line, error);
                    }
                    let _ = done.send(());
                }
            }
        };
        std::thread::Builder::new()
            .name("audit".to_owned())
            .spawn(write)?;
        Ok(Self { server, queue })
    }

    /// Whether a request gets a line.
    pub(super) fn covers(method: &Method, response: &Response) -> bool {
        !method.is_safe() || is_refusal(response)
    }

    /// Returns when the operating system has the line, so that it survives a crash of the server.
    pub(super) fn record(
        &self,
        attempt: &Attempt<'_>,
        response: &Response,
    ) -> impl Future<Output = ()> + use<> {
        let (done, written) = oneshot::channel();
        if let Err(error) = self.queue.try_send((self.line(attempt, response), done)) {
            divert(&error.into_inner().0, &"its disk is too slow");
        }
        async {
            let _ = tokio::time::timeout(WRITE_TIMEOUT, written).await;
        }
    }

    fn line(&self, attempt: &Attempt<'_>, response: &Response) -> String {
        let submitted = response.extensions().get::<Submitted>();
        let identity = attempt.caller.identity.as_deref();
        let line = Line {
            time: OffsetDateTime::now_utc()
                .format(&Rfc3339)
                .unwrap_or_default(),
            server: &self.server,
            address: attempt.address,
            user: attempt.caller.name(),
            login: identity.map(|identity| identity.method.as_str()),
            claimed_user: attempt.claimed_user.as_deref().map(cut),
            method: cut(attempt.method.as_str()),
            path: cut(attempt.path),
            context: submitted
                .map(|job| job.context.as_str())
                .or(attempt.context)
                .map(cut),
            job_id: submitted.and_then(|submitted| submitted.job.as_deref()),
            status: response.status().as_u16(),
            outcome: match response.status() {
                _ if is_refusal(response) => "refused",
                status if status.is_success() => "ok",
                // After a timeout the change may still happen.
                status if status.is_server_error() => "unknown",
                _ => "failed",
            },
            reason: response
                .extensions()
                .get::<Refusal>()
                .map(|refusal| &*refusal.0),
        };
        serde_json::to_string(&line).unwrap_or_default()
    }
}

fn is_refusal(response: &Response) -> bool {
    response.status() == StatusCode::FORBIDDEN || response.extensions().get::<Refusal>().is_some()
}

fn cut(text: &str) -> &str {
    &text[..text.floor_char_boundary(TEXT_BYTES_MAX)]
}

fn divert(line: &str, error: &dyn std::fmt::Display) {
    tracing::error!(%error, line, "cannot write to the audit log");
}
