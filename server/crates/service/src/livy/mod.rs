//! Livy's numbered objects: what batches and sessions share. Core decides about them
//! ([`doyen_core::jobs::livy`]).
//!
//! The functions of this file check the owner. The permission depends on the kind of object, so
//! their callers check that.

pub mod batches;
pub mod launch;
mod local_files;
pub mod log;
pub mod names;
pub mod objects;
mod reconciler;
mod session_context;
pub mod sessions;
pub mod statements;
mod stored_code;

pub(super) use reconciler::start;

use super::catalog::transaction_id;
use super::limits::{deadline, hang_up};
use super::turns::Turns;
use super::{Error, IN_PROGRESS_RETRY, NAME_BYTES_MAX, Service, quotas};
use crate::reads::first_record;
use doyen_auth::caller::Caller;
use doyen_config::features::livy::RETENTION;
use doyen_core::identity::ContextId;
use doyen_core::jobs::livy::{
    Action, NewObject, Operation, OperationError, Policy, Report, State, Writer,
};
use doyen_core::records::grants::{ContextGrants, Right};
use doyen_core::records::livy::{Kind, NumberRecord, ObjectId, ObjectRecord, Outcome};
use doyen_core::store::transaction::Query;
use doyen_stores::binaries::copying::Copying;
use doyen_support::lock::lock;
use doyen_support::retry::RetryPolicy;
use std::collections::BTreeMap;
use std::future::ready;
use std::sync::{Arc, Mutex, Once};
use std::time::{Duration, Instant};

const RETRY_PAUSE: Duration = Duration::from_millis(100);
/// Records that a server remembers, so that a poll is one read.
const KNOWN_MAX: usize = 256;
/// The maximum number of objects of one page of a list.
const PAGE_MAX: usize = 1_000;

/// What a server keeps for Livy's API.
pub(crate) struct LivyState {
    known: Mutex<BTreeMap<ObjectId, ObjectRecord>>,
    turns: Turns<ContendedRecord>,
    reconciler: Once,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum ContendedRecord {
    Counter(Kind),
    Object(ObjectId),
}

impl Default for LivyState {
    fn default() -> Self {
        Self {
            known: Mutex::default(),
            turns: Turns::default(),
            reconciler: Once::new(),
        }
    }
}

impl LivyState {
    fn known(&self, id: ObjectId) -> Option<ObjectRecord> {
        lock(&self.known).get(&id).cloned()
    }

    fn remember(&self, record: &ObjectRecord) {
        let mut known = lock(&self.known);
        if known.len() >= KNOWN_MAX && !known.contains_key(&record.id) {
            known.pop_first();
        }
        known.insert(record.id, record.clone());
    }
}

/// The sender of one request. Livy's clients fail on the first 503, so a request waits for the store
/// and the cluster for almost its whole timeout.
pub struct Client<'a> {
    pub(crate) caller: &'a Caller,
    /// What it creates runs as this user, and it sees only what does.
    do_as: Option<&'a str>,
    deadline: Instant,
    /// The timeout that restarts once it has copied its local files.
    timeout: Duration,
    /// It also reaches the sessions that others have attached to these contexts.
    owned_contexts: Vec<ContextId>,
}

impl<'a> Client<'a> {
    pub fn new(
        service: &Service,
        caller: &'a Caller,
        do_as: Option<&'a str>,
    ) -> Result<Self, Error> {
        let timeout = service.settings.request_timeout * 9 / 10;
        let client = Self {
            caller,
            do_as,
            owned_contexts: Vec::new(),
            deadline: Instant::now() + deadline::left_of(timeout),
            timeout,
        };
        do_as.map_or(Ok(()), |user| client.check_proxy_user(user))?;
        Ok(client)
    }

    /// Repeats what changes nothing while it fails with a transient error.
    pub async fn patiently<T, R>(&self, work: impl Fn() -> R) -> Result<T, Error>
    where
        R: Future<Output = Result<T, Error>>,
    {
        let mut retry = RetryPolicy::every(RETRY_PAUSE)
            .within(self.time_left())
            .start();
        loop {
            match work().await {
                Err(error) if error.is_transient() && retry.wait().await => {}
                other => return other,
            }
        }
    }

