//! Keeps callers away from the contexts and jobs of other users, which get the 404 of a missing object.

use super::Caller;
use super::audit::Refusal;
use super::rules::{self, Owned};
use crate::api::operation::Operation;
use crate::api::reader::{record, records};
use crate::api::reply::Failure;
use crate::api::request::Asked;
use crate::api::{App, contexts, idempotency, jobs, reader};
use crate::auth::Permission;
use axum::http::Method;
use axum::response::Response;
use doyen_core::identity::ContextId;
use doyen_core::input::RequestKey;
use doyen_core::records::context::{ContextRecord, LifeRecord, NameRecord};
use doyen_core::records::transaction::Query;
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

const CACHED_MAX: usize = 4_096;
/// The names of contexts begin with a letter.
const NO_CONTEXT: &str = "~";

/// Owners by id. An owner never changes, so polling a job costs no further read of the store.
#[derive(Default)]
pub(super) struct OwnerCache(Mutex<BTreeMap<String, Arc<str>>>);

impl OwnerCache {
    fn get(&self, id: &str) -> Option<Arc<str>> {
        self.lock().get(id).cloned()
    }

    fn insert(&self, id: &str, owner: &str) -> Arc<str> {
        let (mut owners, owner) = (self.lock(), Arc::from(owner));
        if owners.len() >= CACHED_MAX {
            // Ids begin with their time, so this is the oldest.
            owners.pop_first();
        }
        owners.insert(id.to_owned(), Arc::clone(&owner));
        owner
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<String, Arc<str>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A stored name that a caller may use. A context's name can pass to another user at any time, so
/// whatever uses it later must keep to the context that was checked.
pub(crate) struct Named<'a> {
    name: Cow<'a, str>,
    /// The id and the owner of that context, unless the caller may use all.
    checked: Option<(ContextId, Arc<str>)>,
}

impl<'a> Named<'a> {
    fn unchecked(name: &'a str) -> Self {
        let (name, checked) = (name.into(), None);
        Self { name, checked }
    }

    pub(crate) fn name(&self) -> &str {
        &self.name
    }

    /// The only context that a submission or deletion may reach (rule C7).
    pub(crate) fn pin(&self) -> Option<ContextId> {
        self.checked.as_ref().map(|(id, _)| id.clone())
    }

    /// The last context of this name, unless that is another user's by now.
    pub(crate) async fn find(
        &self,
        app: &App,
    ) -> Result<Option<(ContextRecord, Option<LifeRecord>)>, Failure> {
        let owner = self.checked.as_ref().map(|(_, owner)| &**owner);
        let found = contexts::find(app, &self.name).await?;
        Ok(found.filter(|(context, _)| owner.is_none_or(|owner| context.user == owner)))
    }
}

/// The second segment of the path as the store knows it.
///
/// # Errors
/// It names a context or job that is missing or not the caller's. While the store is unavailable, a
/// read gets this caller's last response for `resource`.
pub(crate) async fn named_object<'a>(
    app: &App,
    operation: Operation,
    asked: &'a Asked,
    resource: &str,
) -> Result<Named<'a>, Failure> {
    match checked_name(app, operation, asked).await {
        Err(Failure::StoreAway(reason)) if asked.method == Method::GET => {
            let unavailable = || std::future::ready(Err(Failure::StoreAway(reason.clone())));
            Err(reader::answer(app, resource, unavailable).await.into())
        }
        checked => checked,
    }
}

async fn checked_name<'a>(
    app: &App,
    operation: Operation,
    asked: &'a Asked,
) -> Result<Named<'a>, Failure> {
    let name = asked.segments.get(1).map_or("", String::as_str);
    let writes = asked.method != Method::GET;
    match rules::owned(operation) {
        Some(Owned::Context) => Box::pin(context(app, &asked.caller, name, writes)).await,
        Some(Owned::Job) if !asked.caller.has(Permission::AllUsers) => {
            let owner = match app.services.access.job_owners.get(name) {
                Some(owner) => owner,
                None => Box::pin(job_owner(app, name, writes)).await?,
            };
            match asked.caller.may_access(&owner) {
                true => Ok(Named::unchecked(name)),
                false => Err(not_the_owner(jobs::no_such_job(name))),
            }
        }
        _ => Ok(Named::unchecked(name)),
    }
}

/// The stored name of the context in which a caller wants to run a job; empty if none is named.
///
/// A retry must find its job by its key, even if the context is gone or has passed to another user. It
/// then gets a name that no context has, in case the key is freed before the gateway reads it.
pub(crate) async fn context_of_job<'a>(
    app: &App,
    caller: &Caller,
    name: Option<&'a str>,
    key: Option<&RequestKey>,
) -> Result<Named<'a>, Failure> {
    let Some(name) = name else {
        return Ok(Named::unchecked(""));
    };
    let found = context(app, caller, name, true).await.map(Some);
    let found = idempotency::unless_known(app, key, found).await?;
    Ok(found.unwrap_or_else(|| Named::unchecked(NO_CONTEXT)))
}

