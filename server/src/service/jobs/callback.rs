//! `callbackUrl`: checked and stored with a submission, and shown with the job.
//!
//! [`doyen_core::jobs::callback`] decides about delivery, and [`sender`] carries that out.

mod post;
pub(crate) mod sender;

use super::App;
use super::catalog::transaction_id;
use super::format::instant;
use super::reader::record;
use super::reply::{self, Failure};
use super::request::Params;
use crate::config::features::callbacks::{ALLOWED_HOSTS, AllowedHosts};
use axum::http::StatusCode;
use doyen_core::identity::JobId;
use doyen_core::output::Answer;
use doyen_core::records::callback::{
    CallbackRecord, CallbackReport, CallbackStatus, PENDING_CALLBACKS_MAX,
};
use doyen_core::records::job::{JobError, JobRecord, JobRefusal};
use doyen_core::store::encode;
use doyen_core::store::transaction::{
    CommitOutcome, Query, Snapshot, Stored, Transaction, Version,
};
use serde::Serialize;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;
use url::Url;

const URL_BYTES_MAX: usize = 2_048;

/// What requests need to know of this server's sender.
#[derive(Default)]
pub(crate) struct Callbacks {
    allowed_hosts: AllowedHosts,
    pub(super) counts: Arc<Counts>,
}

/// Figures of this server's sender.
#[derive(Default)]
pub(super) struct Counts {
    /// Pending callbacks of the whole cluster.
    pub(super) pending: AtomicUsize,
    pub(super) delivered: AtomicU64,
    pub(super) failed_attempts: AtomicU64,
    pub(super) given_up: AtomicU64,
}

/// The callback that a submission asks for.
pub(super) fn wanted(app: &App, query: &Params) -> Result<Option<CallbackRecord>, Failure> {
    let Some(text) = query.get("callbackUrl") else {
        return Ok(None);
    };
    let url = parse(text)?;
    let callbacks = &app.services.callbacks;
    if !callbacks.allowed_hosts.allow(&url) {
        return Err(refused(&not_allowed(&url)));
    }
    if callbacks.counts.pending.load(Ordering::Relaxed) >= PENDING_CALLBACKS_MAX {
        let text = format!("too many pending callbacks: at most {PENDING_CALLBACKS_MAX}");
        return Err(reply::unavailable("ERROR", &text, 10).into());
    }
    let shown = format!("{}{}", origin(&url), url.path());
    Ok(Some(CallbackRecord::new(url, shown)))
}

fn parse(text: &str) -> Result<Url, Failure> {
    // spark-jobserver decodes the value a second time, so some clients encode it twice. A URL that
    // is whole already keeps its escapes.
    let text = match text.contains("://") {
        true => text.into(),
        false => percent_encoding::percent_decode_str(text).decode_utf8_lossy(),
    };
    let scheme = text.split_once(':').map_or("", |(scheme, _)| scheme);
    if !matches!(scheme.to_ascii_lowercase().as_str(), "http" | "https") {
        let error = JobError::new(
            "java.lang.IllegalArgumentException",
            "Callback Url has to be 'http'/'https'",
        );
        let status = StatusCode::INTERNAL_SERVER_ERROR;
        return Err(reply::exception(status, "ERROR", &error).into());
    }
    // The parser would drop line breaks and tabs in silence.
    if text.contains(char::is_control) {
        return Err(refused("it has control characters"));
    }
    match Url::parse(&text) {
        Ok(url) if url.as_str().len() <= URL_BYTES_MAX => Ok(url),
        Ok(_) => Err(refused(&format!("it has more than {URL_BYTES_MAX} bytes"))),
        Err(error) => Err(refused(&format!("it is not a URL: {error}"))),
    }
}

fn refused(why: &str) -> Failure {
    let text = format!("callbackUrl cannot be used: {why}");
    reply::error(StatusCode::BAD_REQUEST, &text).into()
}

fn not_allowed(url: &Url) -> String {
    format!("{} is not in the server's {ALLOWED_HOSTS}", origin(url))
}

