//! Drains servers for maintenance, and reports what is left on them (rule E20).

use crate::catalog::transaction_id;
use crate::jobs::list::all_live;
use crate::{Error, Service};
use doyen_auth::Permission;
use doyen_auth::caller::Caller;
use doyen_core::gossip::Status;
use doyen_core::identity::{ContextId, Role};
use doyen_core::jobs::drain::{DrainChange, DrainError, DrainRequest, Fate, drains_in};
use doyen_core::records::context::ContextRecord;
use doyen_core::records::drain::Drain;
use doyen_core::records::host_fault::HostFault;
use doyen_core::records::job::JobState;
use doyen_core::records::singleton::SingletonRecord;
use doyen_core::store::transaction::Query;
use doyen_support::task_runner::run_task;
use doyen_support::time::instant;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

pub const REASON_CHARS_MAX: usize = 200;
/// A view of the cluster must also answer without the store.
const GLANCE_TIMEOUT: Duration = Duration::from_millis(300);

/// All drains.
#[derive(Default)]
pub struct Drains {
    /// By cluster address.
    pub servers: BTreeMap<String, Drain>,
    /// The servers that find their own hosts broken.
    broken: BTreeMap<String, HostFault>,
    /// Whether the current singleton holder follows them.
    pub is_confirmed: bool,
}

/// One server, drained or not, and what a drain means for its contexts.
pub struct Report {
    pub server: String,
    pub drain: Option<Drain>,
    pub is_confirmed: bool,
    /// Whether another server can launch drivers.
    pub has_target: bool,
    pub contexts: Vec<AffectedContext>,
}

pub struct AffectedContext {
    pub record: ContextRecord,
    pub fate: Fate,
    pub jobs: JobCounts,
}

#[derive(Clone, Copy, Default)]
pub struct JobCounts {
    pub running: u32,
    pub waiting: u32,
}

impl From<DrainError> for Error {
    fn from(error: DrainError) -> Self {
        match error {
            DrainError::Unavailable(reason) => Self::StoreUnavailable(reason),
            DrainError::Unknown => Self::outcome_unknown(error.to_string(), 1),
            DrainError::Full => Self::Invalid(error.to_string()),
            _ => Self::Internal(error.to_string()),
        }
    }
}

async fn read(service: &Service) -> Result<Drains, Error> {
    let layout = service.layout()?;
    let snapshot = service
        .read(Query::keys([layout.drains(), layout.singleton()]))
        .await?;
    let mut record = drains_in(&snapshot, &layout.drains())?;
    // A server that has left cannot remove its entry.
    let view = service.gateway.view();
    let addresses = || {
        view.members
            .iter()
            .map(|it| it.identity.address.to_string())
    };
    record
        .broken
        .retain(|server, _| addresses().any(|it| it == *server));
    let singleton = snapshot.records.get(&layout.singleton());
    let singleton = singleton.and_then(|stored| stored.value.read::<SingletonRecord>().ok());
    Ok(Drains {
        servers: record.servers,
        broken: record.broken,
        is_confirmed: singleton
            .is_some_and(|it| Some(it.holder.incarnation) == record.confirmed_by),
    })
}

/// `None` unless the caller may see them and the store answers at once.
pub async fn glance(service: &Service, caller: &Caller) -> Option<Drains> {
    let store_age = Duration::from_millis(service.gateway.view().store_age_ms?);
    if !caller.has(Permission::ClusterRead) || store_age > service.settings.store_lost_after {
        return None;
    }
    tokio::time::timeout(GLANCE_TIMEOUT, read(service))
        .await
        .ok()?
        .ok()
}

/// What anybody may know of the drains, for the health checks.
pub async fn evidence(service: &Service) -> Result<Vec<String>, Error> {
    let drains = match read(service).await {
        // The parser's error may quote the record.
        Err(Error::Internal(_)) => return Ok(vec!["the record of drains is damaged".to_owned()]),
        read => read?,
    };
    let mut lines = Vec::new();
    for (server, drain) in &drains.servers {
        let mut line = format!("{server} has been drained since {}", instant(drain.since));
        if !drains.is_confirmed {
            line.push_str(", which the singleton holder has not confirmed");
        }
        lines.push(line);
    }
    Ok(lines)
}

/// The same for drains and broken hosts that leave no server to launch drivers.
pub async fn evidence_of_no_server(service: &Service) -> Result<Vec<String>, Error> {
    let drains = read(service).await?;
    // A server that is no member does not know the others.
    let is_member = service.gateway.view().ready;
    let has_cause = !drains.servers.is_empty() || !drains.broken.is_empty();
    if !is_member || !has_cause || !open_servers(service, &drains).is_empty() {
        return Ok(Vec::new());
    }
    let mut lines = vec!["every available server is drained or broken".to_owned()];
    lines.extend(
        drains
            .broken
            .iter()
            .map(|(server, fault)| format!("server {server} {fault}")),
    );
    Ok(lines)
}

/// The servers that can launch drivers, as this one sees them.
fn open_servers(service: &Service, drains: &Drains) -> Vec<String> {
    let view = service.gateway.view();
    let members = view.members.iter().filter(|member| {
        member.role == Role::Server && member.reachable && member.status < Status::Leaving
    });
    let addresses = members.map(|member| member.identity.address.to_string());
    addresses
        .filter(|address| {
            !drains.servers.contains_key(address) && !drains.broken.contains_key(address)
        })
        .collect()
}

