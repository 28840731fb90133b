//! Configurations: in a record if they are small, and otherwise in the binary store.

use super::{Error, Service};
use crate::storage::binaries::checked::name_of;
use bytes::Bytes;
use doyen_core::identity::JobId;
use doyen_core::records::job::{INLINE_BYTES_MAX, Payload};
use doyen_runtime::store::{BinaryError, Content};
use futures_util::{StreamExt, stream};

/// Stores the configuration of a job.
pub(super) async fn store(service: &Service, id: &JobId, text: String) -> Result<Payload, Error> {
    if text.len() <= INLINE_BYTES_MAX {
        return Ok(Payload::Inline(text));
    }
    let name = name_of(&format!("config-{id}"), text.as_bytes());
    let content: Content = stream::iter([Ok(Bytes::from(text))]).boxed();
    match service.binaries.put(&name, content).await {
        Ok(_) => Ok(Payload::Object(name)),
        Err(error) => {
            tracing::error!(%error, name, "a job's configuration cannot be stored");
            Err(Error::Internal("Failed to save job config".to_owned()))
        }
    }
}

/// The text of a payload, at most as long as a body may be; `None` when its object is gone.
pub(super) async fn load(service: &Service, payload: &Payload) -> Result<Option<String>, Error> {
    let name = match payload {
        Payload::Inline(text) => return Ok(Some(text.clone())),
        Payload::Object(name) => name,
    };
    let mut content = match service.binaries.get(name).await {
        Ok(content) => content,
        Err(BinaryError::NotFound(_)) => return Ok(None),
        Err(error) => return Err(Error::StoreUnavailable(error.to_string())),
    };
    let mut bytes = Vec::new();
    let limit = service.settings.payload_bytes_max;
    while let Some(piece) = content.next().await {
        let piece = piece.map_err(|error| match error {
            BinaryError::Content(reason) => unreadable(name, &reason),
            other => Error::StoreUnavailable(other.to_string()),
        })?;
        if bytes.len() + piece.len() > limit {
            return Err(unreadable(name, "it is longer than a request body may be"));
        }
        bytes.extend_from_slice(&piece);
    }
    let text = String::from_utf8(bytes).map_err(|error| unreadable(name, &error.to_string()))?;
    Ok(Some(text))
}

pub(super) fn unreadable(what: &str, reason: &str) -> Error {
    tracing::error!(what, reason, "a stored configuration cannot be read");
    let text = format!("the configuration of {what} cannot be read: {reason}");
    Error::Internal(text)
}
