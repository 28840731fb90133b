//! Applies reads of the jobs, and decides what to do with each job (rule J2).
//!
//! spark-jobserver validates JVM jobs before it answers, and Python jobs afterwards. Doyen
//! validates all jobs first, so that clients can tell a bad configuration (400) from a failed run.
//! Answering 202 at once would break the clients of JVM jobs. An *exception* in `validate` is a job
//! error, not a refusal. The record marks such a job `never_ran`, so that a retry with the same
//! idempotency key gets the same response.
//!
//! # Rules
//!
//! **J2** The driver assigns a job a slot, has it validated and advances it, under its fence. A 202
//! response means that the record exists, and that the job has passed validation or is queued.
//! While jobs are queued, servers queue further ones themselves, on credit from the driver.
//!
//! A slot whose job has ended is free only when that end is stored, and a new job may wait for it.
//! Only as many jobs wait as the slots can start in five store timeouts (4 s), at two round trips
//! for each job, or three under a restart policy. A round trip is the baseline, or a longer level
//! time (A9). Further jobs are queued or refused, because on a distant store they would start after
//! their clients' timeouts. Each user's first waiting job is exempt.
//!
//! A slow store delivers jobs together that were sent apart. So if a round trip takes more than
//! 100 ms, and no more jobs wait than there are slots, they are not refused for busy slots while a
//! job's number is being stored, or for one round trip after a start.

use super::attempt::Engine;
use super::ending::Reason;
use super::env::{Env, read_record};
use super::listing::{Rest, Scope};
use super::moving::holds_jobs;
use super::queue::{Queue, queue_of};
use super::restart::first_stage;
use super::slots::{Job, Jobs, Outcome, Stage, WAITING_MAX};
use crate::identity::JobId;
use crate::output::{Effect, Output};
use crate::planted::planted;
use crate::records::drain::MOVE_ERROR_CLASS;
use crate::records::job::{JobError, JobRecord, JobRefusal, JobState};
use crate::store::Versioned;
use crate::store::key::Key;
use crate::store::transaction::{Page, Query, Snapshot};
use crate::time::Time;
use std::collections::BTreeSet;
use std::time::Duration;

/// The commits in sequence for which a short job holds its slot: its start and its end. Under a
/// restart policy its number comes first.
const SLOT_ROUND_TRIPS: u32 = 2;
/// A job waits for at most so many store timeouts for slots whose jobs have ended.
const SLOT_WAIT_TIMEOUTS: u32 = 5;
/// A store is slow if a round trip is longer than its timeout divided by this.
const SLOW_STORE_DIVISOR: u32 = 8;

/// How many jobs may wait for slots that only wait for the store. Behind more of them, on a distant
/// store, every job would start after its client's timeout.
fn places_behind_slots(slots: usize, env: &Env) -> usize {
    let wait = env.config.times().store_timeout() * SLOT_WAIT_TIMEOUTS;
    let held = env.window.round_trip() * (SLOT_ROUND_TRIPS + u32::from(env.policy.is_some()));
    let places = (wait.as_millis() * slots as u128).checked_div(held.as_millis());
    places
        .and_then(|places| usize::try_from(places).ok())
        .unwrap_or(usize::MAX)
}

impl Jobs {
    /// Applies a read of these jobs and of those in doubt. A version older than the known one comes
    /// from a stale response and is ignored.
    pub(super) fn observe(&mut self, found: &Snapshot, read: u64, scope: &Scope, env: &mut Env) {
        let folder = env.keys.jobs.clone();
        let mut present = BTreeSet::new();
        let places = queue_of(env).saturating_add(WAITING_MAX);
        let mut places = places.saturating_sub(self.waiting());
        let mut has_all = true;
        for (key, stored) in found.in_folder(&folder) {
            let record = match read_record::<JobRecord>(found, key, "a job") {
                Ok(Some(record)) => record,
                Ok(None) => continue,
                Err(error) => {
                    // The record is unreadable but exists: a known job continues, and its next
                    // write repairs the record.
                    let id = JobId::new(key.name());
                    if let Some(job) = self.table.get_mut(&id) {
                        job.version = job.version.max(stored.version);
                    }
                    present.insert(id);
                    env.warn_of(key, error.to_string());
                    continue;
                }
            };
            if record.value.id.as_str() != key.name() {
                let text = format!("record `{key}` says that it is job {}", record.value.id);
                env.warn_of(key, text);
                continue;
            }
            present.insert(record.value.id.clone());
            has_all &= self.on_job_found(record, &mut places, env);
        }
        let expected: Vec<JobId> = match scope {
            Scope::Page(page) => {
                let next = next_page(page, &folder, found);
                let last = next.as_ref().map(|next| next.after.clone());
                env.listing.turn(match next {
                    _ if !has_all => Rest::OfPage,
                    Some(next) => Rest::Behind(next),
                    None => Rest::Nothing,
                });
                self.known_between(&page.after, last.as_deref())
            }
            Scope::Named(named) => {
                self.more |= !has_all;
                named.union(&self.requested).cloned().collect()
            }
        };
        for id in expected.iter().filter(|id| !present.contains(*id)) {
            let done = found.records.contains_key(&env.layout.done(id));
            self.on_job_missing(id, done, env);
        }
        if matches!(scope, Scope::Named(_)) {
            for (id, job) in &mut self.table {
                let was_due = job.await_read.take_if(|awaited| *awaited <= read).is_some();
                if was_due && !self.requested.contains(id) {
                    job.await_read = Some(env.listing.name(id));
                }
            }
            self.requested.clear();
        }
    }

