//! `/contexts/<name>/objects`: the named objects that a context's driver has published.

use crate::api::access::owners::Named;
use crate::api::reader::record;
use crate::api::reply;
use crate::api::reply::{Failure, Outcome};
use crate::api::request::Asked;
use crate::api::{App, contexts};
use crate::storage::logs::SharedStores;
use crate::storage::logs::status::{ObjectsRecord, objects_key};
use axum::http::StatusCode;
use doyen_core::records::Versioned;
use doyen_core::records::context::ContextState;
use doyen_core::records::key::Key;
use doyen_core::records::transaction::Query;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// How long a request waits for the driver, which reads its record once a second.
const DROP_TIMEOUT: Duration = Duration::from_secs(10);
const DROP_POLL_INTERVAL: Duration = Duration::from_millis(100);
/// Requests that may wait for one driver: their names must fit into the record.
const DROPS_MAX: usize = 32;

pub(crate) async fn list_objects(app: &Arc<App>, named: &Named<'_>, _asked: &Asked) -> Outcome {
    let found = app.patiently(app.settings.short_timeout, || find(app, named));
    let list = found.await?.map(|(_, record)| record.value.list);
    Ok(reply::json(StatusCode::OK, &list.unwrap_or_default()))
}

pub(crate) async fn drop_object(
    app: &Arc<App>,
    named: &Named<'_>,
    object: &str,
    _asked: &Asked,
) -> Outcome {
    let Some(key) = request_drop(app, named, object).await? else {
        let name = named.name();
        let text = format!("context {name} has no named object {object}");
        return Ok(reply::error(StatusCode::NOT_FOUND, &text));
    };
    let confirmed = async {
        loop {
            sleep(DROP_POLL_INTERVAL).await;
            if let Ok(record) = read(app, &key).await
                && record.is_none_or(|record| !record.value.to_drop.contains(object))
            {
                return;
            }
        }
    };
    let limit = DROP_TIMEOUT.min(app.settings.request_timeout / 2);
    Ok(match timeout(limit, confirmed).await {
        Ok(()) => reply::success(StatusCode::OK, Some("Object dropped")),
        Err(_) => {
            let text = "The object will be dropped when the context's driver responds";
            reply::success(StatusCode::ACCEPTED, Some(text))
        }
    })
}

/// Adds the object to those that the driver drops. Returns the record's key; `None` if there is no
/// such object.
async fn request_drop(app: &App, named: &Named<'_>, object: &str) -> Result<Option<Key>, Failure> {
    let stores = SharedStores::new(app.layout()?, &app.metadata, &app.binaries);
    let request = || async {
        let Some((key, found)) = find(app, named).await? else {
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
                return Err(reply::unavailable("ERROR", &text, 1).into());
            }
            let written = stores.write(&key, Some(found.version), Some(&record));
            written.await.map_err(Failure::StoreAway)?;
        }
        Ok(Some(key))
    };
    app.patiently(app.settings.gateway_hold, request).await
}

/// The record of a context's objects. A context without a running driver has none.
async fn find(
    app: &App,
    named: &Named<'_>,
) -> Result<Option<(Key, Versioned<ObjectsRecord>)>, Failure> {
    let Some((context, _)) = named.find(app).await? else {
        return Err(contexts::unknown(named.name()).into());
    };
    if context.state != ContextState::Running {
        return Ok(None);
    }
    let key = objects_key(&app.layout()?, &context.id);
    Ok(read(app, &key).await?.map(|record| (key, record)))
}

async fn read(app: &App, key: &Key) -> Result<Option<Versioned<ObjectsRecord>>, Failure> {
    let found = app.read(Query::keys([key.clone()])).await?;
    Ok(record(&found, key, "named objects"))
}
