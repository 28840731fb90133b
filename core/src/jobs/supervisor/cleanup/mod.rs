//! Deletes expired history: ended jobs, ended contexts and settled calls after `dao-cleanup-after`,
//! their idempotency keys a day after their end, and jobs that were refused in place and whose
//! gateway died (rules C5, J3).
//!
//! History is stored in one folder per hour (C1), so a pass scans the hours, newest first. Passes
//! run two minutes after a take-over and then every hour; once a day a pass goes far back. None of
//! this is urgent: at most one store operation is in flight, scans are a second apart, and an hour
//! that cannot be read even in smaller pages is left to a later pass. A long-lived record is stored
//! under the hour of its id, far back; an index under the hour of its end points to it
//! ([`crate::records::long_lived`]).
//!
//! | stage | waits for |
//! |---|---|
//! | `Scanning` | a page of each folder of an hour |
//! | `ReadingLinks` | the idempotency keys, last names and jobs linked to a batch of expired records |
//! | `Deleting` | the commit that deletes the batch, under the singleton's fence (W2) |
//! | `Confirming` | a read that shows whether a commit with an unknown outcome was applied (W4) |
//!
//! The holder's host sweeps the objects of the binary store that no record references, because it
//! can list them: see [`crate::records::orphans`].

mod expired;

use super::{Supervisor, SupervisorOp};
use crate::jobs::purpose::{NodeHandle, Purpose};
use crate::output::{Effect, Output};
use crate::planted::planted;
use crate::records::call::KeyRecord;
use crate::records::context::NameRecord;
use crate::records::layout::Layout;
use crate::store::decode;
use crate::store::key::Key;
use crate::store::own::encode;
use crate::store::transaction::{CommitOutcome, Query, ReadOutcome, Snapshot, Transaction};
use crate::time::Time;
use expired::{Item, Rules};
use std::collections::VecDeque;
use std::time::Duration;

/// This, [`FAR_EVERY`] and [`SCAN_PACE`] shrink with the interval of the passes.
const FIRST_AFTER: Duration = Duration::from_secs(120);
const FAR_EVERY: Duration = Duration::from_secs(24 * 3_600);
/// The pauses between the scans of two hours, and between two transactions.
const SCAN_PACE: Duration = Duration::from_secs(1);
const DELETE_PACE: Duration = Duration::from_millis(100);
/// The items per transaction. Each deletes at most three records, which stays below the limit on
/// operations (W6).
const ITEMS_AT_ONCE: usize = 40;

/// The store operation in flight.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
enum Stage {
    #[default]
    Idle,
    Scanning(u64, Query),
    ReadingLinks(Vec<Item>),
    Deleting(Vec<Item>),
    Confirming(Vec<Item>),
}

/// The progress of the current pass.
#[derive(Clone, Debug, Default)]
pub(super) struct Cleanup {
    next: Option<Time>,
    /// When the next pass is due, once one has begun.
    next_pass: Option<Time>,
    next_far: Option<Time>,
    /// The hours that this pass has yet to scan.
    hours: VecDeque<u64>,
    /// The partly read hour, and the query for its next pages.
    unread: Option<(u64, Query)>,
    /// The expired items of the pages read last; the page size limits their number.
    items: VecDeque<Item>,
    /// This many items are deleted one by one, because the store refused a transaction with them.
    retried_singly: usize,
    stage: Stage,
}

impl Supervisor {
    pub(super) fn clean_up(&mut self, node: &mut NodeHandle<'_>) {
        let now = node.now();
        let due = *self
            .cleanup
            .next
            .get_or_insert_with(|| now.after(node.cleanup_times().scale(FIRST_AFTER)));
        if self.cleanup.stage != Stage::Idle || now < due {
            return;
        }
        let Some(layout) = node.layout() else {
            self.cleanup
                .rest(now, node.cleanup_times().scale(SCAN_PACE));
            return;
        };
        if !self.cleanup.items.is_empty() {
            self.link(node);
            return;
        }
        if let Some((hour, query)) = self.cleanup.unread.take() {
            self.scan(node, hour, query);
            return;
        }
        let rules = rules(node);
        if self.cleanup.hours.is_empty()
            && self.cleanup.begin_pass(now, node.cleanup_times().interval)
        {
            let far = self.cleanup.next_far.is_none_or(|at| now >= at);
            if far {
                self.cleanup.next_far = Some(now.after(node.cleanup_times().scale(FAR_EVERY)));
            }
            self.cleanup.hours = rules.hours(far);
        }
        let Some(hour) = self.cleanup.hours.pop_front() else {
            self.cleanup.next = self.cleanup.next_pass;
            return;
        };
        // A pass that is far back lets the next one go first, since the recent hours fill the store.
        let near = rules.hours(false);
        if near.back().is_some_and(|oldest| hour < *oldest)
            && self.cleanup.begin_pass(now, node.cleanup_times().interval)
        {
            let far = std::mem::replace(&mut self.cleanup.hours, near);
            self.cleanup.hours.extend(far);
        }
        self.scan(node, hour, rules.scan(&layout, hour));
    }

