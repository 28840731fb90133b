//! Configurations: in a record if they are small, and otherwise in the binary store.

use super::upload::is_transient;
use super::{Error, Service};
use bytes::Bytes;
use doyen_core::identity::JobId;
use doyen_core::records::job::{INLINE_BYTES_MAX, Payload};
use doyen_runtime::store::{BinaryError, Content};
use doyen_stores::binaries::checked::name_of;
use doyen_support::gather::{Gathered, gather};
use futures_util::future::join_all;
use futures_util::stream::{self, BoxStream};
use futures_util::{StreamExt, TryStreamExt};
use std::time::Duration;
use tokio::time::timeout;

const PIECE_BYTES: usize = 256 * 1024;
/// A page is shown without its payloads if the binary store takes longer.
pub(super) const RECALL_TIMEOUT: Duration = Duration::from_secs(2);
/// The maximum that is read of a payload to describe its job.
const EXCERPT_BYTES_MAX: usize = 128 * 1024;

/// A text that may be too large for memory.
pub type TextStream = BoxStream<'static, Result<Bytes, Error>>;

/// Stores the configuration of a job.
pub(super) async fn store(service: &Service, id: &JobId, text: String) -> Result<Payload, Error> {
    if text.len() <= INLINE_BYTES_MAX {
        return Ok(Payload::Inline(text));
    }
    let what = format!("config-{id}");
    let hashed = tokio::task::spawn_blocking(move || (name_of(&what, text.as_bytes()), text)).await;
    let (name, text) = hashed.map_err(|error| Error::Internal(error.to_string()))?;
    let mut rest = Bytes::from(text);
    // A store may copy each piece.
    let pieces = std::iter::from_fn(move || {
        (!rest.is_empty()).then(|| Ok(rest.split_to(rest.len().min(PIECE_BYTES))))
    });
    let content: Content = stream::iter(pieces).boxed();
    let stored = service.binaries.put(&name, content).await;
    service.headroom().observe_write(&stored);
    match stored {
        Ok(_) => Ok(Payload::Object(name)),
        Err(BinaryError::Backend(error)) if is_transient(&error) => {
            Err(Error::StoreUnavailable(error.to_string()))
        }
        Err(error) => {
            tracing::error!(%error, name, "a job's configuration cannot be stored");
            Err(Error::Internal(format!(
                "Failed to save job config: {error}"
            )))
        }
    }
}

/// The text of a payload; `None` when its object is gone.
pub(super) async fn open(
    service: &Service,
    payload: &Payload,
) -> Result<Option<TextStream>, Error> {
    let name = match payload {
        Payload::Inline(text) => return Ok(Some(stream::iter([Ok(text.clone().into())]).boxed())),
        Payload::Object(name) => name.clone(),
    };
    let content = match service.binaries.get(&name).await {
        Ok(content) => content,
        Err(BinaryError::NotFound(_)) => return Ok(None),
        Err(error) => return Err(Error::StoreUnavailable(error.to_string())),
    };
    let content = content.map_err(move |error| match error {
        BinaryError::Content(reason) => unreadable(&name, &reason),
        other => Error::StoreUnavailable(other.to_string()),
    });
    Ok(Some(content.boxed()))
}

/// The same in memory, outside the budget: for a text that is short as a rule.
pub(super) async fn load(service: &Service, payload: &Payload) -> Result<Option<String>, Error> {
    let name = match payload {
        Payload::Inline(text) => return Ok(Some(text.clone())),
        Payload::Object(name) => name,
    };
    let Some(content) = open(service, payload).await? else {
        return Ok(None);
    };
    match gather(content, service.settings.payload_bytes_max).await? {
        Gathered::Short(bytes) => text_of(name, bytes).map(Some),
        Gathered::Long(_) => Err(unreadable(name, "it is longer than a request body may be")),
    }
}

/// Reads back, for display, the small payloads that have moved out of their records (O7). Those
/// that are large or unavailable stay as they are.
pub(super) async fn recall(service: &Service, payloads: Vec<&mut Payload>) {
    let all = join_all(
        payloads
            .into_iter()
            .map(|payload| recall_one(service, payload)),
    );
    timeout(RECALL_TIMEOUT, all).await.ok();
}

async fn recall_one(service: &Service, payload: &mut Payload) {
    if matches!(payload, Payload::Object(_))
        && let Ok(Some(content)) = open(service, payload).await
        && let Ok(Gathered::Short(bytes)) = gather(content, INLINE_BYTES_MAX).await
        && let Ok(text) = String::from_utf8(bytes)
    {
        *payload = Payload::Inline(text);
    }
}

pub(super) enum Excerpt {
    Whole(Vec<u8>),
    Beginning(Vec<u8>),
}

/// Reads a payload for display; `None` if it is unavailable.
pub(super) async fn excerpt(service: &Service, payload: &Payload) -> Option<Excerpt> {
    let read = async {
        let mut content = open(service, payload).await.ok()??;
        let mut bytes = Vec::new();
        while let Some(piece) = content.try_next().await.ok()? {
            let room = EXCERPT_BYTES_MAX - bytes.len();
            bytes.extend_from_slice(&piece[..piece.len().min(room)]);
            if piece.len() > room {
                return Some(Excerpt::Beginning(bytes));
            }
        }
        Some(Excerpt::Whole(bytes))
    };
    timeout(RECALL_TIMEOUT, read).await.ok()?
}

pub(super) fn text_of(what: &str, bytes: Vec<u8>) -> Result<String, Error> {
    String::from_utf8(bytes).map_err(|error| unreadable(what, &error.to_string()))
}

pub(super) fn unreadable(what: &str, reason: &str) -> Error {
    tracing::error!(what, reason, "a stored configuration cannot be read");
    let text = format!("the configuration of {what} cannot be read: {reason}");
    Error::Internal(text)
}
