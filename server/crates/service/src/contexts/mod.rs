//! Contexts: list, get, create and stop.

pub mod config;
pub(super) mod configured;
pub mod ended;
pub mod history;
pub(super) mod lookup;
pub(super) mod names;
pub mod objects;
pub mod personal;
pub(super) mod pool_failures;
pub mod progress;
pub mod reset;
pub mod settings;
pub mod silence;
pub mod spares;
pub(super) mod warehouses;
pub(crate) mod warm_ups;

pub(super) use names::OwnerCache;
pub use names::explain_missing;

use super::grants::SharedContexts;
use super::limits::deadline;
use super::owners::Owners;
use super::{Error, GatewayRequest, NAME_BYTES_MAX, Service, idempotency, quotas};
use crate::reads::first_record;
use doyen_auth::Permission;
use doyen_auth::caller::Caller;
use doyen_core::identity::{CallId, ContextId};
use doyen_core::input::{NewCall, RequestKey};
use doyen_core::output::Answer;
use doyen_core::records::call::{CallOperation, CallOutcome, DeletionMode};
use doyen_core::records::context::{
    ContextRecord, ContextState, DriverPhase, LifeRecord, NameRecord,
};
use doyen_core::records::grants::Grantee;
use doyen_core::store::transaction::Query;
use doyen_core::time::Stamp;
use doyen_stores::records::record;
use names::Usage;
use settings::Layer;
use std::time::Duration;

/// A context that the caller may see, under the name that the caller uses.
pub struct VisibleContext {
    pub name: String,
    pub record: ContextRecord,
    pub owner: Grantee,
}

impl VisibleContext {
    /// Those of a few ended contexts that the caller may see. Grants have ended with them.
    async fn of_ended(
        service: &Service,
        caller: &Caller,
        records: Vec<ContextRecord>,
    ) -> Result<Vec<Self>, Error> {
        let ids: Vec<_> = records.iter().map(|record| record.id.clone()).collect();
        let owners = Owners::read(service, &ids).await?;
        let listed = |record: ContextRecord| {
            let owner = owners.of(&record);
            let name = caller
                .visible_name(&record.name, &record.user, &owner)?
                .to_owned();
            (!record.is_spare()).then_some(Self {
                name,
                record,
                owner,
            })
        };
        Ok(records.into_iter().filter_map(listed).collect())
    }
}

/// A context, with what its driver has reported.
pub struct Context {
    pub record: ContextRecord,
    pub owner: Grantee,
    /// Only while it has not ended.
    pub application_id: Option<String>,
    /// Spark's web UI.
    pub url: Option<String>,
    /// What its start waits for.
    pub waiting_for: Option<String>,
    /// The last heartbeat of its driver, if that is silent.
    pub silent_since: Option<Stamp>,
}

/// The result of a request to stop a context.
pub enum StopOutcome {
    Done,
    InProgress,
}

/// The contexts that the caller may see and that have not ended, newest first.
pub async fn list(service: &Service, caller: &Caller) -> Result<Vec<VisibleContext>, Error> {
    caller.require(Permission::ContextsRead)?;
    visible(service, caller).await
}

/// The same without the permission. A context of another user has its stored name.
pub(super) async fn visible(
    service: &Service,
    caller: &Caller,
) -> Result<Vec<VisibleContext>, Error> {
    let (mut all, shared) = tokio::try_join!(
        all_live(service),
        SharedContexts::with_owners(service, caller)
    )?;
    all.sort_by(|a, b| (b.started, &b.id).cmp(&(a.started, &a.id)));
    let listed = |record: ContextRecord| {
        let name = visible_name(&record, caller, &shared)?.to_owned();
        let owner = shared.owners.of(&record);
        Some(VisibleContext {
            name,
            record,
            owner,
        })
    };
    Ok(all.into_iter().filter_map(listed).collect())
}

/// The name under which the caller sees a context, if they may.
pub(super) fn visible_name<'a>(
    record: &'a ContextRecord,
    caller: &Caller,
    shared: &SharedContexts,
) -> Option<&'a str> {
    let granted = shared.contains(&record.id).then_some(record.name.as_str());
    let owner = shared.owners.of(record);
    caller
        .visible_name(&record.name, &record.user, &owner)
        .or(granted)
}

/// The contexts of all users that have not ended.
pub(super) async fn all_live(service: &Service) -> Result<Vec<ContextRecord>, Error> {
    let (mut contexts, _) = service.read_contexts().await?;
    contexts.retain(|context| !context.state.is_final() && !context.is_spare());
    Ok(contexts)
}