    /// The known jobs in the key range of a page. Jobs in doubt are read by name instead.
    fn known_between(&self, after: &str, last: Option<&str>) -> Vec<JobId> {
        let is_there = |id: &str| id > after && last.is_none_or(|last| id <= last);
        let known = self.table.iter();
        let known = known.filter(|(id, job)| job.await_read.is_none() && is_there(id.as_str()));
        known.map(|(id, _)| id.clone()).collect()
    }

    /// Adds or updates a job that was read; `false` if there is no room for it.
    fn on_job_found(&mut self, found: Versioned<JobRecord>, places: &mut usize, env: &Env) -> bool {
        let id = found.value.id.clone();
        if self.has_ended(&id) {
            return true;
        }
        self.seen = true;
        if let Some(job) = self.table.get_mut(&id) {
            if found.version < job.version {
                return true;
            }
            let kill = job.record.kill || found.value.kill;
            job.version = found.version;
            job.record = found.value;
            job.record.kill = kill;
            if job.write.is_none() && matches!(job.record.state, JobState::Refused { .. }) {
                self.settle(&id);
            }
            return true;
        }
        let stage = match found.value.state {
            JobState::Submitted | JobState::Running => first_stage(&found.value, env),
            JobState::Refused { .. } | JobState::Finished | JobState::Error | JobState::Killed => {
                return true;
            }
        };
        if *places == 0 {
            return false;
        }
        if stage == Stage::Waiting {
            *places = places.saturating_sub(1);
        }
        if found.value.queued {
            self.credits.taken();
        }
        self.table
            .insert(id, Job::new(found.value, found.version, stage));
        true
    }

    /// Handles a job whose record is gone: its end was stored, or another process removed it.
    fn on_job_missing(&mut self, id: &JobId, done: bool, env: &mut Env) {
        let requested = self.requested.contains(id);
        let Some(job) = self.table.get_mut(id) else {
            return;
        };
        if job.write.is_some() {
            return;
        }
        if done {
            self.settle(id);
            return;
        }
        match &job.stage {
            Stage::Waiting | Stage::Numbering => {
                self.table.remove(id);
            }
            Stage::Refusing(_) => self.settle(id),
            Stage::Started | Stage::Running | Stage::Ending(_) if !requested => {
                job.await_read = Some(env.listing.name(id));
            }
            Stage::Started | Stage::Running => {
                job.stage = Stage::Vanished;
                job.record.kill = true;
                let key = env.layout.job(&env.launch.context, id);
                env.warn_of(
                    &key,
                    format!("`{key}` was removed while the job runs: killed"),
                );
            }
            Stage::Ending(_) => {
                let key = env.layout.job(&env.launch.context, id);
                env.warn_of(
                    &key,
                    format!("`{key}` was removed before its end was stored"),
                );
                self.settle(id);
            }
            Stage::Vanished => {}
        }
    }

    /// The waiting jobs that get the free slots, out of `slots` in total.
    fn next_to_start(&mut self, slots: usize) -> BTreeSet<JobId> {
        planted!(SlotTooMany if slots > 0 => let slots = slots.saturating_add(1));
        let free = slots.saturating_sub(self.slots_in_use());
        let waits = |job: &&Job| {
            let is_killed = job.record.kill;
            planted!(KillForgotten => let is_killed = false);
            job.stage == Stage::Waiting && !is_killed
        };
        let waiting = self.table.values().filter(waits).map(|job| &job.record);
        self.turns.choose(waiting, free)
    }

    /// Until when a few jobs wait for slots that were just taken, which short jobs free at once.
    fn bunch_end(&mut self, slots: usize, starting: usize, env: &Env) -> Option<Time> {
        let round_trip = env.window.round_trip();
        if round_trip <= env.config.times().store_timeout() / SLOW_STORE_DIVISOR {
            return None;
        }
        let is_starting =
            |job: &Job| job.stage == Stage::Numbering && env.now >= job.restarts.not_before;
        if starting > 0 || self.table.values().any(is_starting) {
            self.last_start = env.now;
        }
        let end = self.last_start.after(round_trip);
        let is_bunch = (1..=slots).contains(&self.waiting().saturating_sub(starting));
        (is_bunch && env.now < end).then_some(end)
    }

