//! Quotas: which ones apply to a request, and the words of a refusal. Core decides
//! ([`doyen_core::jobs::quota`]).
//!
//! These count for nobody: the contexts of `spark.contexts`, whatever was created without a login,
//! versions of binaries without an uploader, files that Livy's requests name on a server's disk,
//! logs, results, and Spark Connect. An application's file counts for a day at most, and only a
//! user's last 1,000 do. Equal content in a user's binaries and applications' files counts once.
//!
//! An ad-hoc job needs room for its context and for itself. If another job takes the last place
//! while that context starts, the job is refused, and the context stops by itself. An upload with a
//! `Content-Length` is refused before it is read.
//!
//! Requests under one quota are admitted one at a time, which can take most of a second each on an
//! overloaded store. With a short `operation-timeout`, the last ones of a burst time out.

pub mod usage;

use super::turns::Turns;
use super::{Error, IN_PROGRESS_RETRY, Service};
use doyen_auth::ANONYMOUS;
use doyen_auth::caller::Caller;
use doyen_config::features::quotas::QuotaSettings;
use doyen_core::jobs::quota::{Charged, Refusal, RoomCheck};
use doyen_core::jobs::task::Task;
use doyen_core::records::quota::{Account, Exceeded, Quota, Relief, Resource};
use doyen_support::reloadable::Reloadable;
use doyen_support::task_runner::run_task;
use doyen_support::time::instant;
use indicatif::HumanBytes;
use std::convert::Infallible;
use std::future::ready;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::time::timeout;

/// A turn only saves conflicts, and a task's own timeout does not run while it waits for one.
const TURN_WAIT_MAX: Duration = Duration::from_secs(1);

/// What a server keeps for quotas. The default has none.
#[derive(Default)]
pub struct Quotas {
    pub settings: Reloadable<QuotaSettings>,
    /// By user.
    turns: Turns<String>,
    refusals: [AtomicU64; Resource::ALL.len()],
}

impl Quotas {
    pub fn new(settings: QuotaSettings) -> Self {
        Self {
            settings: Reloadable::new(settings),
            ..Self::default()
        }
    }

    /// The own quota of a user, who may be the caller under another spelling.
    fn of_user(&self, caller: &Caller, user: &str) -> Quota {
        let is_user = |name: &str| name == user || (caller.is(user) && caller.is(name));
        let limits = (user != ANONYMOUS).then(|| self.settings.get().of_user(is_user));
        Quota::of_user(user, limits.unwrap_or_default())
    }
}

/// The quota of each role. `caller` is the user that they are for, if that has logged in.
async fn of_roles(service: &Service, caller: Option<&Caller>) -> Result<Vec<Quota>, Error> {
    let roles = &service.extras.quotas.settings.get().roles;
    let Some(logins) = service.extras.logins.as_ref().filter(|_| !roles.is_empty()) else {
        return Ok(Vec::new());
    };
    let names = logins.recent_names().await.map_err(|_| {
        Error::unavailable("quotas cannot be checked: a file of logins cannot be read")
    })?;
    let quotas = roles.iter().map(|(role, limits)| {
        let is_member = caller.map(|caller| caller.roles().any(|own| own == role));
        Quota::of_role(role, limits.clone(), names.members_of(role), is_member)
    });
    Ok(quotas.collect())
}

/// What the caller's new contexts, jobs and uploads are charged to; `None` without a quota.
pub(super) async fn account(service: &Service, caller: &Caller) -> Result<Option<Account>, Error> {
    account_of(service, caller, caller.owner()).await
}

/// The same for what the caller creates in the name of its owner, such as a statement.
pub(super) async fn account_of(
    service: &Service,
    caller: &Caller,
    owner: &str,
) -> Result<Option<Account>, Error> {
    let all = &service.extras.quotas;
    if !all.settings.get().is_on() || owner == ANONYMOUS {
        return Ok(None);
    }
    let mut quotas = vec![all.of_user(caller, owner)];
    quotas.extend(of_roles(service, caller.is(owner).then_some(caller)).await?);
    quotas.retain(|quota| !quota.limits().is_empty());
    let user = owner.to_owned();
    Ok((!quotas.is_empty()).then_some(Account { user, quotas }))
}

/// Runs a task whose commits must fit the account's quotas. Returns the task too.
pub(super) async fn run<T: Task<Request = Infallible, Response = Infallible>>(
    service: &Service,
    task: T,
    account: Option<Account>,
) -> Result<(T::Outcome, Charged<T>), Error> {
    let outcome = try_run(service, task, account).await?;
    outcome.map_err(|refusal| error_of(service, &refusal))
}