/// The context that was started last under this name, or that has this id, in whatever state.
pub async fn get(service: &Service, caller: &Caller, name: &str) -> Result<Context, Error> {
    caller.require(Permission::ContextsRead)?;
    describe(service, lookup::by_name_or_id(service, caller, name).await?).await
}

/// The same, but if another user has taken the name, the caller's last context that had it.
pub async fn last_visible(
    service: &Service,
    caller: &Caller,
    name: &str,
) -> Result<Context, Error> {
    caller.require(Permission::ContextsRead)?;
    describe(service, lookup::last_visible(service, caller, name).await?).await
}

async fn describe(
    service: &Service,
    (record, status): lookup::ContextWithStatus,
) -> Result<Context, Error> {
    let waiting_for = progress::waiting_for(service, &record, status.as_ref()).await;
    // During a restart the status may still be that of the previous driver.
    let status = status.filter(|_| record.state != ContextState::Restarting);
    let (reported_id, reported_url) = match status.map(|status| status.phase) {
        Some(DriverPhase::Ready {
            application_id,
            url,
        }) => (application_id, url),
        _ => (None, None),
    };
    let application_id = record.application_id.clone().or(reported_id);
    let application_id = application_id.filter(|_| !record.state.is_final());
    let url = record.url.clone().or(reported_url);
    let (owners, silences) = tokio::try_join!(
        Owners::read(service, std::slice::from_ref(&record.id)),
        silence::read(service)
    )?;
    Ok(Context {
        silent_since: silences.since(&record),
        owner: owners.of(&record),
        url: url.filter(|_| application_id.is_some()),
        application_id,
        waiting_for,
        record,
    })
}

/// The live context of this stored name, or else the last one, with the status of its driver.
async fn find(
    service: &Service,
    name: &str,
) -> Result<Option<(ContextRecord, Option<LifeRecord>)>, Error> {
    let layout = service.layout()?;
    let live = layout.context_name(name);
    let last = layout.last_context(name);
    let names = service
        .read(Query::keys([live.clone(), last.clone()]))
        .await?;
    let what = "a context's name";
    let live = first_record::<NameRecord>(&names, &[live], what)?;
    // A damaged record of the past must not hide a live context.
    let last = match live {
        Some(_) => record::<NameRecord>(&names, &last, what),
        None => first_record::<NameRecord>(&names, &[last], what)?,
    };
    let ids: Vec<ContextId> = [live, last]
        .into_iter()
        .flatten()
        .map(|name| name.value.context)
        .collect();
    // A context may have ended between the two reads: it is asked for in both places.
    let keys = ids
        .iter()
        .flat_map(|id| [layout.context(id), layout.ended(id), layout.life(id)]);
    if ids.is_empty() {
        return Ok(None);
    }
    let snapshot = service.read(Query::keys(keys)).await?;
    for id in &ids {
        let places = [layout.ended(id), layout.context(id)];
        if let Some(context) = first_record::<ContextRecord>(&snapshot, &places, "a context")? {
            let status = record::<LifeRecord>(&snapshot, &layout.life(id), "a driver's status");
            return Ok(Some((context.value, status.map(|status| status.value))));
        }
    }
    Ok(None)
}

/// The stored name for a new context. An API may call this before it reads the settings.
pub async fn check_name(service: &Service, caller: &Caller, name: &str) -> Result<NewName, Error> {
    caller.require(Permission::ContextsStart)?;
    if !name.starts_with(char::is_alphabetic) {
        return Err(Error::Invalid(
            "context name must start with letters".to_owned(),
        ));
    }
    personal::check_unreserved(service, caller, name)?;
    let name = names::to_create(service, caller, name).await?;
    if name.len() > NAME_BYTES_MAX {
        let length = name.len();
        let text = format!("context name of {length} bytes is too long: at most {NAME_BYTES_MAX}");
        return Err(Error::Invalid(text));
    }
    configured::check_unreserved(service, caller, &name)?;
    Ok(NewName(name))
}

/// A name that has passed [`check_name`].
pub struct NewName(String);

/// Creates a context and waits until it runs. Returns the warnings about its settings.
pub async fn create(
    service: &Service,
    caller: &Caller,
    name: NewName,
    settings: Layer,
    key: Option<RequestKey>,
) -> Result<Vec<String>, Error> {
    let created = create_unless_taken(service, caller, &name, settings, key).await?;
    created.ok_or_else(|| failure(service, &name.0, Answer::Call(CallOutcome::ContextExists)))
}

