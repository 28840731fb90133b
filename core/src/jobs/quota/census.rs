//! Counts users' usage from the real records, one limited read at a time (Q3).
//!
//! # Rules
//!
//! **Q3** A count is not a snapshot. It reads Livy's objects, then their waiting statements, open
//! context operations, contexts, and their jobs. An item moves only in that direction and keeps its
//! name, so it is never missed, and counts once. A batch or session holds the places of what it has
//! yet to write. Only the job that closes an attached session is written without a place. A damaged
//! record has no known owner, and counts for no user.
//!
//! **Q7** The record of a quota of contexts or jobs has an *index*: the keys that the last count
//! found, and those admitted since. A count reads only these and the records that they point to, in
//! the order of Q3, so other users' work costs it nothing. The job that closes an attached session
//! is not in the index. After 32 admissions, a count removes what has ended.
//!
//! The index names the version of its record, so it becomes invalid when a server that does not
//! maintain it writes the record. A count lists the folders in that case, after a change of the
//! roster or the members (Q2), above 256 keys, and for a quota of bytes. It lists the contexts if
//! the outcome of a creation was deleted.

use super::demand::Demand;
use crate::identity::{CallId, ContextId, JobId};
use crate::planted::planted;
use crate::records::call::{CallOperation, CallOutcome, CallRecord, CallState};
use crate::records::context::{ContextRecord, ContextState};
use crate::records::data::DataRecord;
use crate::records::job::{BINARY_VERSIONS_MAX, BinaryRecord, BinaryVersion, JobRecord};
use crate::records::kind::RecordKind;
use crate::records::layout::Layout;
use crate::records::livy::{Kind, ObjectId, Statements};
use crate::records::quota::Resource;
use crate::records::uploads::UploadsRecord;
use crate::store::content::Content;
use crate::store::key::Key;
use crate::store::transaction::{Query, Snapshot};
use crate::time::Stamp;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

const PAGE_RECORDS: usize = 500;
/// How many job folders, or single records, one read requests.
const PARTS_PER_READ: usize = 32;

/// The items counted so far, and the remaining reads.
#[derive(Clone, Debug)]
pub(super) struct Census {
    layout: Layout,
    resources: BTreeSet<Resource>,
    /// The users to count; `None` for all users.
    users: Option<BTreeSet<String>>,
    reads: VecDeque<(Source, Query)>,
    /// The only job folders to read; `None` for those of all contexts.
    pub(super) job_folders: Option<BTreeSet<Key>>,
    /// By user and resource, the amount of each item.
    holdings: BTreeMap<(String, Resource), BTreeMap<String, u64>>,
    /// By user and resource, the records from which the next count can start.
    paths: BTreeMap<(String, Resource), BTreeSet<String>>,
    /// The records that are left to read by key; `None` if the folders are listed.
    leads: Option<BTreeSet<(Source, Key)>>,
    /// The binary that gets a new version.
    pub(super) binary: Option<Key>,
    /// The old version that the new one evicts, and its uploader. It is not in `holdings`.
    replaced: Option<(String, BinaryVersion)>,
    /// The contexts that may end without a further request, each with its user.
    departures: BTreeMap<ContextId, (String, Departure)>,
}

/// When a context ends by itself (Q9).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Departure {
    Stopping,
    /// After its job, because it is ad hoc.
    AfterItsJob,
}

impl Departure {
    fn of(context: &ContextRecord) -> Option<Self> {
        match context.state {
            _ if context.ending.is_some() => Some(Self::Stopping),
            ContextState::Stopping => Some(Self::Stopping),
            ContextState::Running if context.adhoc => Some(Self::AfterItsJob),
            _ => None,
        }
    }
}

/// The kind of records in a read, in the order in which items move between them.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Source {
    LivyObjects,
    /// This user's waiting statements.
    Statements(String),
    Calls,
    SettledCalls,
    Contexts,
    Jobs,
    Binaries,
    DataFiles,
    Uploads,
}

/// The part of a batch or session that is counted, and so all that a flight recording needs of it.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct LivyObject {
    id: ObjectId,
    owner: String,
    context: ContextId,
    job: Option<JobId>,
    context_name: String,
    owns_context: bool,
    driver: Option<Value>,
    planned: Option<PlannedJobId>,
    statements: Statements,
    end: Option<Value>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
