//! The list of jobs: the live ones of all live contexts, then the history hour by hour.

pub mod activity;
mod filter;
mod history;
mod index;
mod live;
mod prefix;
pub mod search;

pub(crate) use index::HistoryIndex;
pub(crate) use live::all_live;
pub use prefix::IdPrefix;

use crate::grants::SharedContexts;
use crate::limits::Share;
use crate::selection::{Criteria, Search};
use crate::{Error, Overload, Service};
use doyen_auth::Permission;
use doyen_auth::caller::Caller;
use doyen_core::identity::ContextId;
use doyen_core::records::job::{JobRecord, JobState, Payload};
use doyen_core::records::job_kind::JobKind;
use doyen_core::store::key::Key;
use doyen_core::store::transaction::Snapshot;
use doyen_core::time::Stamp;
use doyen_stores::records::record;
use filter::{JobClass, JobFilter};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use uuid::Uuid;

/// The maximum number of jobs of one answer, whatever `limit` says.
const LIMIT_MAX: usize = 10_000;
/// The memory of a listed job and of each entry of its class path, without their texts.
const JOB_BYTES: usize = 1_500;
const ENTRY_BYTES: usize = 200;
/// The API has reserved this much for any list.
const UNCHARGED_BYTES_MAX: usize = 1 << 20;

/// What the last list found. Unless that had no use for a listing of folders, the next one begins it
/// a round trip early. No result depends on this.
#[derive(Default)]
pub(crate) struct Hints {
    had_few_contexts: AtomicBool,
    /// The newest hours filled its page.
    was_full_early: AtomicBool,
}

/// Which jobs to list.
#[derive(Default)]
pub struct JobQuery {
    pub criteria: Criteria,
    /// In the main class, the name of a binary or that of the context.
    pub name: Search,
    pub kinds: Kinds,
    /// Started at or after this time.
    pub since: Option<Stamp>,
    /// Started before this time.
    pub until: Option<Stamp>,
    /// With it the list also has jobs that are visible only by their id (rule J3).
    pub id: Option<IdPrefix>,
    /// From the previous page.
    pub cursor: Option<Uuid>,
    pub limit: usize,
}

/// Which kinds of job a list has.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Kinds {
    #[default]
    All,
    AllButStatements,
    Applications,
    Queries,
    Statements,
    /// Job classes and executables.
    Classes,
}

impl Kinds {
    const fn admit(self, kind: JobKind<'_>) -> bool {
        match self {
            Self::All => true,
            Self::AllButStatements => !matches!(kind, JobKind::Statement),
            Self::Applications => kind.is_application(),
            Self::Queries => matches!(kind, JobKind::Query),
            Self::Statements => matches!(kind, JobKind::Statement),
            Self::Classes => matches!(kind, JobKind::Job(_)),
        }
    }
}

/// One page of jobs, without their configurations and results.
pub struct JobList {
    pub jobs: Vec<JobRecord>,
    /// The cursor of the next page.
    pub next: Option<String>,
    pub memory: Share,
}

/// The jobs that run and that wait.
#[derive(Clone, Copy, Default)]
pub struct Load {
    pub running: u64,
    pub queued: u64,
}

/// Lists the jobs that were submitted last, newest start first.
pub async fn list(service: &Service, caller: &Caller, query: &JobQuery) -> Result<JobList, Error> {
    let page = JobPage::read(service, JobFilter::new(caller, query), query.limit).await?;
    Ok(page.into_list())
}

/// The load of the jobs that the caller's list has.
pub async fn own_load(service: &Service, caller: &Caller) -> Result<Load, Error> {
    caller.require(Permission::JobsRead)?;
    let (jobs, shared) = tokio::try_join!(all_live(service), SharedContexts::of(service, caller))?;
    let mut load = Load::default();
    jobs.iter()
        .filter(|job| caller.may_access(&job.user) || shared.contains(&job.context))
        .for_each(|job| load.add(job));
    Ok(load)
}

/// The load of each context, from the jobs of all users.
pub async fn loads(service: &Service, caller: &Caller) -> Result<BTreeMap<ContextId, Load>, Error> {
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
    /// For the ended jobs, once they are more than a usual page.
    memory: Share,
    uncharged: usize,
    is_out_of_memory: bool,
}

impl JobPage {
    async fn read(service: &Service, filter: JobFilter, limit: usize) -> Result<Self, Error> {
        let caller = &filter.selection.caller.clone();
        caller.require(Permission::JobsRead)?;
        let mut page = Self {
            filter,
            limit: limit.min(LIMIT_MAX),
            jobs: BTreeMap::new(),
            finals: 0,
            census: None,
            memory: service.limits.memory.empty_share(caller.name()),
            uncharged: 0,
            is_out_of_memory: false,
        };
        let reads_history = page.filter.admits_ended_jobs();
        if reads_history && page.filter.is_selective() {
            service.history.touch(service, &service.layout()?);
        }
        let mut live = BTreeSet::new();
        // Live ones first: a job that ends between the two reads is seen twice, never missed.
        let (jobs, shared) =
            tokio::try_join!(all_live(service), SharedContexts::of(service, caller))?;
        page.filter.selection.shared = shared;
        for job in jobs {
            live.extend(Uuid::try_parse(job.id.as_str()));
            if page.filter.admits_position(job.id.as_str()) && page.filter.admits(&job) {
                page.jobs.insert(job.id.to_string(), job);
            }
        }
        // Otherwise a job that was live a moment ago is shown as it was then.
        if reads_history {
            history::add_ended(service, &mut page, &live).await?;
        }
        if page.is_out_of_memory {
            // The next charge, and what the API has reserved.
            if page.memory.could_ever_grow(4 * UNCHARGED_BYTES_MAX) {
                return Err(Overload::Memory.retry_after(1));
            }
            let text =
                "these jobs do not fit doyen.request-memory: lower `limit`, and follow the cursor";
            return Err(Error::Invalid(text.to_owned()));
        }
        Ok(page)
    }

    fn into_list(self) -> JobList {
        let next = self.last_position().map(str::to_owned);
        let mut jobs: Vec<_> = self.jobs.into_values().rev().take(self.limit).collect();
        jobs.sort_by(|a, b| (b.started, &b.id).cmp(&(a.started, &a.id)));
        JobList {
            jobs,
            next,
            memory: self.memory,
        }
    }

    /// The position of the oldest job on the page, if that is full.
    fn last_position(&self) -> Option<&str> {
        let last = self.jobs.keys().nth_back(self.limit.checked_sub(1)?);
        last.map(String::as_str)
    }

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

    /// Takes an ended job if it is wanted, in place of what it was a moment ago. Returns its class.
    fn see_ended(&mut self, snapshot: &Snapshot, key: &Key) -> Option<JobClass> {
        let class = record::<JobClass>(snapshot, key, "a job")?.value;
        self.jobs.remove(key.name());
        if let (Some(census), Ok(position)) = (&mut self.census, Uuid::try_parse(key.name())) {
            census.insert(position, Arc::new(class.clone()));
        }
        if self.filter.admits_class(&class)
            && let Some(job) = record::<JobRecord>(snapshot, key, "a job")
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
pub(crate) fn without_payloads(job: JobRecord) -> JobRecord {
    JobRecord {
        config: Payload::Inline(String::new()),
        result: None,
        ..job
    }
}
