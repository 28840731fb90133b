//! From the name that a caller gives to the stored one. Another user's context is not found,
//! unless it is shared with the caller.

use super::history::describe_end;
use crate::auth::Permission;
use crate::auth::caller::Caller;
use crate::service::grants::{self, Kind};
use crate::service::{Error, Service, idempotency};
use crate::storage::records::record;
use crate::support::lock::lock;
use crate::support::time::instant;
use doyen_core::identity::ContextId;
use doyen_core::input::RequestKey;
use doyen_core::records::context::{ContextRecord, LifeRecord, NameRecord};
use doyen_core::records::grants::Right;
use doyen_core::records::spare::is_slot_name;
use doyen_core::store::transaction::Query;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

const CACHED_MAX: usize = 4_096;
/// The names of contexts begin with a letter.
pub(in crate::service) const NO_CONTEXT: &str = "~";

/// The owners of contexts by id. An owner never changes, once a spare has got one.
#[derive(Default)]
pub(crate) struct OwnerCache(Mutex<BTreeMap<ContextId, Arc<str>>>);

impl OwnerCache {
    fn insert(&self, id: &ContextId, owner: &str) -> Arc<str> {
        let (mut owners, owner) = (lock(&self.0), Arc::from(owner));
        if owners.len() >= CACHED_MAX {
            // Ids begin with their time, so this is the oldest.
            owners.pop_first();
        }
        owners.insert(id.clone(), Arc::clone(&owner));
        owner
    }
}

/// What a caller wants of a context.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Usage {
    Read,
    /// It needs a live context: the name of one that has ended is free for any user.
    Write,
    /// The same, and only for its owner.
    Stop,
}

impl Usage {
    /// Both messages are spark-jobserver's.
    pub(crate) fn not_found(self, name: &str) -> Error {
        Error::NotFound(match self {
            Self::Read => format!("can't find context with name {name}"),
            Self::Write | Self::Stop => format!("context {name} not found"),
        })
    }

    const fn needs(self) -> Right {
        match self {
            Self::Read => Right::See,
            Self::Write => Right::Use,
            Self::Stop => Right::Own,
        }
    }

    /// How long the check waits for a store that is unavailable: as long as the request would.
    const fn patience(self, service: &Service) -> Duration {
        match self {
            Self::Read => service.settings.read_deadline,
            Self::Write | Self::Stop => service.settings.gateway_hold,
        }
    }
}

/// A stored name that a caller may use. A context's name can pass to another user at any time, so
/// whatever uses it later must keep to the context that was checked.
pub(crate) struct Named {
    pub(crate) name: String,
    /// The id and the owner of that context, unless the caller may use all.
    checked: Option<(ContextId, Arc<str>)>,
    /// The caller relies on a grant, which holds for no other context of that owner.
    is_granted: bool,
}

impl Named {
    fn unchecked(name: &str) -> Self {
        Self {
            name: name.into(),
            checked: None,
            is_granted: false,
        }
    }

    /// The only context that a submission or deletion may reach (rule C7).
    pub(crate) fn pin(&self) -> Option<ContextId> {
        self.checked.as_ref().map(|(id, _)| id.clone())
    }
}

/// The caller's last context of this name, with the status of its driver.
pub(crate) async fn find(
    service: &Service,
    caller: &Caller,
    name: &str,
    usage: Usage,
) -> Result<(ContextRecord, Option<LifeRecord>), Error> {
    let named = resolve(service, caller, name, usage).await?;
    let owner = named.checked.as_ref().map(|(_, owner)| &**owner);
    let found = super::find(service, &named.name).await?;
    let found = found.filter(|(context, _)| owner.is_none_or(|owner| context.user == owner));
    let granted = named.pin().filter(|_| named.is_granted);
    let found = found.filter(|(context, _)| granted.is_none_or(|id| context.id == id));
    found.ok_or_else(|| Usage::Read.not_found(&named.name))
}

/// The same for a context that has not ended.
pub(crate) async fn find_live(
    service: &Service,
    caller: &Caller,
    name: &str,
) -> Result<(ContextRecord, Option<LifeRecord>), Error> {
    let error = match find(service, caller, name, Usage::Write).await {
        Ok(found) if !found.0.state.is_final() => return Ok(found),
        Ok(_) => Usage::Write.not_found(name),
        Err(error) => error,
    };
    Err(explain_missing(service, caller, name, error).await)
}

/// The context in which a caller wants to run a job.
///
/// A retry must find its job by its key, even if the context is gone or has passed to another user. It
/// then gets a name that no context has, in case the key is freed before the gateway reads it.
pub(crate) async fn of_job(
    service: &Service,
    caller: &Caller,
    name: &str,
    key: Option<&RequestKey>,
) -> Result<Named, Error> {
    let found = resolve(service, caller, name, Usage::Write).await.map(Some);
    match idempotency::unless_known(service, key, found).await {
        Ok(found) => Ok(found.unwrap_or_else(|| Named::unchecked(NO_CONTEXT))),
        Err(error) => Err(explain_missing(service, caller, name, error).await),
    }
}

