//! From the name that a caller gives to the stored one. Another user's context is not found,
//! unless it is shared with the caller.

use super::history::describe_end;
use crate::grants::Kind;
use crate::reads::first_record;
use crate::{Error, Name, Service, idempotency};
use doyen_auth::Permission;
use doyen_auth::caller::Caller;
use doyen_core::identity::ContextId;
use doyen_core::input::RequestKey;
use doyen_core::records::context::{ContextRecord, ContextState, LifeRecord, NameRecord};
use doyen_core::records::grants::{ContextGrants, Grants, Right};
use doyen_core::records::spare::is_slot_name;
use doyen_core::store::transaction::Query;
use doyen_stores::records::record;
use doyen_support::lock::lock;
use doyen_support::time::instant;
use hashlink::LruCache;
use std::sync::{Arc, Mutex};
use std::time::Duration;

const CACHED_MAX: usize = 4_096;
/// The names of contexts begin with a letter.
pub(crate) const NO_CONTEXT: &str = "~";

/// By name, the id and the creator of the context that last had it. A creator never changes, once a
/// spare has got one. With the id at hand, a name and its context's grants take one read.
pub(crate) struct OwnerCache(Mutex<LruCache<String, (ContextId, Arc<str>)>>);

impl Default for OwnerCache {
    fn default() -> Self {
        Self(Mutex::new(LruCache::new(CACHED_MAX)))
    }
}

impl OwnerCache {
    fn insert(&self, name: &str, id: &ContextId, creator: &str) -> Arc<str> {
        let creator = Arc::from(creator);
        lock(&self.0).insert(name.to_owned(), (id.clone(), Arc::clone(&creator)));
        creator
    }
}

/// Who may do what with the context of a name.
struct Access {
    id: ContextId,
    creator: Arc<str>,
    grants: Grants,
    is_live: bool,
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
        let message = match self {
            Self::Read => format!("can't find context with name {name}"),
            Self::Write | Self::Stop => format!("context {name} not found"),
        };
        Error::unknown_context(name, message)
    }

    const fn needs(self) -> Right {
        match self {
            Self::Read => Right::See,
            Self::Write => Right::Use,
            Self::Stop => Right::Own,
        }
    }

    /// How long the check waits for a store that is unavailable: as long as the request would.
    const fn store_timeout(self, service: &Service) -> Duration {
        match self {
            Self::Read => service.settings.read_deadline,
            Self::Write | Self::Stop => service.settings.operation_timeout,
        }
    }
}

/// A stored name that a caller may use. A context's name can pass to another user at any time, so
/// whatever uses it later must keep to the context that was checked.
pub(crate) struct CheckedName {
    pub(crate) name: String,
    /// The id and the creator of that context, unless the caller may use all.
    checked: Option<(ContextId, Arc<str>)>,
    /// The caller relies on a grant or a transfer, which holds for no other context of that creator.
    is_granted: bool,
}

impl CheckedName {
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
) -> Result<CheckedName, Error> {
    let found = resolve(service, caller, name, Usage::Write).await.map(Some);
    match idempotency::unless_known(service, key, found).await {
        Ok(found) => Ok(found.unwrap_or_else(|| CheckedName::unchecked(NO_CONTEXT))),
        Err(error) => Err(explain_missing(service, caller, name, error).await),
    }
}

/// Adds to "context NAME not found" that the last context of that name still starts, or why it
/// ended, if the caller may see that context. Other errors stay as they are.
pub async fn explain_missing(
    service: &Service,
    caller: &Caller,
    name: &str,
    error: Error,
) -> Error {
    let names = [name.to_owned(), caller.stored_name(name)].map(|name| Some(Name::Context(name)));
    let mut missing = match error {
        Error::NotFound(missing) if names.contains(&missing.name) => missing,
        other => return other,
    };
    let last = match caller.has(Permission::ContextsRead) {
        true => find(service, caller, name, Usage::Read).await.ok(),
        false => None,
    };
    if matches!(&last, Some((last, _)) if last.state == ContextState::Started) {
        missing.message.push_str(": it is still starting");
    }
    let end = last.and_then(|(last, _)| Some((instant(last.ended?), describe_end(&last)?)));
    missing
        .message
        .extend(end.map(|(at, cause)| format!(": it ended at {at}. {cause}")));
    Error::NotFound(missing)
}

