//! Advances all batches and sessions, one step at a time (L8).
//!
//! It lists the objects once, and then follows change notifications. To catch missed ones, it
//! periodically reads the counters and each object that is not released.
//!
//! # Rules
//!
//! **L8** Every server follows all objects, because the singleton holder may be of a release that
//! does not. The holder acts on a notification at once. The others act a second later, when they
//! mostly find nothing left to do. A server lists the objects when it starts. To catch missed
//! notifications, it reads the counters every 10 s, and each object that is not released every
//! 30 s, or every 5 s while the object waits for something.

use super::lifecycle::{self, Next};
use super::view::{ObjectView, ReadResult, Reader, context_keys, find};
use super::writer::Writer;
use crate::jobs::task::{Reply, Step, Task, found};
use crate::planted::planted;
use crate::records::livy::{CounterRecord, Kind, ObjectId, ObjectRecord};
use crate::store::key::Key;
use crate::store::transaction::{Change, CommitOutcome, FOLDER_RECORDS_MAX, Query, Snapshot};
use crate::store::{RecordError, decode};
use crate::time::{Stamp, Time};
use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::mem::{replace, take};
use std::time::Duration;

const PAGE_RECORDS: usize = 200;
/// The pause after a failure of the store.
const FAILURE_PAUSE: Duration = Duration::from_millis(250);
/// The pause after a commit that was refused.
const CONFLICT_PAUSE: Duration = Duration::from_millis(5);
/// This many refusals in a row are not a race: a record is missing or blocks the commit.
const CONFLICTS_MAX: u32 = 50;
/// The pause after a damaged record.
const DAMAGE_PAUSE: Duration = Duration::from_secs(300);

/// A [`Reconciler`]'s request to its host.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ReconcilerRequest {
    /// Return the store's notifications since the last response. Wait at most this long for the
    /// first one.
    Await(Duration),
    /// Log this warning, and respond at once.
    Warn(String),
}

/// The response to a [`ReconcilerRequest`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Notifications {
    /// The changes in the store.
    pub changes: Vec<Change>,
    /// Whether this server holds the singleton.
    pub is_holder: bool,
}

/// The task that advances all objects. It never ends.
#[derive(Debug)]
pub struct Reconciler {
    writer: Writer,
    folders: [(Kind, Key); 2],
    stage: Stage,
    /// The pause before it acts; zero on the holder.
    delay: Duration,
    /// The counters' next numbers; empty until all objects were listed.
    numbers: BTreeMap<Kind, u32>,
    poll_at: Time,
    /// Since when every read has succeeded.
    observed_since: Option<Time>,
    followed: BTreeMap<ObjectId, FollowedObject>,
    due: BTreeSet<(Time, ObjectId)>,
    watchers: BTreeMap<Key, BTreeSet<ObjectId>>,
    /// Released objects, by the store's time of their next step.
    resting: BTreeSet<(Stamp, ObjectId)>,
}

#[derive(Debug)]
enum Stage {
    Idle,
    Polling,
    /// Listing the objects, with the counter values that were read before.
    Listing(Query, BTreeMap<Kind, u32>),
    Following(ObjectId),
}

/// An object that is not resting.
#[derive(Debug)]
struct FollowedObject {
    reader: Reader,
    due: Option<Time>,
    watches: Vec<Key>,
    conflicts: u32,
}

type Action = Step<ReconcilerRequest, Infallible>;

impl Reconciler {
    /// A reconciler that knows no object yet.
    #[must_use]
    pub fn new(writer: Writer) -> Self {
        Self {
            folders: Kind::ALL.map(|kind| (kind, writer.layout.livy_objects(kind))),
            stage: Stage::Idle,
            delay: writer.policy.standby_delay,
            numbers: BTreeMap::new(),
            poll_at: Time::ZERO,
            observed_since: None,
            followed: BTreeMap::new(),
            due: BTreeSet::new(),
            watchers: BTreeMap::new(),
            resting: BTreeSet::new(),
            writer,
        }
    }

    /// Schedules a read of an object no later than `at`.
    fn plan(&mut self, id: ObjectId, at: Time) {
        let followed = self.followed.entry(id).or_insert_with(|| FollowedObject {
            reader: Reader::new(id, None),
            due: None,
            watches: Vec::new(),
            conflicts: 0,
        });
        if followed.due.is_none_or(|due| at < due) {
            if let Some(later) = followed.due.replace(at) {
                self.due.remove(&(later, id));
            }
            self.due.insert((at, id));
        }
    }