    /// The same client as the owner of its shared contexts. Only for seeing and ending sessions.
    async fn as_context_owner(&self, service: &Service) -> Result<Self, Error> {
        let read = || async {
            let folder = service.layout()?.shared_contexts();
            let own = |shared: ContextGrants| {
                (shared.right_of(self.caller) == Some(Right::Own)).then_some(shared.context)
            };
            service
                .read_pages(vec![folder], "a context's grants", own)
                .await
        };
        let owned_contexts = match self.caller.has(doyen_auth::Permission::AllUsers) {
            true => Vec::new(),
            false => self.patiently(read).await?.into_iter().flatten().collect(),
        };
        Ok(Self {
            owned_contexts,
            ..*self
        })
    }

    fn time_left(&self) -> Duration {
        let left = self.deadline.saturating_duration_since(Instant::now());
        // A proxy that timed out during a long copy has reported to its client that the request failed.
        match hang_up::is_abandoned() {
            true => left,
            false => left.max(Copying::current().left_of(self.timeout)),
        }
    }

    fn check_proxy_user(&self, user: &str) -> Result<(), Error> {
        if user.is_empty() || user.len() > NAME_BYTES_MAX / 4 || user.contains(char::is_control) {
            return Err(Error::Invalid(format!(
                "a proxy user has 1 to {} bytes, and no control character",
                NAME_BYTES_MAX / 4
            )));
        }
        match self.caller.proxy_user() {
            Some(own) if !self.caller.is(user) => Err(Error::NotAllowed(format!(
                "this server runs everything of {own} as {own} (use-as-proxy-user), and not as {user}"
            ))),
            _ => Ok(()),
        }
    }

    fn may_access(&self, object: &ObjectRecord) -> bool {
        let runs_as = |user: &str| match (&object.proxy_user, self.caller.proxy_user()) {
            (Some(proxy), Some(_)) => self.caller.is(proxy),
            (proxy, _) => proxy.as_ref().unwrap_or(&object.owner) == user,
        };
        let is_guest = !object.owns_context && self.owned_contexts.contains(&object.context);
        (is_guest || self.caller.may_access(&object.owner)) && self.do_as.is_none_or(runs_as)
    }
}

/// Whether responses are Livy's own where Doyen's differ.
fn is_exact(service: &Service) -> bool {
    service
        .extras
        .livy
        .as_ref()
        .is_some_and(|settings| settings.is_exact)
}

/// Livy deletes a session when it expires, and its clients create a new one after a 404.
fn is_hidden(service: &Service, object: &ObjectRecord) -> bool {
    is_exact(service)
        && object
            .end
            .as_ref()
            .is_some_and(|end| end.outcome == Outcome::Expired)
}

fn writer(service: &Service) -> Result<Writer, Error> {
    let mut policy = Policy::default();
    policy.call_timeout = service.settings.operation_timeout;
    if let Some(settings) = &service.extras.livy {
        policy.retention = settings.retention;
    }
    Ok(Writer::new(
        service.layout()?,
        policy,
        transaction_id(service),
    ))
}

/// Creates an object with one commit. Any server launches it then.
pub(crate) async fn create(
    service: &Arc<Service>,
    client: &Client<'_>,
    mut object: NewObject,
) -> Result<Report, Error> {
    start(service);
    service.check_budget()?;
    let kind = object.kind;
    let name = object.name.clone().unwrap_or_default();
    if object.name.is_some() && (name.is_empty() || name.len() > NAME_BYTES_MAX) {
        let text = format!("`name` must have 1 to {NAME_BYTES_MAX} bytes");
        return Err(Error::Invalid(text));
    }
    client.patiently(|| ready(service.check_ready())).await?;
    if object.name.is_some()
        && let Some(private) = names::private(service, client.caller, &name)
    {
        // A name that the caller holds outside their namespace is still a duplicate.
        match find(service, client, kind, &name).await {
            Ok(held) if held.name == object.name && client.caller.is(&held.owner) => {}
            Err(error) if error.is_transient() => return Err(error),
            _ => object.name = Some(private),
        }
    }
    let account = client.patiently(|| quotas::account(service, client.caller));
    let account = account.await?;
    let mut retry = RetryPolicy::every(RETRY_PAUSE)
        .within(client.time_left() / 3)
        .start();
    let report = loop {
        let turn = service
            .livy
            .turns
            .take(ContendedRecord::Counter(kind))
            .await;
        if client.time_left().is_zero() {
            // The request is about to be answered with a timeout.
            return Err(Error::unavailable(
                "the request took too long; nothing was started",
            ));
        }
        let operation = Operation::create(writer(service)?, object.clone(), client.time_left());
        let refusal = match quotas::try_run(service, operation, account.clone()).await? {
            Ok((report, _)) => break report,
            Err(refusal) => refusal,
        };
        // Other users do not wait with it.
        drop(turn);
        if !(quotas::is_brief(&refusal) && retry.wait().await) {
            return Err(quotas::error_of(service, &refusal));
        }
    };
    let report = report.map_err(|error| match error {
        OperationError::NameTaken => Error::Invalid(format!(
            "Duplicate session name: {name}. A name is free ten minutes after the end of its {}, \
             or once that is deleted",
            kind.name()
        )),
        OperationError::Full(limit) => Error::Invalid(format!(
            "{limit}: try again later, delete some that have ended, or lower {RETENTION}"
        )),
        other => failure(kind, &name, other),
    })?;
    service.livy.remember(&report.object);
    Ok(report)
}

