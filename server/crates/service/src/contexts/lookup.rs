//! Finds a context for a reader, also after its name has passed to another one.

use super::names::{self, Usage};
use super::{VisibleContext, history};
use crate::reads::first_record;
use crate::{Error, Service};
use doyen_auth::caller::Caller;
use doyen_core::identity::ContextId;
use doyen_core::records::context::{ContextRecord, LifeRecord};
use doyen_core::store::transaction::Query;
use uuid::Uuid;

/// A context, with the status of its driver.
pub(crate) type ContextWithStatus = (ContextRecord, Option<LifeRecord>);

/// The last context of this name, or else the one with this id.
pub(super) async fn by_name_or_id(
    service: &Service,
    caller: &Caller,
    name: &str,
) -> Result<ContextWithStatus, Error> {
    match names::find(service, caller, name, Usage::Read).await {
        Err(missing @ Error::NotFound(_)) if Uuid::try_parse(name).is_ok() => {
            let found = by_id(service, caller, &ContextId::new(name)).await?;
            found.ok_or(missing)
        }
        found => found,
    }
}

/// The same, but if another user has taken the name, the caller's last context that had it.
pub(crate) async fn last_visible(
    service: &Service,
    caller: &Caller,
    name: &str,
) -> Result<ContextWithStatus, Error> {
    match by_name_or_id(service, caller, name).await {
        Err(taken @ Error::NotTheOwner(_)) => {
            let last = history::last_ended(service, name).await?;
            let own = history::back_from(service, caller, last).await?;
            Ok((own.into_iter().next().ok_or(taken)?.record, None))
        }
        found => found,
    }
}

/// The context of any user, unless its record is no longer kept.
pub(crate) async fn read(
    service: &Service,
    id: &ContextId,
) -> Result<Option<ContextRecord>, Error> {
    let layout = service.layout()?;
    // A read is no snapshot, and a record moves from the first key to the second.
    for key in [layout.context(id), layout.ended(id)] {
        let snapshot = service.read(Query::keys([key.clone()])).await?;
        if let Some(context) = first_record::<ContextRecord>(&snapshot, &[key], "a context")? {
            return Ok(Some(context.value));
        }
    }
    Ok(None)
}

async fn by_id(
    service: &Service,
    caller: &Caller,
    id: &ContextId,
) -> Result<Option<ContextWithStatus>, Error> {
    let Some(context) = read(service, id).await? else {
        return Ok(None);
    };
    if context.state.is_final() {
        let mut visible = VisibleContext::of_ended(service, caller, vec![context]).await?;
        return Ok(visible.pop().map(|listed| (listed.record, None)));
    }
    match names::find(service, caller, &context.name, Usage::Read).await {
        // These errors would reveal its name.
        Err(Error::NotFound(_) | Error::NotTheOwner(_)) => Ok(None),
        found => Ok(Some(found?).filter(|(context, _)| context.id == *id)),
    }
}
