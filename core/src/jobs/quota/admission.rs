//! Decides whether one transaction fits its user's quotas (Q1, Q2, Q5, Q7, Q9, Q10).
//!
//! | it reads | then |
//! |---|---|
//! | the quotas' records | admitted, if every bound has room |
//! | the real records (`census`) | admitted, if every count has room |
//! | the quotas' records again, and those of the transaction | refused, unless any has changed |
//!
//! # Rules
//!
//! **Q1** Each user or role has one record for each limited resource, which is never deleted. A
//! transaction that creates something also writes the record of every quota that applies, under the
//! version that was read before the usage was judged. So of two requests for the last place, the
//! store refuses one, which is then judged again. A server lets its own requests for one record
//! take turns.
//!
//! **Q2** The record holds an upper bound of the usage: the last count, plus all that was admitted
//! since. A request that fits the quota by that bound raises it. Otherwise the usage is counted,
//! and the count replaces the bound. The usage is also counted if the role's members have changed,
//! or if the roster has, because a server of the earlier roster may not have had the quota.
//!
//! **Q4** A role's members are those that the server's files name, and those in its record. An
//! admitted request adds its user to the record if the login has the role, and removes the user if
//! not.
//!
//! **Q5** Before a refusal, the server reads the quotas' records and those of the transaction
//! again. If a quota's record has changed, it judges again. If the store would refuse the
//! transaction anyway, the request goes on as after that refusal: so a retry finds the object of
//! its key (C5). After a commit with an unknown outcome, a full quota gives the answer *unknown*
//! (W4).
//!
//! **Q9** A context counts until it has ended. Contexts that are stopping, and running ad-hoc
//! contexts without a live job, will end soon. If they would make room, the request is judged again
//! after a pause, for up to a third of the time that it had left. It holds no turn meanwhile. The
//! read of Q5 finds the jobs of up to 32 such contexts.

use super::census::{Census, Departure};
use super::demand::{Demand, UnknownKind, paths_of};
use crate::identity::ContextId;
use crate::planted::planted;
use crate::records::cluster::Generation;
use crate::records::job::JobRecord;
use crate::records::layout::Layout;
use crate::records::quota::{Account, Exceeded, Quota, QuotaIndex, QuotaRecord, Relief, Resource};
use crate::store::key::Key;
use crate::store::model::over_bounds;
use crate::store::own::encode;
use crate::store::transaction::{Operation, Query, Snapshot, Transaction, TransactionId, Version};
use crate::time::Stamp;
use std::collections::BTreeSet;

/// Above this many users, a role's record drops those without usage. Their next request adds them
/// again.
const USERS_KEPT: usize = 256;
/// A larger index is dropped, because every admission writes it.
const INDEX_PATHS_MAX: usize = 256;
/// After this many admissions, a count removes ended contexts and jobs from the index.
const INDEX_ADMISSIONS_MAX: usize = 32;
/// How many jobs of an ad-hoc context are read to decide whether it is about to stop.
const ADHOC_JOBS_MAX: usize = 2;

/// The admission of one transaction.
#[derive(Clone, Debug)]
pub(crate) struct Admission {
    layout: Layout,
    user: String,
    generation: Generation,
    operations: Vec<Operation>,
    guards: Vec<Guard>,
    stage: Stage,
    /// The store's time when the quotas' records were read.
    now: Stamp,
}

/// One limit, and its record as it was read.
#[derive(Clone, Debug)]
struct Guard {
    quota: Quota,
    demand: Demand,
    limit: u64,
    key: Key,
    version: Option<Version>,
    record: QuotaRecord,
}

#[derive(Clone, Debug)]
enum Stage {
    Bounds,
    Counting(Box<Census>),
    /// Confirming a refusal, with the contexts whose end may make room.
    Confirming(Exceeded, Vec<(Departure, ContextId)>),
    /// The demand of this operation is unknown, so the transaction is never admitted.
    Refusing(usize),
}

/// The result of an admission. A further read restarts the admission.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    /// Commit [`Admission::transaction`].
    Admitted,
    /// The store would refuse the transaction at this operation. Reporting that lets a retry find
    /// the object of its idempotency key, even if that object fills the quota.
    Conflict(usize),
    Exceeded(Exceeded),
}

impl Guard {
    fn applies_to(&self, user: &str) -> bool {
        let is_recorded = || self.record.users.contains(user);
        self.quota.members.contains(user) || self.quota.is_member.unwrap_or_else(is_recorded)
    }