/// The client's object with this number or name, as it was at some time.
pub(crate) async fn find(
    service: &Service,
    client: &Client<'_>,
    kind: Kind,
    id: &str,
) -> Result<ObjectRecord, Error> {
    let read = async |key| service.read(Query::keys([key])).await;
    let look_up = || async {
        let layout = service.layout()?;
        let number = match id.bytes().all(|byte| byte.is_ascii_digit()) {
            true => id.parse().ok(),
            false => {
                let private = names::private(service, client.caller, id);
                let private = private.map(|name| layout.livy_name(kind, &name));
                let keys = Vec::from_iter(private.into_iter().chain([layout.livy_name(kind, id)]));
                let snapshot = service.read(Query::keys(keys.clone())).await?;
                first_record::<NumberRecord>(&snapshot, &keys, "a name")?
                    .map(|name| name.value.number)
            }
        };
        let Some(id) = number.map(|number| kind.id(number)) else {
            return Ok(None);
        };
        if let Some(known) = service.livy.known(id) {
            return Ok(Some(known));
        }
        let key = layout.livy_object(id);
        let snapshot = read(key.clone()).await?;
        let object = first_record::<ObjectRecord>(&snapshot, &[key], "a batch or session")?;
        Ok(object.map(|object| object.value))
    };
    match client.patiently(look_up).await? {
        Some(object) if client.may_access(&object) => Ok(object),
        Some(_) => Err(not_found(kind, id).of_other_user()),
        None => Err(not_found(kind, id)),
    }
}

/// Acts on an object that [`find`] or [`list`] has returned.
pub(crate) async fn act(
    service: &Service,
    client: &Client<'_>,
    object: ObjectRecord,
    action: Action,
) -> Result<Report, Error> {
    let id = object.id;
    // The console shows every session that is stored.
    let shows_all = matches!(action, Action::Inspect(_));
    let report = match operate(service, client, object, action).await? {
        Ok(report) if !shows_all && is_hidden(service, &report.object) => {
            Err(OperationError::NotFound)
        }
        report => report,
    };
    report.map_err(|error| failure(id.kind, &id.number.to_string(), error))
}

/// The same, for a caller that words some of core's errors itself.
pub(crate) async fn operate(
    service: &Service,
    client: &Client<'_>,
    object: ObjectRecord,
    action: Action,
) -> Result<Result<Report, OperationError>, Error> {
    let id = object.id;
    let shared = &service.livy;
    let is_listed = action == Action::Look;
    let (account, _turn) = match action {
        Action::Post(_) => (
            quotas::account_of(service, client.caller, &object.owner).await?,
            Some(shared.turns.take(ContendedRecord::Object(id)).await),
        ),
        _ => (None, None),
    };
    let known = shared.known(id).filter(|_| !is_listed).or(Some(object));
    let writer = writer(service)?.for_user(client.caller.owner());
    let operation = Operation::on(writer, id, known, action, client.time_left());
    let (report, _) = quotas::run(service, operation, account).await?;
    match &report {
        Ok(report) if !is_listed => shared.remember(&report.object),
        Err(OperationError::NotFound) => drop(lock(&shared.known).remove(&id)),
        _ => {}
    }
    Ok(report)
}

