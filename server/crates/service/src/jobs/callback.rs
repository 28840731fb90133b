//! A job's callback: checked and stored with the submission, and shown with the job.

use crate::catalog::transaction_id;
use crate::tasks::callbacks::{not_allowed, origin};
use crate::{Error, Service};
use doyen_core::identity::JobId;
use doyen_core::jobs::callback::CallbackWriter;
use doyen_core::records::callback::{CallbackRecord, CallbackReport, PENDING_CALLBACKS_MAX};
use doyen_core::records::job::JobRecord;
use doyen_core::store::transaction::{Query, Snapshot, Stored, Version};
use doyen_stores::records::record;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use url::Url;

/// It is stored with each job, and many web servers take no longer one.
const URL_BYTES_MAX: usize = 2_048;

/// Checks the URL of a callback.
pub(super) fn check(service: &Service, text: &str) -> Result<CallbackRecord, Error> {
    let url = parse(text)?;
    if !service.extras.callback_hosts.allow(&url) {
        return Err(refused(&not_allowed(&url)));
    }
    if service.callback_counts().pending.load(Ordering::Relaxed) >= PENDING_CALLBACKS_MAX {
        return Err(Error::Unavailable {
            reason: format!("too many pending callbacks: at most {PENDING_CALLBACKS_MAX}"),
            retry_after: 10,
        });
    }
    let shown = format!("{}{}", origin(&url), url.path());
    Ok(CallbackRecord::new(url, shown))
}

fn parse(text: &str) -> Result<Url, Error> {
    // spark-jobserver decodes the value a second time, so some clients encode it twice. A URL that
    // is whole already keeps its escapes.
    let text = match text.contains("://") {
        true => text.into(),
        false => percent_encoding::percent_decode_str(text).decode_utf8_lossy(),
    };
    let scheme = text.split_once(':').map_or("", |(scheme, _)| scheme);
    if !matches!(scheme.to_ascii_lowercase().as_str(), "http" | "https") {
        return Err(Error::CallbackScheme);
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

fn refused(why: &str) -> Error {
    let text = format!("callbackUrl cannot be used: {why}");
    Error::Invalid(text)
}

/// The writer of a new job's callback.
pub(super) fn writer(
    service: &Service,
    job: &JobId,
    record: CallbackRecord,
) -> Result<CallbackWriter, Error> {
    Ok(CallbackWriter::new(
        &service.layout()?,
        job,
        record,
        transaction_id(service),
        service.settings.operation_timeout,
        service.settings.short_timeout,
    ))
}

/// The path of a webhook may be its secret, so those who only share the job's context get the origin.
pub(super) fn without_path(mut report: CallbackReport) -> CallbackReport {
    let shown = Url::parse(&report.url).map(|url| origin(&url));
    report.url = shown.unwrap_or_default();
    report
}

/// The state of a job's callback. `read` is a snapshot that asked for the pending record, if there is one.
pub(super) async fn state(
    service: &Service,
    job: &JobRecord,
    read: Option<Arc<Snapshot>>,
) -> Result<Option<CallbackReport>, Error> {
    if let Some(ended) = job.callback() {
        return Ok(Some(ended));
    }
    let layout = service.layout()?;
    let key = layout.callback(&job.id);
    let done = layout.done(&job.id);
    let snapshot = match read {
        Some(snapshot) => snapshot,
        // Delivery may have ended since the job was read.
        None => {
            service
                .read(Query::keys([key.clone(), done.clone()]))
                .await?
        }
    };
    if let Some(pending) = record::<CallbackRecord>(&snapshot, &key, "a callback") {
        return Ok(Some(pending.value.report));
    }
    // Only the end of a delivery rewrites an ended job.
    let is_rewritten = |job: &&Arc<Stored>| job.version > Version(0);
    let job = snapshot.records.get(&done).filter(is_rewritten);
    Ok(job.and_then(|job| job.value.read::<JobRecord>().ok()?.callback()))
}