    /// Whether the bound and the index cover all users who count.
    fn covers(&self, user: &str, generation: Generation) -> bool {
        let record = &self.record;
        self.version.is_some()
            && record.generation >= generation
            && record.members_digest == self.quota.members_digest
            && record.users.contains(user)
    }

    /// Whether the demand is admitted without a count.
    fn has_room(&self, user: &str, generation: Generation) -> bool {
        let record = &self.record;
        self.covers(user, generation)
            && record.index.as_ref().is_none_or(|index| index.admitted < INDEX_ADMISSIONS_MAX)
            && record.bound.saturating_add(self.demand.amount) <= self.limit
            // Only a count shows whether content that is recorded only in a sum is being uploaded
            // again.
            && !(self.is_new_today() && (record.recent.has_sums() || self.full_until().is_some()))
    }

    /// Whether the demand adds to the last day's uploads, assuming that its user does not hold it.
    fn is_new_today(&self) -> bool {
        self.demand
            .swept_object()
            .is_some_and(|object| !self.record.recent.names(object))
    }

    fn full_until(&self) -> Option<Stamp> {
        self.record
            .recent
            .full_until(self.demand.amount, self.limit)
    }

    fn note_upload(&mut self, now: Stamp) {
        if let Some(object) = self.demand.swept_object() {
            self.record.recent.add(object, self.demand.amount, now);
        }
    }

    fn counted_users(&self, user: &str) -> BTreeSet<String> {
        let known = self.quota.members.union(&self.record.users).cloned();
        known.chain([user.to_owned()]).collect()
    }

    /// Replaces the bound with the count plus the demand.
    fn recount(&mut self, user: &str, census: &Census, now: Stamp) -> Result<(), Exceeded> {
        let resource = self.demand.resource;
        let users = self.counted_users(user);
        let used = users.iter().map(|user| census.used(user, resource));
        let used = used.fold(0, u64::saturating_add);
        planted!(QuotaLeaks => let used = used.max(self.record.bound));
        let is_held = census.holds(user, &self.demand);
        let requested = if is_held { 0 } else { self.demand.amount };
        let freed = users
            .iter()
            .map(|other| census.freed(other, user, &self.demand));
        let bound = used.saturating_sub(freed.sum()).saturating_add(requested);
        let exceeded = |used, relief| Exceeded {
            subject: self.quota.subject.clone(),
            resource,
            limit: self.limit,
            used,
            requested,
            relief,
        };
        if bound > self.limit && !is_held {
            return Err(exceeded(used, None));
        }
        let is_new_today = self.is_new_today();
        if let Some(until) = self.full_until().filter(|_| is_new_today && !is_held) {
            let relief = Some(Relief::UploadsAge(until));
            return Err(exceeded(self.record.recent.bytes(), relief));
        }
        if !(is_held && is_new_today) {
            self.note_upload(now);
        }
        let record = &mut self.record;
        if record.users.len() > USERS_KEPT {
            record.users.retain(|user| census.used(user, resource) > 0);
        }
        // Record even a configured member: another server's configuration may not name that user
        // yet.
        record.users.insert(user.to_owned());
        record.members_digest.clone_from(&self.quota.members_digest);
        record.bound = bound;
        let paths = users.iter().flat_map(|user| census.paths(user, resource));
        record.index = (resource != Resource::Bytes).then(|| QuotaIndex {
            paths: paths.collect(),
            ..QuotaIndex::default()
        });
        Ok(())
    }
}

impl Admission {
    /// `None` if the transaction creates nothing that these quotas limit.
    pub(crate) fn of(
        layout: &Layout,
        account: &Account,
        generation: Generation,
        transaction: &Transaction,
    ) -> Option<Self> {
        let mut admission = match Demand::of(layout, &transaction.operations) {
            Ok(demands) => Self::new(layout, account, generation, &demands)?,
            Err(UnknownKind(operation)) => Self {
                stage: Stage::Refusing(operation),
                ..Self::with_guards(layout, account, generation, Vec::new())
            },
        };
        admission.operations.clone_from(&transaction.operations);
        Some(admission)
    }

