//! The sessions of Spark Connect and their queries: binds them to their driver, lists and ends them.
//!
//! They live in a driver, which publishes them with the progress of its jobs, about a second late.

use crate::contexts::{self, VisibleContext};
use crate::driver_port::DriverPort;
use crate::{Error, Service, catalog};
use doyen_auth::Permission;
use doyen_auth::caller::Caller;
use doyen_core::identity::{ContextId, Incarnation};
use doyen_core::jobs::catalog::{ChangeError, Edit};
use doyen_core::load::Class;
use doyen_core::records::context::ContextState;
use doyen_core::records::grants::Right;
use doyen_core::store::transaction::Query;
use doyen_stores::logs::status::{ConnectSession, ProgressRecord, progress_key};
use doyen_stores::records::record;
use doyen_support::hex::hex;
use doyen_support::net::tunnel::{self, Purpose, ServerTls, Stop};
use sha2::{Digest, Sha256};
use std::time::Duration;
use tokio::time::timeout;

const DIGEST_BYTES: usize = 10;
const STOP_TIMEOUT: Duration = Duration::from_secs(20);

/// A session that the caller may see and end.
pub struct VisibleSession {
    /// Under the name that the caller uses.
    pub context: String,
    context_id: ContextId,
    pub session: ConnectSession,
}

/// Call it before a driver gets the first request of a session. False if that began in another driver.
pub async fn bind(
    service: &Service,
    caller: &Caller,
    context: &str,
    session: &str,
    driver: Incarnation,
) -> Result<bool, Error> {
    let _seat = service.take_seat(caller, Class::PatientRead).await?;
    bind_to(service, caller, context, session, Some(driver)).await
}

pub(crate) async fn bind_to(
    service: &Service,
    caller: &Caller,
    context: &str,
    session: &str,
    driver: Option<Incarnation>,
) -> Result<bool, Error> {
    let digest = Sha256::digest(format!("{}\0{context}\0{session}", caller.owner()));
    let edit = Edit::bind_connect_session(hex(&digest[..DIGEST_BYTES]), driver);
    match catalog::change(service, edit, service.settings.operation_timeout).await? {
        Ok(_) => Ok(true),
        Err(failed) => match failed.error {
            ChangeError::NotFound => Ok(false),
            ChangeError::Damaged(why) => Err(Error::Internal(why)),
            _ => Err(Error::StoreUnavailable(failed.reason())),
        },
    }
}

/// The caller's sessions, and all in the contexts that they own, newest first. Only its user and
/// administrators see the text of a query.
pub async fn list(
    service: &Service,
    caller: &Caller,
    context: Option<&str>,
) -> Result<Vec<VisibleSession>, Error> {
    caller.require(Permission::JobsRead)?;
    visible(service, caller, context).await
}

async fn visible(
    service: &Service,
    caller: &Caller,
    name: Option<&str>,
) -> Result<Vec<VisibleSession>, Error> {
    let mut contexts = contexts::visible(service, caller).await?;
    contexts.retain(|context| {
        let is_named = name.is_none_or(|name| name == context.name || name == context.record.name);
        is_named && context.record.state == ContextState::Running && !context.record.adhoc
    });
    if contexts.is_empty() {
        return Ok(Vec::new());
    }
    let layout = service.layout()?;
    let key = |context: &VisibleContext| progress_key(&layout, &context.record.id);
    let snapshot = service.read(Query::keys(contexts.iter().map(key))).await?;
    let mut found = Vec::new();
    for context in &contexts {
        let stored = record::<ProgressRecord>(&snapshot, &key(context), "a context's progress");
        let sessions = stored.into_iter().flat_map(|stored| stored.value.sessions);
        found.extend(sessions.filter_map(|session| shown(caller, context, session)));
    }
    found.sort_by_key(|visible| std::cmp::Reverse(visible.session.started));
    Ok(found)
}

fn shown(
    caller: &Caller,
    context: &VisibleContext,
    mut session: ConnectSession,
) -> Option<VisibleSession> {
    if !caller.has(Permission::AllUsers) && !caller.is(&session.user) {
        caller
            .right_to(&context.owner)
            .filter(|right| *right == Right::Own)?;
        for query in &mut session.queries {
            query.text.clear();
        }
    }
    Some(VisibleSession {
        context: context.name.clone(),
        context_id: context.record.id.clone(),
        session,
    })
}

/// Ends a session with its queries, streams and cached data.
pub async fn end(
    service: &Service,
    caller: &Caller,
    id: &str,
    tls: Option<&ServerTls>,
) -> Result<(), Error> {
    caller.require(Permission::JobsDelete)?;
    let found = find(service, caller, |session| session.id == id).await?;
    match stop(service, found, None, tls).await? {
        true => Ok(()),
        false => Err(Error::not_found(format!(
            "no open Spark Connect session has the id {id}"
        ))),
    }
}

pub async fn kill(
    service: &Service,
    caller: &Caller,
    id: &str,
    tls: Option<&ServerTls>,
) -> Result<(), Error> {
    caller.require(Permission::JobsDelete)?;
    let has_query = |session: &ConnectSession| session.queries.iter().any(|query| query.id == id);
    let found = find(service, caller, has_query).await?;
    match stop(service, found, Some(id), tls).await? {
        true => Ok(()),
        false => Err(Error::not_found(format!(
            "no running Spark Connect query has the id {id}"
        ))),
    }
}

/// Clients choose ids, so another user can copy one. The first session that had it is meant.
async fn find(
    service: &Service,
    caller: &Caller,
    is_wanted: impl Fn(&ConnectSession) -> bool,
) -> Result<Option<VisibleSession>, Error> {
    let all = || visible(service, caller, None);
    let all = service.patiently(service.settings.operation_timeout, all);
    Ok(all.await?.into_iter().rfind(|it| is_wanted(&it.session)))
}

/// Whether its driver still had it.
async fn stop(
    service: &Service,
    found: Option<VisibleSession>,
    query: Option<&str>,
    tls: Option<&ServerTls>,
) -> Result<bool, Error> {
    let Some(found) = found else {
        return Ok(false);
    };
    let Some(port) = DriverPort::last(service, &found.context_id).await? else {
        return Ok(false);
    };
    let name = &found.context;
    let (mut tunnel, ()) = port.dial(name, Purpose::Stop, tls).await?;
    let request = Stop {
        user: found.session.user,
        session: found.session.id,
        query: query.map(str::to_owned),
    };
    let exchange = async {
        tunnel::send(&mut tunnel, &request).await?;
        tunnel::receive(&mut tunnel).await
    };
    let reply = timeout(STOP_TIMEOUT, exchange).await;
    reply
        .unwrap_or_else(|late| Err(late.into()))
        .map_err(|error| {
            let reason = format!("the driver of context {name} has not replied: {error}");
            Error::outcome_unknown(reason, 1)
        })
}