/// `None` if a context has that name.
async fn create_unless_taken(
    service: &Service,
    caller: &Caller,
    NewName(name): &NewName,
    settings: Layer,
    key: Option<RequestKey>,
) -> Result<Option<Vec<String>>, Error> {
    caller.require(Permission::ContextsStart)?;
    let settings = settings::resolve(service, settings.for_caller(caller)).await;
    let settings = idempotency::unless_known(service, key.as_ref(), settings).await?;
    idempotency::unless_known(service, key.as_ref(), service.check_space()).await?;
    let has_pools = !service.extras.spares.pools.get().is_empty();
    let call = creation(service, caller.owner(), name, settings.text, key);
    let repeatable = call.key.is_some().then(|| call.id.clone());
    let account = quotas::account(service, caller).await?;
    let answer = service
        .gateway
        .send(GatewayRequest::CreateContext { call, account });
    let answer = progress::unless_compiling(service, repeatable.as_ref(), answer).await?;
    if let Answer::CallInProgress { context } = &answer
        && let Some(in_progress) = progress::describe(service, context).await
    {
        return Err(in_progress);
    }
    match answer {
        Answer::Call(CallOutcome::ContextCreated { context: id }) => {
            let mut warnings = settings.warnings;
            if has_pools && let Ok(Some((context, _))) = find(service, name).await {
                warnings.extend(settings::fit::cold_start(&context).filter(|_| context.id == id));
            }
            warnings.extend(config::table_warnings(service, &id).await);
            Ok(Some(warnings))
        }
        Answer::Call(CallOutcome::ContextExists) => Ok(None),
        other => Err(failure(service, name, other)),
    }
}

fn creation(
    service: &Service,
    user: &str,
    name: &str,
    settings: String,
    key: Option<RequestKey>,
) -> NewCall {
    NewCall {
        id: CallId::new(uuid::Uuid::now_v7().to_string()),
        user: user.to_owned(),
        route: String::from("POST /contexts"),
        key,
        operation: CallOperation::CreateContext {
            name: name.to_owned(),
            settings,
            adhoc: false,
        },
        wait: within_request(service, service.settings.context_creation_timeout),
    }
}

/// Stops a context and its jobs.
pub async fn stop(
    service: &Service,
    caller: &Caller,
    name: &str,
    how: DeletionMode,
) -> Result<StopOutcome, Error> {
    caller.require(Permission::ContextsDelete)?;
    let named = names::resolve(service, caller, name, Usage::Stop).await?;
    let call = deletion(service, caller.owner(), &named.name, how);
    let answer = service.gateway.send(GatewayRequest::DeleteContext {
        call,
        pin: named.pin(),
    });
    match service.unless_full(answer).await {
        Answer::Call(CallOutcome::ContextStopped { .. }) => Ok(StopOutcome::Done),
        Answer::Call(CallOutcome::StopInProgress { .. }) | Answer::CallInProgress { .. } => {
            Ok(StopOutcome::InProgress)
        }
        other => Err(failure(service, &named.name, other)),
    }
}

pub(crate) fn deletion(service: &Service, user: &str, name: &str, how: DeletionMode) -> NewCall {
    let id = CallId::new(uuid::Uuid::now_v7().to_string());
    let wait = within_request(service, service.settings.context_deletion_timeout);
    NewCall::delete_context(id, user, name, how, wait)
}

/// Shortens a wait by the time that its request has waited for a seat, so that the error can still
/// name the context. Core would take zero for its default.
fn within_request(service: &Service, wait: Duration) -> Duration {
    let timeout = service.settings.request_timeout * 39 / 40;
    match deadline::left_of(timeout) {
        left if left < timeout => wait.min(left).max(Duration::from_millis(1)),
        _ => wait,
    }
}

/// The error for an answer that any context operation may get.
pub(super) fn failure(service: &Service, name: &str, answer: Answer) -> Error {
    match answer {
        Answer::Call(CallOutcome::ContextFailed { error, .. }) => Error::ContextFailed(error),
        Answer::Call(CallOutcome::ContextExists) => {
            Error::Invalid(format!("context {name} exists"))
        }
        Answer::Call(CallOutcome::ContextNotFound) | Answer::ContextNotFound => {
            Usage::Write.not_found(name)
        }
        Answer::Call(CallOutcome::Expired) => {
            Error::unavailable("no singleton holder decided the request in time; try again")
        }
        Answer::CallInProgress { context } => Error::InProgress(format!(
            "in progress: context {name} ({context}); ask GET /contexts/<name>"
        )),
        other => service.undecided(other),
    }
}