    fn watch(&mut self, id: ObjectId, keys: Vec<Key>) {
        let Some(followed) = self.followed.get_mut(&id) else {
            return;
        };
        for key in replace(&mut followed.watches, keys.clone()) {
            let watchers = self.watchers.entry(key.clone()).or_default();
            watchers.remove(&id);
            if watchers.is_empty() {
                self.watchers.remove(&key);
            }
        }
        for key in keys {
            self.watchers.entry(key).or_default().insert(id);
        }
    }

    fn forget(&mut self, id: ObjectId) {
        self.watch(id, Vec::new());
        self.followed.remove(&id);
    }

    fn id_of(&self, key: &Key) -> Option<ObjectId> {
        let (kind, _) = self.folders.iter().find(|(_, folder)| key.is_in(folder))?;
        Some(kind.id(key.name().parse().ok()?))
    }

    fn notified(&mut self, now: Time, notifications: Notifications) {
        self.delay = match notifications.is_holder {
            true => Duration::ZERO,
            false => self.writer.policy.standby_delay,
        };
        for change in notifications.changes {
            let ids: Vec<ObjectId> = match &change {
                Change::Everything => {
                    self.poll_at = now;
                    self.followed.keys().copied().collect()
                }
                Change::Record(key) => {
                    let watchers = self.watchers.get(key).into_iter().flatten().copied();
                    watchers.chain(self.id_of(key)).collect()
                }
            };
            for id in ids {
                self.plan(id, now.after(self.delay));
            }
        }
    }

    /// Starts the next read that is due, or waits.
    fn begin(&mut self, now: Time) -> Action {
        if now >= self.poll_at {
            self.stage = Stage::Polling;
            let counters = Kind::ALL.map(|kind| self.writer.layout.livy_counter(kind));
            return Step::Read(Query::keys(counters));
        }
        match self.due.first().copied().filter(|(at, _)| *at <= now) {
            Some((at, id)) => {
                self.due.remove(&(at, id));
                self.read(id)
            }
            None => self.idle(now),
        }
    }

    fn idle(&self, now: Time) -> Action {
        let next = self
            .due
            .first()
            .map_or(self.poll_at, |(at, _)| self.poll_at.min(*at));
        Step::Request(ReconcilerRequest::Await(next.since(now)))
    }

    fn read(&mut self, id: ObjectId) -> Action {
        let Some(followed) = self.followed.get_mut(&id) else {
            return Step::Wait(Duration::ZERO);
        };
        (followed.due, self.stage) = (None, Stage::Following(id));
        Step::Read(followed.reader.query(&self.writer.layout))
    }

    fn polled(&mut self, now: Time, found: &Snapshot) -> Result<Action, RecordError> {
        self.poll_at = now.after(self.writer.policy.poll_interval);
        while let Some((_, id)) = self
            .resting
            .first()
            .copied()
            .filter(|(at, _)| *at <= found.stamp)
        {
            self.resting.pop_first();
            self.plan(id, now.after(self.delay));
        }
        let mut numbers = BTreeMap::new();
        let mut listing = Query::default();
        for (kind, folder) in self.folders.clone() {
            let key = self.writer.layout.livy_counter(kind);
            let counter = find::<CounterRecord>(found, &key, "a counter")?;
            let next = counter.map_or(0, |counter| counter.value.next);
            numbers.insert(kind, next);
            let new = self.numbers.get(&kind).map(|known| *known..next);
            planted!(ListsNoObjects => let new = new.or(Some(0..0)));
            match new.filter(|new| new.len() <= FOLDER_RECORDS_MAX) {
                Some(new) => {
                    new.for_each(|number| self.plan(kind.id(number), now.after(self.delay)));
                }
                None if next > 0 => listing = listing.with_page(folder, PAGE_RECORDS),
                None => {}
            }
        }
        let listing = Some(listing).filter(|listing| !listing.pages.is_empty());
        Ok(self.list(now, listing, numbers))
    }

    fn list(&mut self, now: Time, pages: Option<Query>, numbers: BTreeMap<Kind, u32>) -> Action {
        let Some(query) = pages else {
            self.numbers = numbers;
            return self.idle(now);
        };
        self.stage = Stage::Listing(query.clone(), numbers);
        Step::Read(query)
    }

    fn on_page(&mut self, now: Time, found: &Snapshot) {
        for (key, stored) in found.records.iter() {
            let Some(id) = self.id_of(key) else {
                continue;
            };
            // A damaged record is reported when it is followed.
            let record = decode::<ObjectRecord>(key, "a batch or session", stored).ok();
            match record.and_then(|record| lifecycle::due(&record.value, &self.writer.policy)) {
                Some(due) => _ = self.resting.insert((due, id)),
                None => self.plan(id, now.after(self.delay)),
            }
        }
    }