struct PlannedJobId {
    id: JobId,
}

fn pages(folders: impl IntoIterator<Item = Key>) -> Query {
    folders.into_iter().fold(Query::default(), |all, folder| {
        all.with_page(folder, PAGE_RECORDS)
    })
}

impl Census {
    pub(super) fn new(
        layout: &Layout,
        resources: BTreeSet<Resource>,
        users: Option<BTreeSet<String>>,
    ) -> Self {
        let [contexts, jobs, bytes] = Resource::ALL.map(|resource| resources.contains(&resource));
        let has_calls = contexts;
        planted!(QuotaIgnoresRequested => let has_calls = false);
        let livy = Kind::ALL.map(|kind| layout.livy_objects(kind));
        let reads = [
            (contexts || jobs, Source::LivyObjects, pages(livy)),
            (has_calls, Source::Calls, pages([layout.calls()])),
            (
                contexts || jobs,
                Source::Contexts,
                pages([layout.contexts()]),
            ),
            (bytes, Source::Binaries, pages([layout.binaries()])),
            (bytes, Source::DataFiles, pages([layout.data_files()])),
            (bytes, Source::Uploads, pages([layout.uploads()])),
        ];
        let needed = reads.into_iter().filter(|(is_needed, ..)| *is_needed);
        Self {
            layout: layout.clone(),
            resources,
            users,
            reads: needed.map(|(_, source, query)| (source, query)).collect(),
            job_folders: None,
            holdings: BTreeMap::new(),
            paths: BTreeMap::new(),
            leads: None,
            binary: None,
            replaced: None,
            departures: BTreeMap::new(),
        }
    }