/// The same for a caller that may try again after a refusal.
pub(super) async fn try_run<T: Task<Request = Infallible, Response = Infallible>>(
    service: &Service,
    task: T,
    account: Option<Account>,
) -> Result<Result<(T::Outcome, Charged<T>), Refusal>, Error> {
    let turns = &service.extras.quotas.turns;
    let _turn = match account.as_ref().map(|account| account.user.clone()) {
        Some(user) => timeout(TURN_WAIT_MAX, turns.take(user)).await.ok(),
        None => None,
    };
    let generation = service.gateway.view().generation;
    let mut task = Charged::new(task, service.layout()?, account, generation);
    let outcome = run_task(&mut task, service, ready).await;
    Ok(outcome.map(|outcome| (outcome, task)))
}

/// Whether the request may be repeated, and will fit once some contexts have stopped (Q9).
pub(super) fn is_brief(refusal: &Refusal) -> bool {
    !refusal.is_in_doubt && refusal.exceeded.relief == Some(Relief::ContextsEnd)
}

pub(super) fn error_of(service: &Service, refusal: &Refusal) -> Error {
    match refusal.is_in_doubt {
        true => Error::outcome_unknown(
            format!(
                "unknown: the store failed after the write, which may have been carried out; {}",
                describe(&refusal.exceeded)
            ),
            IN_PROGRESS_RETRY,
        ),
        false => refuse(service, &refusal.exceeded),
    }
}

/// Refuses an upload that cannot fit, before it is stored. `object` is its name in the binary store, once
/// its content has arrived. `binary` is the name of the binary that it is a version of.
pub(super) async fn check_room(
    service: &Service,
    account: Option<&Account>,
    binary: Option<&str>,
    object: Option<&str>,
    bytes: u64,
) -> Result<(), Error> {
    let Some(account) = account else {
        return Ok(());
    };
    let layout = service.layout()?;
    let generation = service.gateway.view().generation;
    let object = object.map(str::to_owned);
    let binary = binary.map(|name| layout.binary(name));
    let mut check = RoomCheck::new(&layout, account, generation, binary.as_ref(), object, bytes);
    let exceeded = run_task(&mut check, service, ready).await;
    exceeded.map_or(Ok(()), |exceeded| Err(refuse(service, &exceeded)))
}

/// Counts a refusal, and words it.
pub(super) fn refuse(service: &Service, exceeded: &Exceeded) -> Error {
    let refusals = &service.extras.quotas.refusals[exceeded.resource as usize];
    refusals.fetch_add(1, Ordering::Relaxed);
    Error::QuotaExceeded(describe(exceeded))
}

/// How many requests this server has refused.
pub fn refusals(service: &Service, resource: Resource) -> u64 {
    service.extras.quotas.refusals[resource as usize].load(Ordering::Relaxed)
}

fn describe(exceeded: &Exceeded) -> String {
    let subject = &exceeded.subject;
    let limit = exceeded.limit;
    let used = exceeded.used;
    if let Some(Relief::UploadsAge(until)) = exceeded.relief {
        return format!(
            "{subject} has uploaded {} in the last day, and {} more would exceed twice its quota of \
             {}: deleted binaries and files of applications stay in the store for a day; there is \
             room for this one from {}",
            HumanBytes(used),
            HumanBytes(exceeded.requested),
            HumanBytes(limit),
            instant(until)
        );
    }
    let (state, remedy) = match exceeded.resource {
        Resource::Contexts => (
            format!("{used} of a quota of {limit} contexts"),
            "delete one, or wait until one has ended",
        ),
        Resource::Jobs => (
            format!("{used} of a quota of {limit} running and queued jobs"),
            "kill one, or wait until one has ended",
        ),
        // An upload without a `Content-Length` may be refused before all of it has arrived.
        Resource::Bytes => (
            format!(
                "{} of a quota of {} for uploads, and this one needs at least {}",
                HumanBytes(used),
                HumanBytes(limit),
                HumanBytes(exceeded.requested)
            ),
            "delete binaries or data files, or files of applications, which count for a day",
        ),
    };
    let remedy = match exceeded.requested > limit {
        true => "ask an administrator for a higher limit in doyen.quotas",
        false => remedy,
    };
    format!("{subject} uses {state}: {remedy}")
}