    pub(super) fn new(
        layout: &Layout,
        account: &Account,
        generation: Generation,
        demands: &[Demand],
    ) -> Option<Self> {
        let guard = |quota: &Quota, demand: &Demand| {
            Some(Guard {
                limit: *quota.limits.get(&demand.resource)?,
                key: layout.quota(quota, demand.resource),
                quota: quota.clone(),
                demand: demand.clone(),
                version: None,
                record: QuotaRecord::default(),
            })
        };
        let of_demand = |demand| {
            account
                .quotas
                .iter()
                .filter_map(move |quota| guard(quota, demand))
        };
        let guards: Vec<Guard> = demands.iter().flat_map(of_demand).collect();
        (!guards.is_empty()).then(|| Self::with_guards(layout, account, generation, guards))
    }

    fn with_guards(
        layout: &Layout,
        account: &Account,
        generation: Generation,
        guards: Vec<Guard>,
    ) -> Self {
        Self {
            layout: layout.clone(),
            user: account.user.clone(),
            generation,
            operations: Vec::new(),
            guards,
            stage: Stage::Bounds,
            now: Stamp(0),
        }
    }

    /// Makes the upload a version of this binary.
    pub(super) fn set_binary(&mut self, binary: &Key) {
        for guard in &mut self.guards {
            guard.demand.binary = Some(binary.clone());
        }
    }

    /// The quota records that it will write. Admissions that share one conflict.
    pub(crate) fn contended(&self) -> impl Iterator<Item = &Key> {
        let applying = self
            .guards
            .iter()
            .filter(|guard| guard.applies_to(&self.user));
        applying.map(|guard| &guard.key)
    }

    /// The transaction's own operations. Those of the quotas follow them.
    pub(crate) fn operations(&self) -> &[Operation] {
        &self.operations
    }

    /// The next read.
    pub(crate) fn query(&self) -> Query {
        let guards = self.guards.iter().map(|guard| guard.key.clone());
        match &self.stage {
            Stage::Bounds => Query::keys(guards),
            Stage::Refusing(_) => Query::keys(self.operations.iter().map(Operation::key).cloned()),
            Stage::Counting(census) => census.query().unwrap_or_default(),
            Stage::Confirming(_, departures) => {
                let own = self
                    .operations
                    .iter()
                    .map(|operation| operation.key().clone());
                let adhoc = departures
                    .iter()
                    .filter(|(how, _)| *how == Departure::AfterItsJob);
                adhoc.fold(Query::keys(guards.chain(own)), |query, (_, context)| {
                    query.with_page(self.layout.jobs(context), ADHOC_JOBS_MAX)
                })
            }
        }
    }

    /// Processes the result of [`Self::query`]; `None` if it needs another read.
    pub(crate) fn see(&mut self, found: &Snapshot) -> Option<Verdict> {
        match std::mem::replace(&mut self.stage, Stage::Bounds) {
            Stage::Bounds => self.see_bounds(found),
            Stage::Refusing(operation) => {
                self.stage = Stage::Refusing(operation);
                Some(Verdict::Conflict(operation))
            }
            Stage::Counting(mut census) => {
                census.see(found);
                if census.query().is_some() {
                    self.stage = Stage::Counting(census);
                    return None;
                }
                self.see_count(&census)
            }
            Stage::Confirming(mut exceeded, departures) => {
                let ending = departures.iter().filter(|(how, context)| {
                    *how == Departure::Stopping || !self.has_live_job(context, found)
                });
                let ending = u64::try_from(ending.count()).unwrap_or_default();
                if ending > 0 && exceeded.used.saturating_sub(ending) < exceeded.limit {
                    exceeded.relief = Some(Relief::ContextsEnd);
                }
                Some(self.confirm(found, exceeded))
            }
        }
    }

    fn has_live_job(&self, context: &ContextId, found: &Snapshot) -> bool {
        let folder = self.layout.jobs(context);
        let mut jobs = found.in_folder(&folder);
        jobs.any(|(_, job)| {
            job.value
                .read::<JobRecord>()
                .is_ok_and(|job| !job.state.is_final())
        })
    }

    /// The admitted transaction, with the writes of its quotas.
    pub(crate) fn transaction(&self, id: TransactionId) -> Transaction {
        let transaction = self.with_indexes_up_to(INDEX_PATHS_MAX, id);
        match over_bounds(&transaction) {
            Some(_) => self.with_indexes_up_to(0, transaction.id),
            None => transaction,
        }
    }

