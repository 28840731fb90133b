//! Begins and undoes the drain of a server, and says what it means for each context (rule E20).

use crate::jobs::application::is_cluster_mode;
use crate::jobs::sequence::{Host, Sequence};
use crate::records::context::{ContextRecord, ContextState};
use crate::records::drain::{Drain, DrainsRecord};
use crate::records::layout::Layout;
use crate::store::key::Key;
use crate::store::model::over_bounds;
use crate::store::own::encode;
use crate::store::transaction::{CommitOutcome, Query, Snapshot, Transaction, TransactionId};
use crate::store::{RecordError, decode};
use std::convert::Infallible;
use std::time::Duration;

/// How often a change is tried while others change the record.
const COMMITS_MAX: u32 = 10;

/// What an operator wants for a server. Each request may be repeated.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum DrainRequest {
    /// Drain it. A repeat keeps the deadline, unless it states another timeout.
    Drain {
        /// How long running jobs may take.
        timeout: DrainTimeout,
        /// Who asks.
        user: String,
        /// Without it, an earlier reason stays.
        reason: Option<String>,
    },
    /// Let it launch drivers again. This also replaces a record that cannot be read.
    Undo,
}

/// The timeout of a request to drain.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DrainTimeout {
    /// None: the request moves no context.
    Cordon,
    /// It applies only if the drain has no deadline yet.
    Default(Duration),
    /// The operator's own.
    Stated(Duration),
}

/// Why a change is not known to be stored.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum DrainError {
    /// The store has failed, and nothing was changed.
    #[error("{0}")]
    Unavailable(String),
    /// The commit got no response.
    #[error("the store has not confirmed the change; repeat the request")]
    Unknown,
    /// The record cannot be read.
    #[error("{0}; `doyen drain SERVER --undo` replaces it, which undoes all drains")]
    Damaged(RecordError),
    /// The record has no room.
    #[error("too many servers are drained; undo the drains of those that no longer exist")]
    Full,
}

/// The drains in a read of their key.
///
/// # Errors
/// The record is damaged.
pub fn drains_in(found: &Snapshot, key: &Key) -> Result<DrainsRecord, DrainError> {
    let Some(stored) = found.records.get(key) else {
        return Ok(DrainsRecord::default());
    };
    let record = decode(key, "the drained servers", stored).map_err(DrainError::Damaged)?;
    Ok(record.value)
}

/// The task that stores one request.
pub type DrainChange = Sequence<Infallible, Infallible, Result<(), DrainError>>;

impl DrainChange {
    /// `server` is a cluster address.
    #[must_use]
    pub fn new(layout: &Layout, server: String, request: DrainRequest, id: TransactionId) -> Self {
        Self::of(|host| change(host, layout.drains(), server, request, id))
    }
}

/// Writes even if nothing changes, so that an earlier request's commit cannot arrive later.
async fn change(
    host: Host<DrainChange>,
    key: Key,
    server: String,
    request: DrainRequest,
    id: TransactionId,
) -> Result<(), DrainError> {
    for attempt in 1..=COMMITS_MAX {
        let found = host.read(Query::keys([key.clone()])).await;
        let found = found.map_err(DrainError::Unavailable)?;
        let record = apply(&request, &server, &found, &key)?;
        let id = TransactionId(format!("{}/{attempt}", id.0));
        match host.commit(write_drains(&found, &key, &record, id)?).await {
            CommitOutcome::Committed { .. } => return Ok(()),
            CommitOutcome::Unknown => return Err(DrainError::Unknown),
            CommitOutcome::NotSent { reason } => return Err(DrainError::Unavailable(reason)),
            CommitOutcome::Refused { .. } => {}
        }
    }
    let reason = "other requests keep changing the drains".to_owned();
    Err(DrainError::Unavailable(reason))
}

/// The record that was found, with the request applied.
fn apply(
    request: &DrainRequest,
    server: &str,
    found: &Snapshot,
    key: &Key,
) -> Result<DrainsRecord, DrainError> {
    let mut record = match drains_in(found, key) {
        Err(_) if *request == DrainRequest::Undo => DrainsRecord::default(),
        read => read?,
    };
    let earlier = record.servers.remove(server);
    if let DrainRequest::Drain {
        timeout,
        user,
        reason,
    } = request.clone()
    {
        let mut drain = earlier.unwrap_or_else(|| Drain {
            since: found.stamp,
            ..Drain::default()
        });
        let timeout = match timeout {
            DrainTimeout::Cordon => None,
            DrainTimeout::Default(timeout) => drain.deadline.is_none().then_some(timeout),
            DrainTimeout::Stated(timeout) => Some(timeout),
        };
        let timeout_ms = timeout.map(|it| u64::try_from(it.as_millis()).unwrap_or(u64::MAX));
        if timeout.is_some() && drain.timeout_ms != timeout_ms {
            drain.timeout_ms = timeout_ms;
            drain.deadline = timeout.map(|timeout| found.stamp.after(timeout));
        }
        drain.user = user;
        drain.reason = reason.or(drain.reason);
        record.servers.insert(server.to_owned(), drain);
    }
    record.confirmed_by = None;
    Ok(record)
}

/// Replaces the record that was found.
pub(super) fn write_drains(
    found: &Snapshot,
    key: &Key,
    record: &DrainsRecord,
    id: TransactionId,
) -> Result<Transaction, DrainError> {
    let transaction = Transaction::new(id);
    let transaction = match found.records.get(key) {
        Some(stored) => transaction.put(key.clone(), encode(record), stored.version),
        None => transaction.create(key.clone(), encode(record)),
    };
    match over_bounds(&transaction) {
        Some(_) => Err(DrainError::Full),
        None => Ok(transaction),
    }
}

/// What the drain of a server means for a context.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fate {
    /// It moves when its running jobs have ended, or at the deadline.
    Moves,
    /// It has left the server, and its next attempt is not ready.
    Restarting,
    /// It runs on another server.
    Moved,
    /// It is a spare, or is being stopped.
    Stops,
    /// It is ad hoc, and ends with its job.
    Ends,
    /// It has no restart policy.
    Stays,
    /// It could move, but no other server can take it.
    Blocked,
    /// Release 0.1 has not recorded its server, so it may run on this one.
    Unknown,
}

impl Fate {
    /// `None` if the drain does not concern this live context. `has_target`: another server can
    /// launch drivers.
    #[must_use]
    pub fn of(
        context: &ContextRecord,
        server: &str,
        drain: Option<&Drain>,
        has_target: bool,
    ) -> Option<Self> {
        let Some(current) = context.server() else {
            return (!is_cluster_mode(&context.settings)).then_some(Self::Unknown);
        };
        let is_ending = context.state == ContextState::Stopping || context.ending.is_some();
        if current != server {
            let request = context.last_move()?;
            let has_left = request.from == server && request.ended? >= drain?.since;
            return (has_left && !is_ending).then_some(match context.state {
                ContextState::Restarting => Self::Restarting,
                _ => Self::Moved,
            });
        }
        let is_blocked = context.current_move().is_some_and(|it| it.is_blocked);
        Some(match (context.may_move(), has_target && !is_blocked) {
            _ if is_ending || context.is_spare() => Self::Stops,
            (true, true) => Self::Moves,
            _ if context.adhoc => Self::Ends,
            (true, false) => Self::Blocked,
            (false, _) => Self::Stays,
        })
    }
}