/// With proxy users, the caller's own namespace comes first. The stored name works too, because
/// the reports of jobs show it.
pub(super) async fn resolve(
    service: &Service,
    caller: &Caller,
    name: &str,
    usage: Usage,
) -> Result<CheckedName, Error> {
    if is_slot_name(name) {
        return Err(usage.not_found(name));
    }
    if caller.has(Permission::AllUsers) && !caller.is_proxied {
        return Ok(CheckedName::unchecked(name));
    }
    let store_timeout = usage.store_timeout(service);
    let respelled = service.patiently(store_timeout, || live_in_any_case(service, caller, name));
    let own = caller.context_prefix().map(|prefix| prefix + name);
    let prefixed = [respelled.await?, own, caller.typed_stored_name(name)];
    let mut missing = usage.not_found(name);
    for name in prefixed.into_iter().flatten().chain([name.to_owned()]) {
        let found = service.patiently(store_timeout, || access_to(service, &name, usage));
        let Some(access) = found.await? else {
            continue;
        };
        let owner = access.grants.owner(&access.creator);
        let own = caller
            .visible_name(&name, &access.creator, &owner)
            .and(caller.right_to(&owner));
        let has_grants = access.is_live && access.grants != Grants::default();
        let granted = has_grants.then(|| access.grants.right_of(&access.creator, caller));
        let is_granted = own.is_none() || access.grants.new_owner().is_some();
        match own.or(granted.flatten()) {
            Some(right) if right >= usage.needs() => {
                let checked = Some((access.id, access.creator));
                return Ok(CheckedName {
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
    let live = service.patiently(Usage::Write.store_timeout(service), || {
        live_in_any_case(service, caller, name)
    });
    Ok(live.await?.unwrap_or_else(|| caller.stored_name(name)))
}

/// The stored name of the caller's live context, for a caller whose name has several spellings.
/// Release 0.2 allowed one for each spelling; the one that was typed comes first, then today's.
async fn live_in_any_case(
    service: &Service,
    caller: &Caller,
    name: &str,
) -> Result<Option<String>, Error> {
    if !caller.has_several_prefixes() {
        return Ok(None);
    }
    let is_own =
        |user: &str, stored: &str| caller.is(user) && caller.own_name(stored) == Some(name);
    for stored in caller
        .typed_stored_name(name)
        .into_iter()
        .chain([caller.stored_name(name)])
    {
        let access = access_to(service, &stored, Usage::Write).await?;
        if access.is_some_and(|access| is_own(&access.creator, &stored)) {
            return Ok(Some(stored));
        }
    }
    let mut contexts = super::all_live(service).await?.into_iter();
    let own = contexts.find(|context| is_own(&context.user, &context.name));
    Ok(own.map(|context| context.name))
}

async fn access_to(service: &Service, name: &str, usage: Usage) -> Result<Option<Access>, Error> {
    let layout = service.layout()?;
    let cache = &service.context_owners;
    let cached = lock(&cache.0).get(name).cloned();
    let live = layout.context_name(name);
    let mut keys = vec![live.clone()];
    keys.extend((usage == Usage::Read).then(|| layout.last_context(name)));
    let cached_grants = cached.iter().map(|(id, _)| layout.context_grants(id));
    let query = Query::keys(keys.iter().cloned().chain(cached_grants));
    let mut snapshot = service.read(query).await?;
    let is_live = snapshot.records.contains_key(&live);
    let named = first_record::<NameRecord>(&snapshot, &keys, "a context's name")?;
    let Some(id) = named.map(|name| name.value.context) else {
        return Ok(None);
    };
    let grants = layout.context_grants(&id);
    let creator = if let Some((_, creator)) = cached.filter(|(cached, _)| *cached == id) {
        creator
    } else {
        let keys = [layout.context(&id), layout.ended(&id)];
        let query = Query::keys(keys.iter().cloned().chain([grants.clone()]));
        snapshot = service.read(query).await?;
        let context = first_record::<ContextRecord>(&snapshot, &keys, "a context")?;
        match context.filter(|context| !context.value.is_spare()) {
            Some(context) => cache.insert(name, &id, &context.value.user),
            None => return Ok(None),
        }
    };
    let shared = record::<ContextGrants>(&snapshot, &grants, "a context's grants");
    Ok(Some(Access {
        id,
        creator,
        grants: shared.map(|shared| shared.value.grants).unwrap_or_default(),
        is_live,
    }))
}