    fn with_indexes_up_to(&self, paths_max: usize, id: TransactionId) -> Transaction {
        let mut transaction = Transaction::new(id);
        transaction.operations.clone_from(&self.operations);
        for guard in &self.guards {
            let mut record = guard.record.clone();
            // A user who has left a role no longer counts for it (Q4).
            if !guard.applies_to(&self.user) && !record.users.remove(&self.user) {
                continue;
            }
            if let Some(index) = &mut record.index {
                let resource = guard.demand.resource;
                index
                    .paths
                    .extend(paths_of(&self.layout, resource, &self.operations));
                index.admitted = index.admitted.saturating_add(1);
                index.version = guard.version.map_or(Version(0), Version::next);
            }
            record.index.take_if(|index| index.paths.len() > paths_max);
            if paths_max == 0 {
                record.recent.keep_names(0);
            }
            let key = guard.key.clone();
            let record = encode(&record);
            transaction = match guard.version {
                Some(version) => transaction.put(key, record, version),
                None => transaction.create(key, record),
            };
            planted!(QuotaUnguarded => transaction = transaction.unguarded(&guard.key));
        }
        transaction
    }

    fn see_bounds(&mut self, found: &Snapshot) -> Option<Verdict> {
        self.now = found.stamp;
        for guard in &mut self.guards {
            let stored = found.records.get(&guard.key);
            guard.version = stored.map(|stored| stored.version);
            // A damaged record covers no user, so a count follows and repairs it.
            let record = stored.and_then(|stored| stored.value.read().ok());
            guard.record = record.unwrap_or_default();
            guard.record.recent.expire(found.stamp);
            guard
                .record
                .index
                .take_if(|index| Some(index.version) != guard.version);
        }
        let user = &self.user;
        let generation = self.generation;
        let full = self
            .guards
            .iter()
            .filter(|guard| guard.applies_to(user) && !guard.has_room(user, generation));
        let resources: BTreeSet<Resource> =
            full.clone().map(|guard| guard.demand.resource).collect();
        if resources.is_empty() {
            return self.see_count(&Census::new(&self.layout, resources, None));
        }
        let indexes: Option<Vec<&QuotaIndex>> = full
            .clone()
            .map(|guard| {
                guard
                    .record
                    .index
                    .as_ref()
                    .filter(|_| guard.covers(user, generation))
            })
            .collect();
        let users = full.flat_map(|guard| guard.counted_users(user)).collect();
        let mut census = Census::new(&self.layout, resources, Some(users));
        census.binary = self
            .guards
            .iter()
            .find_map(|guard| guard.demand.binary.clone());
        if let Some(indexes) = indexes {
            census.start_from(indexes.into_iter().flat_map(|index| &index.paths));
        }
        self.stage = Stage::Counting(Box::new(census));
        None
    }

    /// Decides on the demand. `census` has the counts for the guards without room.
    fn see_count(&mut self, census: &Census) -> Option<Verdict> {
        let user = &self.user;
        let generation = self.generation;
        for guard in self
            .guards
            .iter_mut()
            .filter(|guard| guard.applies_to(user))
        {
            if guard.has_room(user, generation) {
                guard.record.bound += guard.demand.amount;
                guard.note_upload(self.now);
            } else if let Err(exceeded) = guard.recount(user, census, self.now) {
                let departures = match exceeded.resource {
                    Resource::Contexts => census.departures(&guard.counted_users(user)),
                    Resource::Jobs | Resource::Bytes => Vec::new(),
                };
                self.stage = Stage::Confirming(exceeded, departures);
                return None;
            } else {
                guard.record.generation = generation;
            }
        }
        Some(Verdict::Admitted)
    }

    /// Confirms a refusal. If nothing was admitted during the count, all counted items existed
    /// together at its start.
    fn confirm(&self, found: &Snapshot, exceeded: Exceeded) -> Verdict {
        let version_of = |key: &Key| found.records.get(key).map(|stored| stored.version);
        let fails = |operation: &Operation| match operation {
            Operation::CheckAbsent { key } | Operation::Create { key, .. } => {
                version_of(key).is_some()
            }
            Operation::Check { key, version } => version_of(key) != Some(*version),
            Operation::Put { key, version, .. } | Operation::Delete { key, version } => {
                version_of(key).is_none_or(|found| version.is_some_and(|wanted| wanted != found))
            }
        };
        let conflict = self.operations.iter().position(fails);
        planted!(QuotaRefusesRetry => let conflict = None);
        let has_changed =
            |guard: &Guard| guard.applies_to(&self.user) && version_of(&guard.key) != guard.version;
        let is_overtaken = self.guards.iter().any(has_changed);
        match conflict.or(is_overtaken.then_some(self.operations.len())) {
            Some(operation) => Verdict::Conflict(operation),
            None => Verdict::Exceeded(exceeded),
        }
    }
}
