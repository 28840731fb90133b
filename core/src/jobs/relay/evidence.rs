//! What a server has seen of an attempt's records while it relayed them. It only saves reads: what
//! is missing here is read from the store, and is never taken as allowed.

use super::scope::Scope;
use crate::identity::JobId;
use crate::planted::planted;
use crate::records::context::OwnerRecord;
use crate::records::job::JobRecord;
use crate::store::key::Key;
use crate::store::transaction::{Query, Snapshot, Stored, Transaction, written};
use crate::time::{Stamp, Time};
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

/// How long a read of the `owner` record authorises operations without a fence. A driver stores the
/// end of its logs in this time (rule V4).
pub(super) const OWNERSHIP_VALID_FOR: Duration = Duration::from_secs(30);
const JOB_BYTES_MAX: usize = 128 << 10;
const RECENT_MAX: usize = 32;

#[derive(Clone, Debug, Default)]
pub(super) struct Evidence {
    owner: Option<Arc<Stored>>,
    /// When the context was last seen to be this attempt's, or free for it.
    confirmed: Option<Time>,
    /// Intent numbers only rise, so this never changes back.
    has_ended: bool,
    /// The store's time at the last response.
    clock: (Time, Stamp),
    /// The oldest live jobs, which run first.
    jobs: BTreeMap<Key, Arc<Stored>>,
    job_bytes: usize,
    /// Other jobs that proved to be the context's.
    proved: VecDeque<JobId>,
    /// The records of the data files that were read last, by their objects.
    files: VecDeque<(String, Key)>,
}

impl Evidence {
    /// Takes the result of a query that includes the `owner` record.
    pub(super) fn see(&mut self, now: Time, scope: &Scope, query: &Query, snapshot: &Snapshot) {
        self.clock = (now, snapshot.stamp);
        self.see_owner(now, scope, snapshot.records.get(&scope.owner));
        if query
            .pages
            .get(&scope.jobs)
            .is_some_and(|page| page.after.is_empty())
        {
            self.jobs.clear();
            self.job_bytes = 0;
        }
        let keys = query.keys.iter().chain(snapshot.records.keys());
        for key in keys.filter(|key| key.is_in(&scope.jobs)) {
            self.see_job(key, snapshot.records.get(key).cloned());
        }
    }

    /// Takes a fenced transaction that was committed.
    pub(super) fn see_commit(&mut self, now: Time, scope: &Scope, made: &Transaction, at: Stamp) {
        self.clock = (now, at);
        if !self.has_ended {
            self.confirmed = Some(now);
        }
        for (key, stored) in written(made, at) {
            if key == scope.owner {
                self.owner = stored.map(Arc::new);
            } else if key.is_in(&scope.jobs) {
                self.see_job(&key, stored.map(Arc::new));
                // Its log may follow after a server has removed a refused job.
                let job = JobId::new(key.name());
                if !self.proved.contains(&job) {
                    remember(&mut self.proved, job);
                }
            }
        }
    }

    /// Whether a job is the context's, by what is known or by its records in `snapshot`.
    pub(super) fn proves(&mut self, scope: &Scope, job: &JobId, snapshot: &Snapshot) -> bool {
        let [live, done] = places(scope, job);
        if self.jobs.contains_key(&live) || self.proved.contains(job) {
            return true;
        }
        let is_own = snapshot.records.contains_key(&live)
            || snapshot
                .records
                .get(&done)
                .is_some_and(|done| is_own_job(scope, done));
        planted!(RelayProvesAnyJob if snapshot.records.contains_key(&done) => return true);
        if is_own {
            remember(&mut self.proved, job.clone());
        }
        is_own
    }

    pub(super) fn see_file(&mut self, object: String, key: Key) {
        remember(&mut self.files, (object, key));
    }

    pub(super) fn file_of(&self, object: &str) -> Option<Key> {
        let file = self.files.iter().find(|(known, _)| known == object);
        file.map(|(_, key)| key.clone())
    }

    pub(super) fn is_current(&self, now: Time) -> bool {
        self.confirmed
            .is_some_and(|at| now.since(at) < OWNERSHIP_VALID_FOR)
    }

    pub(super) const fn has_ended(&self) -> bool {
        self.has_ended
    }

    pub(super) fn store_time(&self, now: Time) -> Stamp {
        self.clock.1.after(now.since(self.clock.0))
    }

    pub(super) fn record(&self, scope: &Scope, key: &Key) -> Option<&Stored> {
        match *key == scope.owner {
            true => self.owner.as_deref(),
            false => self.jobs.get(key).map(Arc::as_ref),
        }
    }

    pub(super) fn jobs(&self) -> impl Iterator<Item = &Stored> {
        self.jobs.values().map(Arc::as_ref)
    }

    fn see_owner(&mut self, now: Time, scope: &Scope, stored: Option<&Arc<Stored>>) {
        let is_own = |owner: &OwnerRecord| {
            owner.intent == scope.attempt.intent
                && owner
                    .owner
                    .as_ref()
                    .is_none_or(|owner| owner.driver == scope.attempt.driver)
        };
        match stored.map(|stored| stored.value.read::<OwnerRecord>()) {
            Some(Ok(owner)) if is_own(&owner) && !self.has_ended => self.confirmed = Some(now),
            // A damaged record neither grants nor revokes.
            Some(Err(_)) => {}
            Some(Ok(_)) | None => self.has_ended = true,
        }
        self.owner = stored.cloned();
    }

    fn see_job(&mut self, key: &Key, stored: Option<Arc<Stored>>) {
        let old = match stored {
            Some(stored) => {
                self.job_bytes += stored.value.len();
                self.jobs.insert(key.clone(), stored)
            }
            None => self.jobs.remove(key),
        };
        self.job_bytes -= old.map_or(0, |old| old.value.len());
        while self.job_bytes > JOB_BYTES_MAX
            && let Some((_, newest)) = self.jobs.pop_last()
        {
            self.job_bytes -= newest.value.len();
        }
    }
}

/// Where a job of this context is stored: while it is live, and after its end.
pub(super) fn places(scope: &Scope, job: &JobId) -> [Key; 2] {
    [scope.jobs.child(job.as_str()), scope.layout.done(job)]
}

pub(super) fn is_own_job(scope: &Scope, stored: &Stored) -> bool {
    stored
        .value
        .read::<JobRecord>()
        .is_ok_and(|job| job.context == scope.attempt.context)
}

fn remember<T>(recent: &mut VecDeque<T>, new: T) {
    recent.truncate(RECENT_MAX - 1);
    recent.push_front(new);
}