    pub(super) fn cleanup_deadline(&self) -> Option<Time> {
        self.cleanup
            .next
            .filter(|_| self.cleanup.stage == Stage::Idle)
    }

    pub(super) fn cleanup_was_read(&mut self, node: &mut NodeHandle<'_>, outcome: &ReadOutcome) {
        let stage = std::mem::take(&mut self.cleanup.stage);
        self.cleanup
            .rest(node.now(), node.cleanup_times().scale(SCAN_PACE));
        let (Some(layout), ReadOutcome::Snapshot(found)) = (node.layout(), outcome) else {
            // The store is unavailable, or the pages were too large.
            if let Stage::Scanning(hour, query) = stage {
                self.cleanup.unread = in_smaller_pages(query).map(|query| (hour, query));
            }
            return;
        };
        match stage {
            Stage::Idle | Stage::Deleting(_) => {}
            Stage::Scanning(hour, query) => {
                self.cleanup.unread = query.next_pages(found).map(|next| (hour, next));
                let (items, damaged) = rules(node).expired(&layout, hour, found);
                if let Some(error) = damaged {
                    node.warn(&error);
                }
                self.cleanup.items = items;
                self.cleanup.retried_singly = 0;
                if !self.cleanup.items.is_empty() {
                    self.link(node);
                }
            }
            Stage::ReadingLinks(items) => self.delete(node, &layout, items, found),
            Stage::Confirming(mut items) => {
                // The read does not show whether expiries were applied. The sweep deletes their
                // objects.
                items.retain(|item| item.expiry.is_none());
                let left = |item: &Item| removed(item).any(|key| found.records.contains_key(key));
                if !items.iter().any(left) {
                    delete_objects(node, items);
                }
            }
        }
    }

    pub(super) fn cleanup_committed(&mut self, node: &mut NodeHandle<'_>, outcome: &CommitOutcome) {
        let Stage::Deleting(items) = std::mem::take(&mut self.cleanup.stage) else {
            return;
        };
        self.cleanup.rest(node.now(), DELETE_PACE);
        match outcome {
            CommitOutcome::Committed { .. } => {
                // Only the store limits how fast refusals are written, so delete them without a
                // pause.
                if items.iter().any(|item| item.is_refusal) {
                    self.cleanup.rest(node.now(), Duration::ZERO);
                }
                delete_objects(node, items);
            }
            CommitOutcome::Unknown => {
                let query = Query::keys(items.iter().flat_map(removed).cloned());
                if !query.keys.is_empty() {
                    self.cleanup.stage = Stage::Confirming(items);
                    self.read(node, query);
                }
            }
            // A record changed meanwhile. Retry one by one, so that it does not block the others.
            CommitOutcome::Refused { operation } if *operation > 0 && items.len() > 1 => {
                self.cleanup.retried_singly = items.len();
                for item in items.into_iter().rev() {
                    self.cleanup.items.push_front(item);
                }
            }
            CommitOutcome::Refused { .. } | CommitOutcome::NotSent { .. } => {
                self.cleanup
                    .rest(node.now(), node.cleanup_times().scale(SCAN_PACE));
            }
        }
    }

    fn scan(&mut self, node: &mut NodeHandle<'_>, hour: u64, query: Query) {
        self.cleanup.stage = Stage::Scanning(hour, query.clone());
        self.read(node, query);
    }

    /// Reads the records linked to the next items, or deletes the items at once if there are none.
    fn link(&mut self, node: &mut NodeHandle<'_>) {
        let items = self.cleanup.take_some();
        let query = Query::keys(items.iter().flat_map(Item::links).cloned());
        if query.keys.is_empty() {
            if let Some(layout) = node.layout() {
                self.delete(node, &layout, items, &Snapshot::default());
            }
            return;
        }
        self.cleanup.stage = Stage::ReadingLinks(items);
        self.read(node, query);
    }