    fn follow(&mut self, now: Time, id: ObjectId, found: &Snapshot) -> Result<Action, RecordError> {
        let Some(followed) = self.followed.get_mut(&id) else {
            return Ok(self.idle(now));
        };
        let view = match followed.reader.see(&self.writer.layout, found)? {
            ReadResult::Complete(view) => view,
            // Requeue it behind the other due objects, in case it keeps changing.
            ReadResult::Incomplete => {
                self.plan(id, now);
                return Ok(self.idle(now));
            }
            ReadResult::Absent => {
                self.forget(id);
                return Ok(self.idle(now));
            }
        };
        let observed = now.since(self.observed_since.unwrap_or(now));
        let policy = self.writer.policy;
        match lifecycle::next(&view, &mut self.writer, observed)? {
            Next::Commit(transaction) => {
                self.stage = Stage::Following(id);
                return Ok(Step::Commit(transaction));
            }
            Next::Wait => self.wait(now, &view, true, policy.waiting_interval),
            Next::Run(expiry) => {
                let wait = expiry.unwrap_or(Duration::MAX).min(policy.running_interval);
                self.wait(now, &view, id.kind == Kind::Batch, wait);
            }
            Next::Rest(due) => {
                self.forget(id);
                self.resting.insert((due, id));
            }
        }
        Ok(self.idle(now))
    }

    fn wait(&mut self, now: Time, view: &ObjectView, awaits_job: bool, wait: Duration) {
        let layout = &self.writer.layout;
        let record = &view.object.value;
        let mut keys = context_keys(layout, record);
        let job = record.job.as_ref().filter(|_| awaits_job);
        keys.extend(job.map(|job| layout.done(job)));
        self.watch(record.id, keys);
        self.plan(record.id, now.after(wait).after(self.delay));
    }

    fn was_read(&mut self, now: Time, stage: Stage, found: Option<Snapshot>) -> Action {
        let Some(found) = found else {
            self.observed_since = None;
            match stage {
                Stage::Following(id) => self.plan(id, now),
                Stage::Idle | Stage::Polling | Stage::Listing(..) => self.poll_at = now,
            }
            return Step::Wait(FAILURE_PAUSE);
        };
        self.observed_since.get_or_insert(now);
        let action = match stage {
            Stage::Idle => Ok(self.idle(now)),
            Stage::Polling => self.polled(now, &found),
            Stage::Listing(query, numbers) => {
                self.on_page(now, &found);
                Ok(self.list(now, query.next_pages(&found), numbers))
            }
            Stage::Following(id) => self
                .follow(now, id, &found)
                .inspect_err(|_| self.plan(id, now.after(DAMAGE_PAUSE))),
        };
        action.unwrap_or_else(|error| Step::Request(ReconcilerRequest::Warn(error.to_string())))
    }

    fn committed(&mut self, now: Time, id: ObjectId, outcome: &CommitOutcome) -> Action {
        let Some(followed) = self.followed.get_mut(&id) else {
            return self.idle(now);
        };
        let conflicts = take(&mut followed.conflicts);
        let pause = match outcome {
            CommitOutcome::Committed { .. } => Duration::ZERO,
            CommitOutcome::Refused { .. } => {
                followed.conflicts = conflicts.saturating_add(1);
                match conflicts < CONFLICTS_MAX {
                    true => CONFLICT_PAUSE.saturating_add(self.delay),
                    false => self.writer.policy.waiting_interval,
                }
            }
            CommitOutcome::Unknown | CommitOutcome::NotSent { .. } => FAILURE_PAUSE,
        };
        self.plan(id, now.after(pause));
        self.idle(now)
    }
}

impl Task for Reconciler {
    type Request = ReconcilerRequest;
    type Response = Notifications;
    type Outcome = Infallible;

    fn next(&mut self, now: Time, reply: Reply<Notifications>) -> Action {
        let action = match (reply, replace(&mut self.stage, Stage::Idle)) {
            (Reply::Response(notifications), _) => {
                self.notified(now, notifications);
                self.begin(now)
            }
            (Reply::Read(outcome), stage) => self.was_read(now, stage, found(outcome)),
            (Reply::Committed(outcome), Stage::Following(id)) => self.committed(now, id, &outcome),
            (Reply::Resumed | Reply::Committed(_), _) => self.idle(now),
        };
        #[cfg(debug_assertions)]
        self.check_invariants();
        action
    }
}

#[cfg(debug_assertions)]
impl Reconciler {
    fn check_invariants(&self) {
        for (key, objects) in self.watchers.iter().take(crate::invariants::SCANNED_MAX) {
            assert!(!objects.is_empty(), "a watch ends with its last object");
            for id in objects.iter().take(crate::invariants::SCANNED_MAX) {
                let followed = self.followed.get(id);
                assert!(followed.is_some_and(|object| object.watches.contains(key)));
            }
        }
    }
}
