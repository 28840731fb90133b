//! The list of jobs: the live ones of all live contexts, then the history hour by hour.

pub(crate) mod activity;
mod filter;
mod history;
mod index;
mod live;
mod prefix;

pub(crate) use index::HistoryIndex;
pub(in crate::service) use live::all_live;
pub(crate) use prefix::IdPrefix;

use crate::auth::Permission;
use crate::auth::caller::Caller;
use crate::service::grants::SharedContexts;
use crate::service::limits::Share;
use crate::service::selection::{Criteria, Search};
use crate::service::{Error, Overload, Service};
use crate::storage::records::record;
use doyen_core::identity::ContextId;
use doyen_core::records::job::{JobRecord, JobState, Payload};
use doyen_core::store::key::Key;
use doyen_core::store::transaction::Snapshot;
use doyen_core::time::Stamp;
use filter::{JobClass, JobFilter};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use uuid::Uuid;

/// The most jobs of one answer, whatever `limit` says.
const LIMIT_MAX: usize = 10_000;
/// The memory of a listed job and of each entry of its class path, without their texts.
const JOB_BYTES: usize = 1_500;
const ENTRY_BYTES: usize = 200;
/// The door has reserved so much for any list.
const UNCHARGED_BYTES_MAX: usize = 1 << 20;

/// Which jobs to list.
#[derive(Default)]
pub(crate) struct JobQuery {
    pub(crate) criteria: Criteria,
    /// In the main class, the name of a binary or that of the context.
    pub(crate) name: Search,
    /// Started at or after this time.
    pub(crate) since: Option<Stamp>,
    /// Started before this time.
    pub(crate) until: Option<Stamp>,
    /// With it the list also has jobs that are visible only by their id (rule J3).
    pub(crate) id: Option<IdPrefix>,
    /// From the previous page.
    pub(crate) cursor: Option<Uuid>,
    pub(crate) limit: usize,
}

/// One page of jobs, without their configurations and results.
pub(crate) struct JobList {
    pub(crate) jobs: Vec<JobRecord>,
    /// The cursor of the next page.
    pub(crate) next: Option<String>,
    pub(crate) memory: Share,
}

/// The jobs that run and that wait.
#[derive(Clone, Copy, Default)]
pub(crate) struct Load {
    pub(crate) running: u64,
    pub(crate) queued: u64,
}

/// Lists the jobs that were submitted last, newest start first.
pub(crate) async fn list(
    service: &Service,
    caller: &Caller,
    query: &JobQuery,
) -> Result<JobList, Error> {
    caller.require(Permission::JobsRead)?;
    let mut page = JobPage {
        filter: JobFilter::new(caller, query),
        limit: query.limit.min(LIMIT_MAX),
        jobs: BTreeMap::new(),
        finals: 0,
        census: None,
        memory: service.limits.memory.empty_share(caller.name()),
        uncharged: 0,
        is_out_of_memory: false,
    };
    page.filter.selection.shared = SharedContexts::of(service, caller).await?;
    let reads_history = page.filter.admits_final_jobs();
    if reads_history && page.filter.is_selective() {
        service.history.touch(service, &service.layout()?);
    }
    let mut live = BTreeSet::new();
    // Live ones first: a job that becomes final between the two reads is seen twice, never missed.
    for job in all_live(service).await? {
        live.extend(Uuid::try_parse(job.id.as_str()));
        if page.filter.admits_position(job.id.as_str()) && page.filter.admits(&job) {
            page.jobs.insert(job.id.to_string(), job);
        }
    }
    // Otherwise a job that was live a moment ago is shown as it was then.
    if reads_history {
        history::add_final(service, &mut page, &live).await?;
    }
    if page.is_out_of_memory {
        return Err(Overload::Memory.retry_after(1));
    }
    let mut jobs: Vec<_> = page.jobs.into_iter().rev().take(page.limit).collect();
    let last = jobs.last().filter(|_| jobs.len() == page.limit);
    let next = last.map(|(position, _)| position.clone());
    jobs.sort_by(|(_, a), (_, b)| (b.started, &b.id).cmp(&(a.started, &a.id)));
    let jobs = jobs.into_iter().map(|(_, job)| job).collect();
    Ok(JobList {
        jobs,
        next,
        memory: page.memory,
    })
}