    fn delete(
        &mut self,
        node: &mut NodeHandle<'_>,
        layout: &Layout,
        items: Vec<Item>,
        found: &Snapshot,
    ) {
        self.cleanup.rest(node.now(), DELETE_PACE);
        let Some(mut transaction) = node.fenced() else {
            return;
        };
        let guards = transaction.operations.len();
        let rules = rules(node);
        let mut deleted = Vec::new();
        for item in items {
            let callback = item.expiry.as_ref().map(|expiry| &expiry.callback);
            if callback.is_some_and(|callback| found.records.contains_key(callback)) {
                continue;
            }
            let item = if item.place.is_some() {
                match rules.placed(layout, &item, found) {
                    None => {
                        self.cleanup.add_hour(item.hour);
                        continue;
                    }
                    // The job's idempotency key has not been read yet.
                    Some(placed) if placed.job.is_some() => {
                        self.cleanup.items.push_back(placed);
                        continue;
                    }
                    Some(orphan) => orphan,
                }
            } else {
                item
            };
            transaction = remove(transaction, &item, found);
            deleted.push(item);
        }
        if transaction.operations.len() > guards {
            planted!(ResultsDeletedFirst => delete_objects(node, deleted.clone()));
            self.cleanup.stage = Stage::Deleting(deleted);
            let op = SupervisorOp::CleanupDelete(self.epoch);
            node.commit(transaction, Purpose::Supervisor(op));
        }
    }

    fn read(&self, node: &mut NodeHandle<'_>, query: Query) {
        let op = SupervisorOp::CleanupRead(self.epoch);
        node.read(query, Purpose::Supervisor(op));
    }
}

impl Cleanup {
    fn rest(&mut self, now: Time, pace: Duration) {
        self.next = Some(now.after(pace));
    }

    /// Whether a pass begins now; the next one is due after the interval.
    fn begin_pass(&mut self, now: Time, interval: Duration) -> bool {
        let begins = self.next_pass.is_none_or(|at| now >= at);
        if begins {
            self.next_pass = Some(now.after(interval));
        }
        begins
    }

    /// Adds this hour to the current pass.
    fn add_hour(&mut self, hour: Option<u64>) {
        let new = hour.filter(|hour| !self.hours.contains(hour));
        self.hours.extend(new);
    }

    fn take_some(&mut self) -> Vec<Item> {
        let count = if self.retried_singly > 0 {
            1
        } else {
            ITEMS_AT_ONCE
        };
        self.retried_singly = self.retried_singly.saturating_sub(1);
        let count = count.min(self.items.len());
        self.items.drain(..count).collect()
    }
}

/// The same query with pages of a quarter of the size; `None` if a page would be empty.
fn in_smaller_pages(mut query: Query) -> Option<Query> {
    for page in query.pages.values_mut() {
        page.records /= 4;
    }
    let min = query.pages.values().map(|page| page.records).min();
    min.is_some_and(|min| min > 0).then_some(query)
}

fn rules(node: &NodeHandle<'_>) -> Rules {
    // A waiting client must be able to read its outcome, even if the retention time is zero.
    let keep = node.times().cleanup_after;
    Rules {
        now: node.store_time(),
        keep: keep.max(node.times().client_deadline),
        grace: node.cleanup_times().grace,
    }
}

/// The records that an item removes in any case.
fn removed(item: &Item) -> impl Iterator<Item = &Key> {
    let both = item.record.iter().chain(item.job.iter());
    both.map(|(key, _)| key)
}

/// Adds an item's deletions, each guarded by the version that was read (W3).
fn remove(mut transaction: Transaction, item: &Item, found: &Snapshot) -> Transaction {
    if let Some(place) = &item.place {
        transaction = transaction.check_absent(place.clone());
    }
    if let Some(expiry) = &item.expiry {
        let (key, version) = expiry.record.clone();
        transaction = transaction.put(key, encode(&*expiry.rest), version);
    }
    for (key, version) in item.record.iter().chain(item.job.iter()) {
        transaction = transaction.delete(key.clone(), *version);
    }
    let key = item.key.as_ref().filter(|(key, object)| {
        let stored = found.records.get(key);
        let record = stored.and_then(|stored| decode::<KeyRecord>(key, "a key", stored).ok());
        record.is_some_and(|record| record.value.object == *object)
    });
    let last = item.last.as_ref().filter(|(key, context)| {
        let stored = found.records.get(key);
        let record =
            stored.and_then(|stored| decode::<NameRecord>(key, "a last name", stored).ok());
        record.is_some_and(|record| record.value.context == *context)
    });
    let linked = key.map(|(key, _)| key).into_iter();
    for key in linked.chain(last.map(|(key, _)| key)).chain(&item.pointer) {
        if let Some(stored) = found.records.get(key) {
            transaction = transaction.delete(key.clone(), stored.version);
        }
    }
    transaction
}

/// Deletes the objects of deleted records, since nothing references them any more.
fn delete_objects(node: &mut NodeHandle<'_>, items: Vec<Item>) {
    let names: Vec<String> = items.into_iter().flat_map(|item| item.objects).collect();
    if !names.is_empty() {
        let effect = Effect::DeleteObjects { names };
        node.emit(Output::Effect(effect));
    }
}
