//! One request to the receiver of a callback.

use super::not_allowed;
use anyhow::anyhow;
use bytes::Bytes;
use doyen_auth::signature::Signer;
use doyen_config::features::callbacks::AllowedHosts;
use doyen_core::identity::JobId;
use doyen_core::jobs::callback::{Attempt, Subject};
use doyen_core::records::job::{JobError, JobState, Payload};
use doyen_runtime::store::{BinaryDao, BinaryError, Content};
use doyen_stores::records::error_of;
use doyen_support::net::client::{LazyClient, describe};
use doyen_support::net::dial::{DialError, Step, USER_NAMES};
use doyen_support::net::request::{await_lookup, send_for_user};
use futures_util::{StreamExt, stream};
use reqwest::header::{CONTENT_LENGTH, CONTENT_TYPE};
use serde_json::json;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use tokio::time::{Instant, timeout_at};
use url::Url;

/// The longest reason that a record keeps.
const REASON_BYTES_MAX: usize = 500;

pub(super) struct Poster {
    pub(super) client: LazyClient,
    pub(super) signer: Signer,
    pub(super) allowed_hosts: AllowedHosts,
    pub(super) timeout: Duration,
    pub(super) binaries: Arc<dyn BinaryDao>,
}

/// The body: what a synchronous submission would have been answered.
struct Message {
    head: Bytes,
    /// The object with a large result, which is streamed between `head` and a closing brace.
    object: Option<String>,
}

impl Poster {
    /// Makes one attempt, within the timeout.
    pub(super) async fn post(&self, url: &str, job: &JobId, subject: &Subject) -> Attempt {
        let url = match Url::parse(url) {
            Ok(url) if self.allowed_hosts.allow(&url) => url,
            // The list may have changed since the job was submitted.
            Ok(url) => return Attempt::Rejected(not_allowed(&url)),
            Err(error) => return Attempt::Rejected(format!("the URL is invalid: {error}")),
        };
        let message = Message::of(job, subject);
        let deadline = Instant::now() + self.timeout;
        if timeout_at(deadline, await_lookup(&USER_NAMES, &url))
            .await
            .is_err()
        {
            let error = DialError::timed_out(Step::LookUp, "the URL's host", self.timeout);
            return Attempt::Failed(error.to_string());
        }
        match timeout_at(deadline, self.send(url, job, &message)).await {
            Ok(Ok(status)) => Attempt::of_status(status),
            Ok(Err(error)) => {
                let mut why = format!("{error:#}");
                why.truncate(why.floor_char_boundary(REASON_BYTES_MAX));
                Attempt::Failed(why)
            }
            Err(_) => Attempt::Failed(format!("no response within {:?}", self.timeout)),
        }
    }

    /// Returns the response's status. Its body is never read, so it may have any length.
    async fn send(&self, url: Url, job: &JobId, message: &Message) -> anyhow::Result<u16> {
        let unreadable = |error: BinaryError| anyhow!("the job's result cannot be read: {error}");
        let now = SystemTime::now().duration_since(UNIX_EPOCH);
        let timestamp = now.unwrap_or_default().as_secs();
        // Length and signature precede the body, so it is read twice and never held in memory.
        let mut signer = self.signer.begin(job.as_str(), timestamp);
        let mut length = 0;
        let mut content = message.open(&*self.binaries).await.map_err(unreadable)?;
        while let Some(piece) = content.next().await {
            let piece = piece.map_err(unreadable)?;
            signer.update(&piece);
            length += piece.len();
        }
        let content = message.open(&*self.binaries).await.map_err(unreadable)?;
        let client = self.client.get().await?;
        let mut request = client
            .post(url)
            .header(CONTENT_TYPE, "application/json")
            .header(CONTENT_LENGTH, length)
            .header("webhook-id", job.as_str())
            .header("webhook-timestamp", timestamp)
            .body(reqwest::Body::wrap_stream(content));
        if let Some(signature) = signer.finish() {
            request = request.header("webhook-signature", signature);
        }
        let response = send_for_user(request)
            .await
            .map_err(|error| anyhow!(describe(error)))?;
        Ok(response.status().as_u16())
    }
}

impl Message {
    fn of(id: &JobId, subject: &Subject) -> Self {
        let failed = |status: &str, error: Option<JobError>| {
            let error = error.unwrap_or_default();
            json!({"jobId": id, "status": status, "result": error}).to_string()
        };
        let before_result = format!("{{\"jobId\":{},\"result\":", json!(id));
        let (head, object) = match subject {
            Subject::Job(job) if job.state == JobState::Finished => match &job.result {
                Some(Payload::Object(name)) => (before_result, Some(name.clone())),
                Some(Payload::Inline(result)) => (format!("{before_result}{result}}}"), None),
                None => (format!("{before_result}[]}}"), None),
            },
            Subject::Job(job) => (failed(job.state.name(), error_of(job)), None),
            Subject::Refusal(error) => (failed("ERROR", Some(error.clone())), None),
            _ => (failed("ERROR", None), None),
        };
        let head = head.into();
        Self { head, object }
    }

    async fn open(&self, binaries: &dyn BinaryDao) -> Result<Content, BinaryError> {
        let head = stream::iter([Ok(self.head.clone())]);
        let Some(object) = &self.object else {
            return Ok(head.boxed());
        };
        let end = stream::iter([Ok(Bytes::from_static(b"}"))]);
        Ok(head.chain(binaries.get(object).await?).chain(end).boxed())
    }
}