/// Scheme, host and port: the part of a URL that holds no secret.
fn origin(url: &Url) -> String {
    url.origin().ascii_serialization()
}

/// Stores a callback. That comes before its job, so that no job is ever without it.
pub(super) async fn store(
    app: &App,
    job: &JobId,
    callback: Option<&CallbackRecord>,
) -> Result<(), Failure> {
    let Some(callback) = callback else {
        return Ok(());
    };
    let key = app.layout()?.callback(job);
    let create = |transaction: Transaction| transaction.create(key.clone(), encode(callback));
    commit(app, app.settings.gateway_hold, create).await
}

/// Deals with the callback of a job that was not taken. As in spark-jobserver, a failed validation is
/// reported to it. What cannot be deleted now expires later.
pub(super) async fn not_taken(app: &App, job: &JobId, mut callback: CallbackRecord, why: &Answer) {
    let Ok(key) = app.layout().map(|layout| layout.callback(job)) else {
        return;
    };
    if let Answer::JobRefused(JobRefusal::ValidationFailed { error }) = why {
        callback.refusal = Some(error.clone());
    }
    let change = |transaction: Transaction| match callback.refusal {
        Some(_) => transaction.put(key.clone(), encode(&callback), Version(0)),
        None => transaction.delete(key.clone(), Version(0)),
    };
    let _ = commit(app, app.settings.short_timeout, change).await;
}

/// Commits the first change of a callback that only this request writes, so a refusal means that an
/// earlier try went through.
async fn commit(
    app: &App,
    limit: Duration,
    change: impl Fn(Transaction) -> Transaction,
) -> Result<(), Failure> {
    let attempt = || async {
        let transaction = change(Transaction::new(transaction_id(app)));
        match app.metadata.commit(transaction).await {
            CommitOutcome::Committed { .. } | CommitOutcome::Refused { .. } => Ok(()),
            CommitOutcome::NotSent { reason } => Err(Failure::StoreAway(reason)),
            CommitOutcome::Unknown => Err(Failure::StoreAway("no response".to_owned())),
        }
    };
    app.patiently(limit, attempt).await
}

/// The delivery of a job's callback.
#[derive(Serialize, utoipa::ToSchema)]
#[serde(rename_all = "camelCase")]
pub(super) struct CallbackState {
    url: String,
    #[schema(value_type = super::schemas::CallbackStatus)]
    status: CallbackStatus,
    attempts: u32,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    last_error: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(format = DateTime, nullable = false)]
    next_attempt_time: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(format = DateTime, nullable = false)]
    end_time: Option<String>,
}

impl From<CallbackReport> for CallbackState {
    fn from(report: CallbackReport) -> Self {
        let is_retrying = report.status == CallbackStatus::Retrying;
        Self {
            url: report.url,
            status: report.status,
            attempts: report.attempts,
            last_error: report.last_error,
            next_attempt_time: report.due.filter(|_| is_retrying).map(instant),
            end_time: report.ended.map(instant),
        }
    }
}

/// The state of a job's callback. `read` is a snapshot that asked for the pending record, if there is one.
pub(super) async fn state(
    app: &App,
    job: &JobRecord,
    read: Option<Arc<Snapshot>>,
) -> Result<Option<CallbackState>, Failure> {
    if let Some(ended) = job.callback() {
        return Ok(Some(ended.into()));
    }
    let layout = app.layout()?;
    let (key, done) = (layout.callback(&job.id), layout.done(&job.id));
    let found = match read {
        Some(found) => found,
        // Delivery may have ended since the job was read.
        None => app.read(Query::keys([key.clone(), done.clone()])).await?,
    };
    if let Some(pending) = record::<CallbackRecord>(&found, &key, "a callback") {
        return Ok(Some(pending.value.report.into()));
    }
    // Only the end of a delivery rewrites a final job.
    let is_rewritten = |job: &&Arc<Stored>| job.version > Version(0);
    let job = found.records.get(&done).filter(is_rewritten);
    let report = job.and_then(|job| job.value.read::<JobRecord>().ok()?.callback());
    Ok(report.map(CallbackState::from))
}