/// The load of the jobs that the caller's list has.
pub(crate) async fn own_load(service: &Service, caller: &Caller) -> Result<Load, Error> {
    caller.require(Permission::JobsRead)?;
    let (mut load, jobs) = (Load::default(), all_live(service).await?);
    let shared = SharedContexts::of(service, caller).await?;
    jobs.iter()
        .filter(|job| caller.may_access(&job.user) || shared.contains(&job.context))
        .for_each(|job| load.add(job));
    Ok(load)
}

/// The load of each context, from the jobs of all users.
pub(crate) async fn loads(
    service: &Service,
    caller: &Caller,
) -> Result<BTreeMap<ContextId, Load>, Error> {
    caller.require(Permission::ContextsRead)?;
    let mut loads = BTreeMap::<_, Load>::new();
    for job in all_live(service).await? {
        loads.entry(job.context.clone()).or_default().add(&job);
    }
    Ok(loads)
}

impl Load {
    fn add(&mut self, job: &JobRecord) {
        self.running += u64::from(job.state == JobState::Running);
        self.queued += u64::from(job.state == JobState::Submitted && job.queued);
    }
}

/// The wanted jobs that have been found so far.
struct JobPage {
    filter: JobFilter,
    limit: usize,
    /// By position.
    jobs: BTreeMap<String, JobRecord>,
    finals: usize,
    /// For a count: every job that was passed, wanted or not.
    census: Option<BTreeMap<Uuid, Arc<JobClass>>>,
    /// For the final jobs, once they are more than a usual page.
    memory: Share,
    uncharged: usize,
    is_out_of_memory: bool,
}

impl JobPage {
    /// History is read backwards, so no job that is unread now can be on the page.
    const fn is_full(&self) -> bool {
        self.finals >= self.limit || self.is_out_of_memory
    }

    /// Counts a job twice, since it is also encoded.
    fn charge(&mut self, job: &JobRecord) {
        let entries = job
            .class_path
            .iter()
            .map(|entry| ENTRY_BYTES + entry.name.len());
        let error = job
            .error
            .iter()
            .map(|error| error.message.len() + error.stack.len());
        self.uncharged +=
            JOB_BYTES + 2 * (job.main_class.len() + entries.chain(error).sum::<usize>());
        if self.uncharged > UNCHARGED_BYTES_MAX {
            self.is_out_of_memory |= !self.memory.try_grow(std::mem::take(&mut self.uncharged));
        }
    }

    /// Takes a final job if it is wanted, in place of what it was a moment ago. Returns its class.
    fn see_final(&mut self, found: &Snapshot, key: &Key) -> Option<JobClass> {
        let class = record::<JobClass>(found, key, "a job")?.value;
        self.jobs.remove(key.name());
        if let (Some(census), Ok(position)) = (&mut self.census, Uuid::try_parse(key.name())) {
            census.insert(position, Arc::new(class.clone()));
        }
        if self.filter.admits_class(&class)
            && let Some(job) = record::<JobRecord>(found, key, "a job")
            && self.filter.admits(&job.value)
        {
            self.charge(&job.value);
            let position = key.name().to_owned();
            self.jobs.insert(position, without_payloads(job.value));
            self.finals += 1;
        }
        Some(class)
    }
}

/// What a list does not show is not kept for it: ten thousand jobs may have 16 KiB of each.
pub(in crate::service) fn without_payloads(job: JobRecord) -> JobRecord {
    JobRecord {
        config: Payload::Inline(String::new()),
        result: None,
        ..job
    }
}