/// Adds to "context NAME not found" why the last context of that name ended, if the caller may see
/// that context. Other errors stay as they are.
pub(crate) async fn explain_missing(
    service: &Service,
    caller: &Caller,
    name: &str,
    error: Error,
) -> Error {
    let is_about_context = |text: &str| {
        let names = [name.to_owned(), caller.stored_name(name)];
        names
            .iter()
            .any(|name| text == Usage::Write.not_found(name).to_string())
    };
    let text = match error {
        Error::NotFound(text) if is_about_context(&text) => text,
        other => return other,
    };
    let last = match caller.has(Permission::ContextsRead) {
        true => find(service, caller, name, Usage::Read).await.ok(),
        false => None,
    };
    let end = last.and_then(|(last, _)| Some((instant(last.ended?), describe_end(&last)?)));
    Error::NotFound(match end {
        Some((at, cause)) => format!("{text}: it ended at {at}. {cause}"),
        None => text,
    })
}

/// With proxy users, the caller's own namespace comes first. The stored name works too, because
/// the reports of jobs show it.
pub(super) async fn resolve(
    service: &Service,
    caller: &Caller,
    name: &str,
    usage: Usage,
) -> Result<Named, Error> {
    if is_slot_name(name) {
        return Err(usage.not_found(name));
    }
    if caller.has(Permission::AllUsers) && !caller.is_proxied {
        return Ok(Named::unchecked(name));
    }
    let patience = usage.patience(service);
    let respelled = service.patiently(patience, || live_in_any_case(service, caller, name));
    let own = caller.context_prefix().map(|prefix| prefix + name);
    let prefixed = [respelled.await?, own, caller.typed_stored_name(name)];
    let mut missing = usage.not_found(name);
    for name in prefixed.into_iter().flatten().chain([name.to_owned()]) {
        let found = service.patiently(patience, || owner_of(service, &name, usage));
        let Some((id, owner)) = found.await? else {
            continue;
        };
        let is_granted = caller.visible_name(&name, &owner).is_none();
        let granted = || grants::right_in(service, caller, &id);
        let right = match is_granted {
            true => service.patiently(patience, granted).await?,
            false => caller.right_to(&owner),
        };
        match right {
            Some(right) if right >= usage.needs() => {
                let checked = Some((id, owner));
                return Ok(Named {
                    name,
                    checked,
                    is_granted,
                });
            }
            Some(_) => return Err(Kind::Context.refusal(&name, &owner, usage.needs())),
            None => missing = missing.of_other_user(),
        }
    }
    Err(missing)
}

/// The stored name for a context that a caller wants to create: that of their live context of this
/// name, if they have one, so that it is refused as existing.
pub(super) async fn to_create(
    service: &Service,
    caller: &Caller,
    name: &str,
) -> Result<String, Error> {
    let live = service.patiently(Usage::Write.patience(service), || {
        live_in_any_case(service, caller, name)
    });
    Ok(live.await?.unwrap_or_else(|| caller.stored_name(name)))
}

/// The stored name of the caller's live context, for a caller whose name has several spellings.
/// Release 0.2 allowed one for each spelling; the one that was typed comes first.
async fn live_in_any_case(
    service: &Service,
    caller: &Caller,
    name: &str,
) -> Result<Option<String>, Error> {
    if !caller.has_several_prefixes() {
        return Ok(None);
    }
    let typed = caller
        .typed_stored_name(name)
        .unwrap_or_else(|| caller.stored_name(name));
    let contexts = super::all_live(service).await?.into_iter();
    let own = contexts
        .filter(|context| caller.is(&context.user) && caller.own_name(&context.name) == Some(name));
    Ok(own
        .map(|context| context.name)
        .min_by_key(|stored| *stored != typed))
}

async fn owner_of(
    service: &Service,
    name: &str,
    usage: Usage,
) -> Result<Option<(ContextId, Arc<str>)>, Error> {
    let layout = service.layout()?;
    let mut keys = vec![layout.context_name(name)];
    keys.extend((usage == Usage::Read).then(|| layout.last_context(name)));
    let names = service.read(Query::keys(keys.clone())).await?;
    let mut found = keys
        .iter()
        .filter_map(|key| record::<NameRecord>(&names, key, "a context's name"));
    let Some(id): Option<ContextId> = found.next().map(|name| name.value.context) else {
        return Ok(None);
    };
    let cache = &service.context_owners;
    if let Some(owner) = lock(&cache.0).get(&id).cloned() {
        return Ok(Some((id, owner)));
    }
    let keys = [layout.context(&id), layout.ended(&id)];
    let records = service.read(Query::keys(keys.clone())).await?;
    let mut found = keys
        .iter()
        .filter_map(|key| record::<ContextRecord>(&records, key, "a context"));
    let owner = found
        .next()
        .filter(|context| !context.value.is_spare())
        .map(|context| cache.insert(&id, &context.value.user));
    Ok(owner.map(|owner| (id, owner)))
}