    /// Decides about every job, in order of their ids.
    pub(super) fn decide(&mut self, engine: Engine, reason: Option<&Reason>, env: &mut Env) {
        let max = env.config.limits().jobs_per_context;
        let slots = usize::try_from(max).unwrap_or(usize::MAX);
        let blocked = self.is_blocked();
        planted!(StartsWhileBlocked => let blocked = false);
        let holds = holds_jobs(env);
        let may_start = engine.is_ready() && !blocked && reason.is_none() && !holds;
        let starting = self.next_to_start(if may_start { slots } else { 0 });
        let busy = self.busy().saturating_add(starting.len());
        let is_full = self.slots_in_use().saturating_add(starting.len()) >= slots;
        let mut places = places_behind_slots(slots, env);
        let mut waiting_users = BTreeSet::new();
        let mut queue = Queue::default();
        let stays = |job: &&Job| job.is_queued() && !starting.contains(&job.record.id);
        let queued = self.table.values().filter(stays);
        queued.for_each(|job| queue.add(&job.record));
        let leaves_jobs = reason.is_some_and(|reason| reason.is_restartable(env));
        let bunch_end = self.bunch_end(slots, starting.len(), env);
        self.next_due = bunch_end;
        for (id, job) in &mut self.table {
            job.apply_time_limit(env.now);
            let mut backoff_end = None;
            let is_killed = job.record.kill;
            planted!(KillForgotten => let is_killed = false);
            match job.stage {
                Stage::Waiting | Stage::Numbering if is_killed => {
                    let outcome = Outcome::killed(id, "not started", env.stamp());
                    job.stage = Stage::Ending(outcome);
                }
                Stage::Waiting | Stage::Numbering if reason.is_some() => {
                    let end = reason.filter(|_| !leaves_jobs);
                    job.stage = end.map_or(Stage::Waiting, |reason| reason.unstarted(job, env));
                }
                Stage::Numbering if env.now < job.restarts.not_before => {
                    backoff_end = Some(job.restarts.not_before);
                }
                Stage::Numbering if job.is_numbered() && !blocked => job.start(env),
                Stage::Waiting => {
                    if starting.contains(id) {
                        job.take_slot(self.time_limit, env);
                    } else if engine.is_ready() && !blocked && !job.is_queued() {
                        // Users take turns, so a user's first job does not wait for a backlog (Q6).
                        let is_first = waiting_users.insert(job.record.user.clone());
                        let has_no_place = is_full && places == 0 && !is_first;
                        let has_no_slot = busy >= slots || has_no_place;
                        places = places.saturating_sub(1);
                        if (has_no_slot || holds) && queue.has_room(&job.record, env) {
                            queue.add(&job.record);
                            job.queues = true;
                        } else if has_no_place || (has_no_slot && bunch_end.is_none()) {
                            job.stage = Stage::Refusing(JobRefusal::NoSlots { max });
                        }
                    }
                }
                Stage::Started | Stage::Running | Stage::Vanished => {
                    if job.record.kill && !job.kill_sent && engine.is_ready() {
                        job.kill_sent = true;
                        let job = id.clone();
                        env.outbox.push(Output::Effect(Effect::KillJob { job }));
                    }
                }
                Stage::Numbering | Stage::Refusing(_) | Stage::Ending(_) => {}
            }
            let dues = [self.next_due, backoff_end, job.time_limit_due()];
            self.next_due = dues.into_iter().flatten().min();
        }
        self.queue = queue;
        self.resume_listing(env);
    }

    /// Reads on once there is room for the jobs that were left in the store.
    fn resume_listing(&mut self, env: &mut Env) {
        if self.waiting() < queue_of(env).saturating_add(WAITING_MAX / 2) {
            env.listing.resume();
            if std::mem::take(&mut self.more) {
                env.listing.mark();
            }
        }
    }
}

impl Job {
    /// Under a restart policy the number of an attempt is stored before it starts, so that no two
    /// attempts have the same one (J6).
    fn take_slot(&mut self, time_limit: Option<Duration>, env: &mut Env) {
        self.start_time_limit(time_limit, env);
        self.slot_taken = Some(env.stamp());
        let is_numbered_first = env.policy.is_some() || self.record.supervision().is_some();
        planted!(StartsUnnumbered => let is_numbered_first = false);
        if is_numbered_first {
            self.stage = Stage::Numbering;
        } else {
            self.start(env);
        }
    }

    fn start(&mut self, env: &mut Env) {
        self.stage = Stage::Started;
        planted!(KillForgotten => self.kill_sent |= self.record.kill);
        let job = Box::new(self.record.clone());
        env.outbox.push(Output::Effect(Effect::StartJob { job }));
    }
}

/// The next page, if there is one.
fn next_page(page: &Page, folder: &Key, found: &Snapshot) -> Option<Page> {
    let mut requested = Query::default();
    requested.pages.insert(folder.clone(), page.clone());
    requested.next_pages(found)?.pages.remove(folder)
}

/// The error of a job whose context ended unexpectedly.
pub(super) fn termination_error(env: &Env, cause: Option<&JobError>) -> JobError {
    let cause = cause.cloned().unwrap_or_default();
    if cause.error_class == MOVE_ERROR_CLASS {
        return cause;
    }
    JobError {
        message: format!("Unexpected termination of context {}", env.launch.context),
        ..cause
    }
}