/// Drains a server or undoes that, and returns at once.
pub async fn change(
    service: &Service,
    caller: &Caller,
    typed: &str,
    request: DrainRequest,
) -> Result<Report, Error> {
    caller.require(Permission::Drain)?;
    if let DrainRequest::Drain {
        reason: Some(reason),
        ..
    } = &request
        && (reason.chars().count() > REASON_CHARS_MAX || reason.contains(char::is_control))
    {
        let text = format!("the reason must be one line of at most {REASON_CHARS_MAX} characters");
        return Err(Error::Invalid(text));
    }
    service.check_ready()?;
    let before = match read(service).await {
        // The change decides what becomes of a damaged record.
        Err(Error::Internal(_)) => Drains::default(),
        read => read?,
    };
    let (contexts, _) = service.read_contexts().await?;
    let server = resolve(typed, &known_servers(service, &before.servers, &contexts))?;
    let is_drained = request != DrainRequest::Undo;
    let id = transaction_id(service);
    let mut task = DrainChange::new(&service.layout()?, server.clone(), request, id);
    run_task(&mut task, service, std::future::ready).await?;
    tracing::info!(
        server,
        is_drained,
        user = caller.owner(),
        "changed the drain of a server"
    );
    let report = async {
        let mut drains = read(service).await?;
        // Only a confirmation that preceded the read of the contexts vouches for them.
        drains.is_confirmed &= before.is_confirmed && before.servers == drains.servers;
        report_of(service, server, &drains, contexts).await
    };
    report
        .await
        .map_err(|error| Error::outcome_unknown(format!("the change is stored, but {error}"), 1))
}

pub async fn report(service: &Service, caller: &Caller, typed: &str) -> Result<Report, Error> {
    caller.require(Permission::Drain)?;
    // In this order: only contexts that are read after a confirmation are all that there will be.
    let drains = read(service).await?;
    let (records, _) = service.read_contexts().await?;
    let server = resolve(typed, &known_servers(service, &drains.servers, &records))?;
    report_of(service, server, &drains, records).await
}

async fn report_of(
    service: &Service,
    server: String,
    drains: &Drains,
    records: Vec<ContextRecord>,
) -> Result<Report, Error> {
    let drain = drains.servers.get(&server).cloned();
    let has_target = open_servers(service, drains)
        .iter()
        .any(|other| *other != server);
    let mut contexts = Vec::new();
    for record in records {
        if let Some(fate) = Fate::of(&record, &server, drain.as_ref(), has_target) {
            contexts.push(AffectedContext {
                record,
                fate,
                jobs: JobCounts::default(),
            });
        }
    }
    contexts.sort_by(|context, other| context.record.name.cmp(&other.record.name));
    if !contexts.is_empty() {
        count_jobs(service, &mut contexts).await?;
    }
    Ok(Report {
        server,
        drain,
        is_confirmed: drains.is_confirmed,
        has_target,
        contexts,
    })
}

async fn count_jobs(service: &Service, contexts: &mut [AffectedContext]) -> Result<(), Error> {
    let mut counts: BTreeMap<ContextId, JobCounts> = BTreeMap::new();
    for job in all_live(service).await? {
        let count = counts.entry(job.context).or_default();
        count.running += u32::from(job.state == JobState::Running);
        count.waiting += u32::from(job.state == JobState::Submitted);
    }
    for context in contexts {
        context.jobs = counts.remove(&context.record.id).unwrap_or_default();
    }
    Ok(())
}

/// A server that is down is known by its drain or its drivers. Seed lists are omitted: they may
/// spell an address in another way, under which a drain would have no effect.
fn known_servers(
    service: &Service,
    drained: &BTreeMap<String, Drain>,
    contexts: &[ContextRecord],
) -> BTreeSet<String> {
    let view = service.gateway.view();
    let servers = view
        .members
        .iter()
        .filter(|member| member.role == Role::Server);
    let launchers = contexts.iter().filter_map(ContextRecord::server);
    servers
        .map(|member| member.identity.address.to_string())
        .chain(drained.keys().cloned())
        .chain(launchers.map(str::to_owned))
        .collect()
}

/// The server with this address, or the only one of this host.
fn resolve(typed: &str, known: &BTreeSet<String>) -> Result<String, Error> {
    let known: Vec<&str> = known.iter().map(String::as_str).collect();
    let mut found = known.clone();
    found.retain(|address| {
        let host = address.rsplit_once(':').map_or("", |(host, _)| host);
        address.eq_ignore_ascii_case(typed) || host.eq_ignore_ascii_case(typed)
    });
    match found[..] {
        [server] => Ok(server.to_owned()),
        [] => Err(Error::not_found(format!(
            "there is no server {typed}; by their cluster ports, the servers are {}",
            known.join(", ")
        ))),
        _ => Err(Error::Invalid(format!(
            "{typed} has several servers; drain each of {}",
            found.join(", ")
        ))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn host_names_its_only_server() {
        let known = ["a:1", "ab:1", "ab:2"].map(str::to_owned).into();
        assert_eq!(resolve("A", &known).unwrap(), "a:1");
        assert_eq!(resolve("ab:2", &known).unwrap(), "ab:2");
        assert!(matches!(resolve("ab", &known), Err(Error::Invalid(_))));
        assert!(matches!(resolve("a:2", &known), Err(Error::NotFound(_))));
    }
}