async fn job_owner(app: &App, id: &str, writes: bool) -> Result<Arc<str>, Failure> {
    let job = app
        .patiently(patience(app, writes), || jobs::find(app, id))
        .await?;
    let job = job.ok_or_else(|| jobs::no_such_job(id))?;
    Ok(app.services.access.job_owners.insert(id, &job.user))
}

/// With proxy users, the caller's own namespace comes first. The stored name works too, because
/// the reports of jobs show it.
async fn context<'a>(
    app: &App,
    caller: &Caller,
    name: &'a str,
    writes: bool,
) -> Result<Named<'a>, Failure> {
    if caller.has(Permission::AllUsers) && !caller.is_proxied {
        return Ok(Named::unchecked(name));
    }
    let respelled = app.patiently(patience(app, writes), || {
        live_in_any_case(app, caller, name)
    });
    let own = caller.context_prefix().map(|prefix| prefix + name);
    let prefixed = [respelled.await?, own, caller.typed_stored_name(name)];
    let mut is_foreign = false;
    for stored in prefixed
        .into_iter()
        .flatten()
        .map(Cow::Owned)
        .chain([Cow::Borrowed(name)])
    {
        let owner = || context_owner(app, &stored, writes);
        let Some((id, owner)) = app.patiently(patience(app, writes), owner).await? else {
            continue;
        };
        if caller.visible_name(&stored, &owner).is_some() {
            let (name, checked) = (stored, Some((id, owner)));
            return Ok(Named { name, checked });
        }
        is_foreign = true;
    }
    let missing = match writes {
        true => contexts::context_not_found(name),
        false => contexts::unknown(name),
    };
    Err(if is_foreign {
        not_the_owner(missing)
    } else {
        missing.into()
    })
}

/// The stored name for a context that a caller wants to create: that of their live context of this
/// name, if they have one, so that it is refused as existing.
pub(crate) async fn name_to_create(
    app: &App,
    caller: &Caller,
    name: &str,
) -> Result<String, Failure> {
    let live = app.patiently(patience(app, true), || live_in_any_case(app, caller, name));
    Ok(live.await?.unwrap_or_else(|| caller.stored_name(name)))
}

/// The stored name of the caller's live context, for a caller whose name has several spellings.
/// Release 0.2 allowed one for each spelling; the one that was typed comes first.
async fn live_in_any_case(
    app: &App,
    caller: &Caller,
    name: &str,
) -> Result<Option<String>, Failure> {
    if !caller.has_several_prefixes() {
        return Ok(None);
    }
    let typed = caller
        .typed_stored_name(name)
        .unwrap_or_else(|| caller.stored_name(name));
    let contexts = live_contexts(app).await?.into_iter();
    let own = contexts
        .filter(|context| caller.is(&context.user) && caller.own_name(&context.name) == Some(name));
    Ok(own
        .map(|context| context.name)
        .min_by_key(|stored| *stored != typed))
}

/// The contexts of all users that have not ended.
pub(crate) async fn live_contexts(app: &App) -> Result<Vec<ContextRecord>, Failure> {
    let folder = app.layout()?.contexts();
    let snapshot = app
        .read(Query::default().with_folder(folder.clone()))
        .await?;
    let mut contexts: Vec<ContextRecord> = records(&snapshot, &folder, "a context");
    contexts.retain(|context| !context.state.is_final());
    Ok(contexts)
}

/// A write needs a live context: the name of one that has ended is free for any user.
async fn context_owner(
    app: &App,
    name: &str,
    writes: bool,
) -> Result<Option<(ContextId, Arc<str>)>, Failure> {
    let layout = app.layout()?;
    let mut keys = vec![layout.context_name(name)];
    keys.extend((!writes).then(|| layout.last_context(name)));
    let names = app.read(Query::keys(keys.clone())).await?;
    let mut found = keys
        .iter()
        .filter_map(|key| record::<NameRecord>(&names, key, "a context's name"));
    let Some(id): Option<ContextId> = found.next().map(|name| name.value.context) else {
        return Ok(None);
    };
    let cache = &app.services.access.context_owners;
    if let Some(owner) = cache.get(id.as_str()) {
        return Ok(Some((id, owner)));
    }
    let keys = [layout.context(&id), layout.ended(&id)];
    let records = app.read(Query::keys(keys.clone())).await?;
    let mut found = keys
        .iter()
        .filter_map(|key| record::<ContextRecord>(&records, key, "a context"));
    let owner = found
        .next()
        .map(|one| cache.insert(id.as_str(), &one.value.user));
    Ok(owner.map(|owner| (id, owner)))
}

/// How long the check waits for a store that is unavailable: as long as the request itself would.
fn patience(app: &App, writes: bool) -> std::time::Duration {
    match writes {
        true => app.settings.gateway_hold,
        false => app.settings.read_deadline,
    }
}

fn not_the_owner(response: Response) -> Failure {
    Refusal::mark(response, "the object belongs to another user").into()
}
