//! The named objects that a context's driver has published.

use super::names::{self, Usage};
use crate::reads::first_record;
use crate::{Error, Service};
use doyen_auth::Permission;
use doyen_auth::caller::Caller;
use doyen_core::records::context::ContextState;
use doyen_core::store::Versioned;
use doyen_core::store::key::Key;
use doyen_core::store::transaction::Query;
use doyen_stores::logs::SharedStores;
use doyen_stores::logs::status::{ObjectList, ObjectsRecord, objects_key};
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// How long a request waits for the driver, which reads its record within 9 s if it gets no event.
const DROP_TIMEOUT: Duration = Duration::from_secs(10);
const DROP_POLL_INTERVAL: Duration = Duration::from_millis(100);
/// Requests that may wait for one driver: their names must fit into the record.
const DROPS_MAX: usize = 32;

/// The result of a request to drop an object.
pub enum DropOutcome {
    Done,
    /// The request is stored, and the driver has not confirmed it yet.
    Requested,
}

pub async fn list(service: &Service, caller: &Caller, context: &str) -> Result<ObjectList, Error> {
    caller.require(Permission::ObjectsRead)?;
    let find = || find(service, caller, context, Usage::Read);
    let found = service
        .patiently(service.settings.short_timeout, find)
        .await?;
    Ok(found
        .map(|(_, record)| record.value.list)
        .unwrap_or_default())
}

/// Whether [`delete`] would accept this caller, so that a page can tell before it offers a button.
pub async fn may_delete(service: &Service, caller: &Caller, context: &str) -> bool {
    caller.has(Permission::ObjectsDelete)
        && names::resolve(service, caller, context, Usage::Write)
            .await
            .is_ok()
}

pub async fn delete(
    service: &Service,
    caller: &Caller,
    context: &str,
    object: &str,
) -> Result<DropOutcome, Error> {
    caller.require(Permission::ObjectsDelete)?;
    let key = request_drop(service, caller, context, object).await?;
    let missing = || Error::not_found(format!("context {context} has no named object {object}"));
    let key = key.ok_or_else(missing)?;
    let confirmed = async {
        loop {
            sleep(DROP_POLL_INTERVAL).await;
            if let Ok(record) = read(service, &key).await
                && record.is_none_or(|record| !record.value.to_drop.contains(object))
            {
                return;
            }
        }
    };
    let limit = DROP_TIMEOUT.min(service.settings.request_timeout / 2);
    Ok(match timeout(limit, confirmed).await {
        Ok(()) => DropOutcome::Done,
        Err(_) => DropOutcome::Requested,
    })
}

/// Adds the object to those that the driver drops. Returns the record's key; `None` if there is no
/// such object.
async fn request_drop(
    service: &Service,
    caller: &Caller,
    context: &str,
    object: &str,
) -> Result<Option<Key>, Error> {
    let stores = SharedStores::new(service.layout()?, &service.metadata, &service.binaries);
    let request = || async {
        let Some((key, found)) = find(service, caller, context, Usage::Write).await? else {
            return Ok(None);
        };
        let mut record = found.value;
        let listed = &record.list.objects;
        if listed.len() == record.list.total && listed.iter().all(|other| other.name != object) {
            return Ok(None);
        }
        if record.to_drop.insert(object.to_owned()) {
            if record.to_drop.len() > DROPS_MAX {
                let text = format!("too many objects wait to be dropped: at most {DROPS_MAX}");
                return Err(Error::unavailable(text));
            }
            let written = stores.write(&key, Some(found.version), Some(&record));
            written
                .await
                .map_err(|error| Error::StoreUnavailable(error.to_string()))?;
        }
        Ok(Some(key))
    };
    service
        .patiently(service.settings.operation_timeout, request)
        .await
}

/// The record of a context's objects. A context without a running driver has none.
async fn find(
    service: &Service,
    caller: &Caller,
    name: &str,
    usage: Usage,
) -> Result<Option<(Key, Versioned<ObjectsRecord>)>, Error> {
    let (context, _) = names::find(service, caller, name, usage).await?;
    if context.state != ContextState::Running {
        return Ok(None);
    }
    let key = objects_key(&service.layout()?, &context.id);
    Ok(read(service, &key).await?.map(|record| (key, record)))
}

async fn read(service: &Service, key: &Key) -> Result<Option<Versioned<ObjectsRecord>>, Error> {
    let snapshot = service.read(Query::keys([key.clone()])).await?;
    first_record(&snapshot, &[key], "named objects")
}
