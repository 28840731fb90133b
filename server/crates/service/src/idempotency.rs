//! Idempotency keys (rule C5).

use super::{Error, Service};
use doyen_auth::caller::Caller;
use doyen_core::input::RequestKey;
use doyen_core::records::call::{KeyObject, KeyRecord};
use doyen_core::store::transaction::Query;
use doyen_stores::records::record;
use doyen_support::hex::hex;
use sha2::{Digest, Sha256};

/// Room for a UUID, or for the names of a workflow and its run.
const KEY_BYTES_MAX: usize = 255;

/// A caller's key for one kind of operation. A repeat must have the same `request`.
pub fn key(
    caller: &Caller,
    route: &str,
    key: &[u8],
    request: &[&[u8]],
) -> Result<RequestKey, Error> {
    let is_printable = key.iter().all(|byte| (0x20..=0x7E).contains(byte));
    if key.is_empty() || key.len() > KEY_BYTES_MAX || !is_printable {
        let text = format!("Idempotency-Key must be 1 to {KEY_BYTES_MAX} printable characters");
        return Err(Error::Invalid(text));
    }
    Ok(RequestKey {
        digest: digest(&[caller.key_owner().as_bytes(), route.as_bytes(), key]),
        request: digest(request),
    })
}

/// Ignores the refusal of a repeat, which must find the object of its key: the binary of a job may
/// have been deleted since the first request.
pub(super) async fn unless_known<T: Default>(
    service: &Service,
    key: Option<&RequestKey>,
    checked: Result<T, Error>,
) -> Result<T, Error> {
    let is_refused = checked.as_ref().is_err_and(|error| {
        !matches!(error, Error::StoreUnavailable(_) | Error::Overloaded { .. })
    });
    let Some(key) = key.filter(|_| is_refused) else {
        return checked;
    };
    let place = service.layout()?.idempotency(&key.digest);
    let snapshot = service.read(Query::keys([place.clone()])).await?;
    // A failed creation would yield its key to this request, which has not passed its checks (C12).
    if let Some(known) = record::<KeyRecord>(&snapshot, &place, "a key")
        && matches!(known.value.object, KeyObject::Call(_))
        && known.value.request != key.request
    {
        return Err(Error::KeyMismatch);
    }
    match snapshot.records.contains_key(&place) {
        true => Ok(T::default()),
        false => checked,
    }
}

/// Whether an earlier request has used this key.
pub(super) async fn is_known(service: &Service, key: &RequestKey) -> Result<bool, Error> {
    let place = service.layout()?.idempotency(&key.digest);
    let snapshot = service.read(Query::keys([place.clone()])).await?;
    Ok(snapshot.records.contains_key(&place))
}

/// SHA-256 of the parts, separated by a zero byte, as hexadecimal digits.
fn digest(parts: &[&[u8]]) -> String {
    let mut hasher = Sha256::new();
    for (index, part) in parts.iter().enumerate() {
        if index > 0 {
            hasher.update([0]);
        }
        hasher.update(part);
    }
    hex(&hasher.finalize())
}