    /// Counts only the contexts and jobs that these paths lead to.
    pub(super) fn start_from<'a>(&mut self, paths: impl Iterator<Item = &'a String>) {
        self.reads.clear();
        self.leads = Some(BTreeSet::new());
        for path in paths {
            self.follow(self.layout.root().child(path));
        }
        self.plan_leads();
    }

    fn follow(&mut self, key: Key) {
        let source = match self.layout.kind_of(&key) {
            Some(RecordKind::LivyBatch | RecordKind::LivySession) => Source::LivyObjects,
            Some(RecordKind::Call) => Source::Calls,
            Some(RecordKind::Settled) => Source::SettledCalls,
            Some(RecordKind::Context) => Source::Contexts,
            Some(RecordKind::Job) => Source::Jobs,
            _ => return,
        };
        planted!(QuotaIgnoresRequested if source == Source::Calls => return);
        if let Some(leads) = &mut self.leads {
            leads.insert((source, key));
        }
    }

    /// Queues a read of the first keys in `leads`, once the earlier reads are done.
    fn plan_leads(&mut self) {
        if let Some(leads) = &mut self.leads
            && self.reads.is_empty()
            && let Some((source, _)) = leads.first().cloned()
        {
            let same = leads.iter().take_while(|(of, _)| *of == source);
            let count = same.take(PARTS_PER_READ).count();
            let keys = (0..count).filter_map(|_| leads.pop_first());
            let query = Query::keys(keys.map(|(_, key)| key));
            self.reads.push_back((source, query));
        }
    }

    /// The next read; `None` when all is counted.
    pub(super) fn query(&self) -> Option<Query> {
        self.reads.front().map(|(_, query)| query.clone())
    }

    /// Processes the result of [`Self::query`].
    pub(super) fn see(&mut self, found: &Snapshot) {
        let Some((source, query)) = self.reads.pop_front() else {
            return;
        };
        if let Some(next) = query.next_pages(found) {
            self.reads.push_front((source.clone(), next));
        }
        // A response may be shared with other reads.
        let is_requested = |key: &Key| {
            query.keys.contains(key) || query.pages.keys().any(|folder| key.is_in(folder))
        };
        let mut job_folders = Vec::new();
        let mut missing = BTreeSet::clone(&query.keys);
        for (key, stored) in found.records.iter().filter(|(key, _)| is_requested(key)) {
            if self
                .count(&source, key, &stored.value, found.stamp)
                .is_some()
            {
                missing.remove(key);
            }
            if source == Source::Contexts
                && self.leads.is_none()
                && self.resources.contains(&Resource::Jobs)
            {
                job_folders.push(self.layout.jobs(&ContextId::new(key.name())));
            }
        }
        if let Some(used) = &self.job_folders {
            job_folders.retain(|folder| used.contains(folder));
        }
        for folders in job_folders.chunks(PARTS_PER_READ) {
            let query = pages(folders.iter().cloned());
            self.reads.push_back((Source::Jobs, query));
        }
        if source == Source::Calls {
            for call in missing {
                self.follow(self.layout.settled(&CallId::new(call.name())));
            }
        } else if source == Source::SettledCalls && !missing.is_empty() {
            // The outcome of a creation was deleted, and its context may be a spare with any id.
            self.reads
                .push_back((Source::Contexts, pages([self.layout.contexts()])));
        }
        self.plan_leads();
    }

    /// The records from which the next count of one user's usage can start.
    pub(super) fn paths(&self, user: &str, resource: Resource) -> BTreeSet<String> {
        let paths = self.paths.get(&(user.to_owned(), resource));
        paths.cloned().unwrap_or_default()
    }

    /// One user's usage of a resource.
    pub(super) fn used(&self, user: &str, resource: Resource) -> u64 {
        let items = self.holdings.get(&(user.to_owned(), resource));
        let amounts = items.into_iter().flat_map(BTreeMap::values).copied();
        let replaced = self.replaced(user).filter(|_| resource == Resource::Bytes);
        amounts.fold(
            replaced.map_or(0, |version| version.bytes),
            u64::saturating_add,
        )
    }

    /// The version that is replaced, if it is this user's last copy of its content.
    fn replaced(&self, user: &str) -> Option<&BinaryVersion> {
        let (uploader, version) = self.replaced.as_ref()?;
        let items = self.holdings.get(&(user.to_owned(), Resource::Bytes));
        let has_copy = items.is_some_and(|items| items.contains_key(&version.hash));
        (uploader == user && !has_copy).then_some(version)
    }

    /// The bytes that `user` stops holding once the demand of `requester` is admitted.
    pub(super) fn freed(&self, user: &str, requester: &str, demand: &Demand) -> u64 {
        let returns = |hash: &String| user == requester && demand.id.as_ref() == Some(hash);
        let replaced = self
            .replaced(user)
            .filter(|version| !returns(&version.hash));
        replaced.map_or(0, |version| version.bytes)
    }

    /// The contexts of these users that may end by themselves, as many as one read can check.
    pub(super) fn departures(&self, users: &BTreeSet<String>) -> Vec<(Departure, ContextId)> {
        let own = self
            .departures
            .iter()
            .filter(|(_, (user, _))| users.contains(user));
        let mut own: Vec<_> = own.map(|(id, (_, how))| (*how, id.clone())).collect();
        own.sort();
        own.truncate(PARTS_PER_READ);
        own
    }

    /// Whether this user already holds the demanded item. Content that has not arrived yet matches
    /// any item of its size.
    pub(super) fn holds(&self, user: &str, demand: &Demand) -> bool {
        let items = self.holdings.get(&(user.to_owned(), demand.resource));
        let items = items.into_iter().flatten();
        let replaced = self
            .replaced(user)
            .map(|version| (&version.hash, &version.bytes));
        items.chain(replaced).any(|(id, amount)| match &demand.id {
            Some(wanted) => id == wanted,
            None => *amount == demand.amount,
        })
    }

    /// The users with any usage.
    pub(super) fn holders(&self) -> BTreeSet<&str> {
        self.holdings.keys().map(|(user, _)| &**user).collect()
    }

    fn count(&mut self, source: &Source, key: &Key, value: &Content, now: Stamp) -> Option<()> {
        match source {
            Source::LivyObjects => self.count_livy(key, value.read().ok()?),
            Source::Statements(user) => {
                let job = value.read::<PlannedJobId>().ok()?;
                self.add(user, Resource::Jobs, job.id.as_str(), 1);
            }
            Source::Calls | Source::SettledCalls => self.count_call(key, &value.read().ok()?),
            Source::Contexts => {
                let context = value.read::<ContextRecord>().ok()?;
                if !context.is_spare() {
                    self.add(&context.user, Resource::Contexts, &context.name, 1);
                    self.note_path(&context.user, Resource::Contexts, key);
                    if let Some(departure) = Departure::of(&context) {
                        self.departures
                            .insert(context.id, (context.user, departure));
                    }
                }
            }
            Source::Jobs => {
                let job = value.read::<JobRecord>().ok()?;
                if !job.state.is_final() {
                    self.add(&job.user, Resource::Jobs, job.id.as_str(), 1);
                    self.note_path(&job.user, Resource::Jobs, key);
                }
            }
            Source::Binaries => {
                let binary = value.read::<BinaryRecord>().ok()?;
                let gets_version = self.binary.as_ref() == Some(key);
                for (number, (version, uploader)) in (1..).zip(binary.uploads()) {
                    match uploader {
                        Some(user) if gets_version && number == BINARY_VERSIONS_MAX => {
                            self.replaced = Some((user, version.clone()));
                        }
                        Some(user) => {
                            self.add(&user, Resource::Bytes, &version.hash, version.bytes);
                        }
                        None => {}
                    }
                }
            }
            Source::DataFiles => {
                let file = value.read::<DataRecord>().ok()?;
                self.add(&file.user, Resource::Bytes, &file.object, file.bytes);
            }
            Source::Uploads => {
                let uploads = value.read::<UploadsRecord>().ok()?;
                for file in uploads.current(now) {
                    self.add(&uploads.user, Resource::Bytes, &file.hash, file.bytes);
                }
            }
        }
        Some(())
    }

    fn count_call(&mut self, key: &Key, call: &CallRecord) {
        let CallOperation::CreateContext { name, .. } = &call.operation else {
            return;
        };
        match &call.progress {
            CallState::Open => {
                self.add(&call.user, Resource::Contexts, name, 1);
                self.note_path(&call.user, Resource::Contexts, key);
            }
            CallState::Accepted { context, .. }
            | CallState::Settled {
                outcome:
                    CallOutcome::ContextCreated { context } | CallOutcome::ContextFailed { context, .. },
            } => self.follow(self.layout.context(context)),
            CallState::Settled { .. } => {}
        }
    }

    /// Counts a Livy object. It holds quota for the context and jobs that it has yet to write,
    /// because those writes are never refused.
    fn count_livy(&mut self, key: &Key, object: LivyObject) {
        let owner = object.owner;
        planted!(QuotaIgnoresLivy => return);
        if object.owns_context && self.is_counted(&owner, Resource::Contexts) {
            self.follow(match object.driver {
                Some(_) => self.layout.context(&object.context),
                None => self.layout.call(&CallId::new(object.context.as_str())),
            });
        }
        if let Some(job) = object
            .job
            .filter(|_| self.is_counted(&owner, Resource::Jobs))
        {
            self.follow(self.layout.job(&object.context, &job));
        }
        if object.end.is_some() {
            return;
        }
        self.note_path(&owner, Resource::Jobs, key);
        if object.owns_context && object.driver.is_none() {
            self.add(&owner, Resource::Contexts, &object.context_name, 1);
            self.note_path(&owner, Resource::Contexts, key);
        }
        if let Some(job) = object.planned.filter(|_| object.id.kind == Kind::Batch) {
            self.add(&owner, Resource::Jobs, job.id.as_str(), 1);
        }
        if !self.is_counted(&owner, Resource::Jobs) {
            return;
        }
        let statements = &object.statements;
        let waiting: Vec<Key> = (statements.submitted..statements.next)
            .filter(|number| !statements.cancelled.contains(number))
            .map(|number| self.layout.livy_statement(object.id.number, number))
            .collect();
        for keys in waiting.chunks(PARTS_PER_READ) {
            let query = Query::keys(keys.iter().cloned());
            self.reads
                .push_front((Source::Statements(owner.clone()), query));
        }
    }

    fn is_counted(&self, user: &str, resource: Resource) -> bool {
        self.resources.contains(&resource) && self.users.as_ref().is_none_or(|of| of.contains(user))
    }

    fn note_path(&mut self, user: &str, resource: Resource, key: &Key) {
        if self.is_counted(user, resource) {
            let paths = self.paths.entry((user.to_owned(), resource)).or_default();
            paths.extend(self.layout.path_of(key).map(str::to_owned));
        }
    }

    fn add(&mut self, user: &str, resource: Resource, id: &str, amount: u64) {
        if self.is_counted(user, resource) {
            let items = self.holdings.entry((user.to_owned(), resource));
            items.or_default().insert(id.to_owned(), amount);
        }
    }
}