/// A part of the client's objects, oldest first.
pub struct Page<T> {
    /// How many the client has.
    pub total: usize,
    pub items: Vec<T>,
}

/// At most `size` of the client's objects, without the first `from`.
pub(crate) async fn list(
    service: &Service,
    client: &Client<'_>,
    kind: Kind,
    from: usize,
    size: usize,
) -> Result<Page<Report>, Error> {
    let ids = ids(service, client, kind, |object| !is_hidden(service, object)).await?;
    page_of(service, client, &ids, from, size).await
}

/// Those of the client's objects that are wanted, oldest first.
async fn ids(
    service: &Service,
    client: &Client<'_>,
    kind: Kind,
    is_wanted: impl Fn(&ObjectRecord) -> bool,
) -> Result<Vec<ObjectId>, Error> {
    let read = || async {
        let folder = service.layout()?.livy_objects(kind);
        let own = |object: ObjectRecord| {
            (client.may_access(&object) && is_wanted(&object)).then_some(object.id)
        };
        service
            .read_pages(vec![folder], "a batch or session", own)
            .await
    };
    Ok(client
        .patiently(read)
        .await?
        .into_iter()
        .flatten()
        .collect())
}

async fn page_of(
    service: &Service,
    client: &Client<'_>,
    ids: &[ObjectId],
    from: usize,
    size: usize,
) -> Result<Page<Report>, Error> {
    let mut items = Vec::new();
    for id in ids.iter().skip(from).take(size.min(PAGE_MAX)) {
        let object = find(service, client, id.kind, &id.number.to_string()).await;
        let report = match object.map(|object| (Report::of_released(&object), object)) {
            Ok((Some(report), _)) => Ok(report),
            Ok((None, object)) => act(service, client, object, Action::Look).await,
            Err(error) => Err(error),
        };
        match report {
            Ok(report) => items.push(report),
            // It was deleted just now.
            Err(Error::NotFound(_)) => {}
            Err(error) => return Err(error),
        }
    }
    let total = ids.len();
    Ok(Page { total, items })
}

/// Livy has these words for batches too, and some clients look for them.
fn not_found(kind: Kind, id: &str) -> Error {
    Error::not_found(match kind {
        Kind::Batch => format!("Session '{id}' not found: there is no such batch."),
        Kind::Session => format!("Session '{id}' not found."),
    })
}

/// The error of an operation on the object with this number or name.
pub(crate) fn failure(kind: Kind, id: &str, error: OperationError) -> Error {
    let what = kind.name();
    match error {
        OperationError::NotFound => not_found(kind, id),
        OperationError::Full(limit) => Error::Invalid(format!("{limit}: try again later")),
        OperationError::TooLarge => {
            Error::Invalid("the request is too large to be stored: shorten its settings".to_owned())
        }
        OperationError::NotReady(State::Starting) => {
            Error::Invalid(format!("{what} {id} is still starting"))
        }
        OperationError::NotReady(_) => Error::Invalid(format!("{what} {id} has ended")),
        OperationError::InProgress => Error::InProgress(format!(
            "{what} {id} is still stopping; the request goes on"
        )),
        OperationError::Unavailable(reason) => Error::StoreUnavailable(reason),
        OperationError::Unknown => Error::outcome_unknown(
            "the store is unavailable, and the request may have been carried out: look before you \
             repeat it"
                .to_owned(),
            IN_PROGRESS_RETRY,
        ),
        other => {
            tracing::error!(error = ?other, "a request of Livy's API has failed");
            Error::Internal(format!("{what} {id} cannot be read: {other:?}"))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio_util::sync::CancellationToken;

    #[tokio::test]
    async fn copying_extends_only_an_awaited_request() {
        let client = Client {
            caller: &Caller::default(),
            do_as: None,
            deadline: Instant::now(),
            timeout: Duration::from_secs(3600),
            owned_contexts: Vec::new(),
        };
        let abandoned = CancellationToken::new();
        let request = hang_up::watch(Some(abandoned.clone()), async {
            Copying::current().note_piece();
            assert!(!client.time_left().is_zero());
            abandoned.cancel();
            assert!(client.time_left().is_zero());
        });
        Copying::default().follow(request).await;
    }
}
