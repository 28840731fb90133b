//! Keeps the holder's view current with one limited read at a time (rules C8, S9, S10).
//!
//! | kind of read | when |
//! |---|---|
//! | the newest page of `call/`, a page of contexts, `drains` | at take-over, and with every store heartbeat |
//! | single records | after an event, a hint, or a commit that failed |
//! | the next older page of `call/` | when the pages before it are processed |
//! | a page of contexts alone | while the pass over them is urgent: see `scan` |
//!
//! The kinds take turns, so neither a backlog nor a read that keeps failing blocks the others.
//!
//! # Rules
//!
//! **C8** The holder reads `call/` in pages. With every store heartbeat it reads the newest 256
//! operations, and it pages through older ones as it works them off. A failed read halves the page,
//! down to 16. Between the pages it reads by name the operations that were announced, and the
//! creations of contexts that are not running.
//!
//! - At most 64 decisions are in flight, the oldest first. Beside them, one transaction at a time
//!   expires as many operations as fit into it (W6).
//! - After a failed read or commit, the holder reads only the records concerned. If a guard on a
//!   name failed, these are that name and its context. One read has at most 1,024 changed records.
//! - A hint and an event for one new operation share a read, and an operation that the holder
//!   settles is not read again.
//! - ZooKeeper sends all names of a folder for each page, so there the names must arrive within one
//!   `store-timeout`. A backlog of 20,001 is tested.

use super::lookups::Lookups;
use super::scan::covered;
use super::view::View;
use super::{Phase, RETRY, Supervisor};
use crate::config::Limits;
use crate::identity::{CallId, ContextId};
use crate::jobs::purpose::{NodeHandle, Purpose, SupervisorOp};
use crate::output::ClusterEvent;
use crate::records::context::ContextState;
use crate::records::drain::is_drains;
use crate::records::layout::Layout;
use crate::store::RecordError;
use crate::store::key::Key;
use crate::store::transaction::{Page, Query, ReadOutcome, Snapshot, Stored, Transaction, written};
use crate::time::{Stamp, Time};
use std::collections::{BTreeMap, BTreeSet};
use std::mem::take;

/// The maximum number of operations that one read requests. A failed read halves the page size, and
/// a successful page doubles it.
const PAGE_RECORDS_MAX: usize = 256;
const PAGE_HALVINGS_MAX: u32 = 4;
/// Beyond this count the oldest events are dropped; the page reads find their operations later.
const ANNOUNCED_MAX: usize = 10_000;
/// So many settled operations are remembered until their event arrives.
const SETTLED_MAX: usize = 256;
/// The maximum number of changed records that one read requests. It is halved like a page.
const DIRTY_RECORDS_MAX: usize = 1_024;
/// The active contexts that are read again with a store heartbeat, if not all contexts fit a page.
const ACTIVE_CONTEXTS_MAX: usize = 64;
/// An urgent pass lets so many reads go first, since clients wait for those.
const SCAN_YIELDS_MAX: u32 = 4;

#[derive(Clone, Copy, Debug, Default)]
enum Kind {
    Relist,
    Scan,
    Records,
    #[default]
    Page,
}

/// The pending reads.
#[derive(Clone, Debug, Default)]
pub(super) struct Reads {
    pub(super) wants_relist: bool,
    /// Records that may have changed; they are read together.
    dirty: BTreeSet<Key>,
    /// Those that did not fit the last read. They go before records that changed later.
    overflow: BTreeSet<Key>,
    /// Contexts that are not evaluated until the record of their creation is read.
    unread_creations: BTreeMap<ContextId, Key>,
    /// The reads since the last page of contexts.
    scan_yields: u32,
    /// Operations that may be new; they are read a page at a time.
    announced: BTreeSet<Key>,
    /// The newest operations that this holder has settled, and has had no event of since.
    settled: BTreeSet<Key>,
    /// The name in `call/` before which the next page begins.
    cursor: Option<String>,
    /// Forces one page read with each store heartbeat, however many new operations wait.
    is_page_due: bool,
    halvings: u32,
    last: Kind,
    is_reading: bool,
    /// Our own writes during the read in flight, whose result may be older than they are.
    newer: BTreeMap<Key, Option<Stored>>,
    /// When a failed read is repeated, unless an event comes sooner.
    pub(super) retry_at: Option<Time>,
}

impl Reads {
    pub(super) fn awaits_creation(&self, context: &ContextId) -> bool {
        self.unread_creations.contains_key(context)
    }

    fn note_settled(&mut self, call: Key) {
        if self.settled.insert(call) && self.settled.len() > SETTLED_MAX {
            self.settled.pop_first();
        }
    }

    const fn page_records(&self) -> usize {
        PAGE_RECORDS_MAX >> self.halvings
    }

    fn with_page(&self, mut query: Query, layout: &Layout, after: String) -> Query {
        let page = Page {
            after,
            records: self.page_records(),
            backwards: true,
        };
        query.pages.insert(layout.calls(), page);
        query
    }

    fn take_records(&mut self) -> Option<Query> {
        let count = self.page_records();
        if self.overflow.is_empty() {
            self.overflow = take(&mut self.dirty);
        }
        let dirty = std::iter::from_fn(|| self.overflow.pop_first());
        let mut keys: BTreeSet<Key> = dirty.take(DIRTY_RECORDS_MAX >> self.halvings).collect();
        keys.extend(std::iter::from_fn(|| self.announced.pop_last()).take(count));
        (!keys.is_empty()).then(|| Query::keys(keys))
    }
}

impl Supervisor {
    /// Whether an event or hint names an operation that this holder is settling or has settled. That
    /// needs no read: it does not come back, and a commit that fails is followed by one.
    pub(super) fn is_of_own_settling(&mut self, layout: &Layout, key: &Key) -> bool {
        key.is_in(&layout.calls())
            && (self.reads.settled.remove(key)
                || self.busy_calls.get(&CallId::new(key.name())) == Some(&None))
    }

    /// Marks a record of the view to be read again.
    pub(super) fn mark_changed(&mut self, layout: &Layout, key: Key) {
        let reads = &mut self.reads;
        let is_known = || self.view.calls.get(&CallId::new(key.name())).is_some();
        if !key.is_in(&layout.calls()) || (reads.dirty.len() < reads.page_records() && is_known()) {
            reads.dirty.insert(key);
        } else if reads.announced.insert(key) && reads.announced.len() > ANNOUNCED_MAX {
            reads.announced.pop_first();
        }
    }

    /// Marks a context, its owner and its driver status to be read again.
    pub(super) fn mark_context(&mut self, layout: &Layout, id: &ContextId) {
        self.reads
            .dirty
            .extend([layout.context(id), layout.owner(id), layout.life(id)]);
    }

    /// Starts the next read, if one is needed and none is under way.
    pub(super) fn refresh(&mut self, node: &mut NodeHandle<'_>) {
        self.reads.retry_at = None;
        let Some(layout) = node.layout().filter(|_| !self.reads.is_reading) else {
            return;
        };
        self.view.calls.set_time(node.store_time_reached());
        let turns = match self.reads.last {
            Kind::Relist if self.phase == Phase::Serving => {
                [Kind::Records, Kind::Page, Kind::Relist]
            }
            Kind::Records => [Kind::Page, Kind::Relist, Kind::Records],
            Kind::Relist | Kind::Scan | Kind::Page => [Kind::Relist, Kind::Records, Kind::Page],
        };
        let overdue = (self.reads.scan_yields >= SCAN_YIELDS_MAX).then_some(Kind::Scan);
        for kind in overdue.into_iter().chain(turns) {
            self.start_read(node, &layout, kind);
        }
    }

    /// Goes on with an urgent pass. It follows the decisions of a step, so that their look-ups go
    /// first.
    pub(super) fn continue_scan(&mut self, node: &mut NodeHandle<'_>) {
        if self.scan.is_urgent()
            && self.reads.retry_at.is_none()
            && let Some(layout) = node.layout()
        {
            self.refresh(node);
            self.start_read(node, &layout, Kind::Scan);
        }
    }

    fn start_read(&mut self, node: &mut NodeHandle<'_>, layout: &Layout, kind: Kind) {
        if !self.reads.is_reading
            && let Some(query) = self.next_read(layout, node.limits(), kind)
        {
            let reads = &mut self.reads;
            (reads.last, reads.is_reading) = (kind, true);
            reads.scan_yields = match kind {
                Kind::Records | Kind::Page if self.scan.is_urgent() => reads.scan_yields + 1,
                Kind::Records | Kind::Page | Kind::Relist | Kind::Scan => 0,
            };
            node.read(
                query,
                Purpose::Supervisor(SupervisorOp::Refresh(self.epoch)),
            );
        }
    }

    fn next_read(&mut self, layout: &Layout, limits: &Limits, kind: Kind) -> Option<Query> {
        let reads = &mut self.reads;
        let scan = &mut self.scan;
        match kind {
            Kind::Relist => take(&mut reads.wants_relist).then(|| {
                let mut contexts = scan.next_query(layout, limits, reads.halvings);
                contexts.add_keys([layout.drains()]);
                reads.with_page(contexts, layout, String::new())
            }),
            Kind::Scan => scan
                .is_urgent()
                .then(|| scan.next_query(layout, limits, reads.halvings)),
            Kind::Records => reads.take_records(),
            Kind::Page => {
                let cursor = reads.cursor.clone()?;
                let calls = &self.view.calls;
                let overdue = calls
                    .overdue_count()
                    .saturating_sub(self.expiry.postponed());
                let has_room = overdue < PAGE_RECORDS_MAX
                    && (take(&mut reads.is_page_due) || calls.open_count() < PAGE_RECORDS_MAX);
                has_room.then(|| reads.with_page(Query::default(), layout, cursor))
            }
        }
    }

    pub(super) fn view_was_read(
        &mut self,
        node: &mut NodeHandle<'_>,
        query: Option<&Query>,
        outcome: &ReadOutcome,
    ) {
        self.reads.is_reading = false;
        let (Some(layout), Some(query)) = (node.layout(), query) else {
            return;
        };
        let ReadOutcome::Snapshot(found) = outcome else {
            let reads = &mut self.reads;
            reads.wants_relist |= matches!(reads.last, Kind::Relist);
            reads.dirty.append(&mut reads.overflow);
            reads.dirty.extend(reads.unread_creations.values().cloned());
            reads.halvings = reads.halvings.saturating_add(1).min(PAGE_HALVINGS_MAX);
            reads.retry_at = Some(node.now().after(RETRY));
            let newer = take(&mut reads.newer);
            // The drains are read again with the next store heartbeat.
            let keys = query.keys.iter().filter(|key| !is_drains(key));
            for key in newer.into_keys().chain(keys.cloned()) {
                self.mark_changed(&layout, key);
            }
            self.mark_unread_creations(&layout);
            return;
        };
        let is_relist = matches!(self.reads.last, Kind::Relist);
        if is_relist {
            self.reads.is_page_due = true;
            self.mark_active(&layout, query, found);
        }
        self.take_snapshot(node, &layout, query, found);
        if is_relist && found.more.contains(&layout.calls()) {
            self.mark_unread_creations(&layout);
        }
        if self.scan.is_complete() {
            self.lookups = Lookups::default();
        }
        if self.phase == Phase::TakingOver && is_relist {
            self.phase = Phase::Serving;
            self.relist_at = node.now().after(node.times().store_heartbeat_interval());
            node.event(ClusterEvent::OfficeReady { epoch: self.epoch });
        }
        self.has_changes = true;
        self.refresh(node);
    }

    /// S10: a lost event of an active context does not wait for that context's page.
    fn mark_active(&mut self, layout: &Layout, query: &Query, found: &Snapshot) {
        let is_whole = |folder: &Key| {
            let page = query.pages.get(folder);
            page.is_some_and(|page| page.after.is_empty()) && !found.more.contains(folder)
        };
        if ![layout.contexts(), layout.owners(), layout.lives()]
            .iter()
            .all(is_whole)
        {
            for id in self.agenda.next_active(ACTIVE_CONTEXTS_MAX) {
                self.mark_context(layout, &id);
            }
        }
    }

    fn mark_unread_creations(&mut self, layout: &Layout) {
        let contexts = self.agenda.contexts();
        let keys: Vec<Key> = contexts
            .filter_map(|id| self.unread_creation(layout, id))
            .collect();
        self.reads.dirty.extend(keys);
    }

    /// The creation of a context that is not running, unless it is known. A creation is settled
    /// together with a change of its context (C2), so it cannot wait for its page.
    fn unread_creation(&self, layout: &Layout, id: &ContextId) -> Option<Key> {
        let context = &self.view.contexts.get(id)?.value;
        let may_be_awaited = context.state != ContextState::Running && !context.is_spare();
        let call = may_be_awaited.then(|| context.creation())?;
        (!self.view.calls.is_accepted(&call)).then(|| layout.call(&call))
    }

    fn take_record(
        &mut self,
        layout: &Layout,
        key: &Key,
        stored: Option<&Stored>,
    ) -> Result<(), RecordError> {
        if is_drains(key) {
            return self.drains.was_read(key, stored);
        }
        if !View::holds(layout, key) {
            return self.name_was_read(layout, key, stored);
        }
        let id = ContextId::new(key.name());
        let is_new = !self.view.contexts.contains_key(&id);
        self.agenda.add(&id);
        self.view.absorb(layout, key, stored)?;
        if is_new
            && self.reads.cursor.is_some()
            && let Some(call) = self.unread_creation(layout, &id)
        {
            self.reads.dirty.insert(call.clone());
            self.reads.unread_creations.insert(id, call);
        }
        Ok(())
    }

    fn take_snapshot(
        &mut self,
        node: &mut NodeHandle<'_>,
        layout: &Layout,
        query: &Query,
        found: &Snapshot,
    ) {
        let mut errors = Vec::new();
        let calls = layout.calls();
        if !query.pages.is_empty() {
            self.reads.halvings = self.reads.halvings.saturating_sub(1);
        }
        if let Some(page) = query.pages.get(&calls) {
            let names = covered(&calls, page, found);
            let next = found.more.contains(&calls).then(|| names.start.to_owned());
            errors.extend(self.view.replace_calls(layout, &names, found));
            let reads = &mut self.reads;
            // Reading the newest page does not restart a scan of the older ones.
            if matches!(reads.last, Kind::Page) || reads.cursor.is_none() || next.is_none() {
                reads.cursor = next;
            }
        }
        for (folder, page) in query.pages.iter().filter(|(folder, _)| **folder != calls) {
            let names = covered(folder, page, found);
            for (key, stored) in self.view.differences(layout, folder, &names, found) {
                errors.extend(self.take_record(layout, &key, stored).err());
            }
            self.scan.advance(folder, &names);
        }
        self.reads
            .unread_creations
            .retain(|_, call| !query.keys.contains(call));
        for key in query.keys.iter() {
            let stored = found.records.get(key).map(|stored| &**stored);
            if stored.is_some() && self.view.calls.get(&CallId::new(key.name())).is_none() {
                // A new operation is announced twice, by a hint and by an event. If its gateway has
                // expired it meanwhile, the guard of the decision shows that.
                self.reads.announced.remove(key);
            }
            errors.extend(self.take_record(layout, key, stored).err());
        }
        for (key, stored) in take(&mut self.reads.newer) {
            errors.extend(self.view.absorb(layout, &key, stored.as_ref()).err());
            // A settled operation does not come back.
            if stored.is_some() || !key.is_in(&layout.calls()) {
                self.mark_changed(layout, key);
            }
        }
        for error in errors {
            if self.warned.is_new(error.to_string()) {
                node.warn(&error);
            }
        }
    }

    /// Applies the writes of a committed transaction to the view.
    pub(super) fn absorb(
        &mut self,
        node: &mut NodeHandle<'_>,
        layout: &Layout,
        transaction: &Transaction,
        stamp: Stamp,
    ) {
        for (key, stored) in written(transaction, stamp) {
            if !View::holds(layout, &key) {
                continue;
            }
            if stored.is_none() && key.is_in(&layout.calls()) {
                self.reads.note_settled(key.clone());
            }
            // Events and reads may have overtaken this response, so the record may already be
            // deleted.
            let was_there = key.is_in(&layout.calls())
                || self.progress.contains_key(&ContextId::new(key.name()));
            if self.view.is_past(layout, &key, stored.as_ref(), was_there) {
                self.reads.dirty.insert(key);
                continue;
            }
            if self.reads.is_reading {
                self.reads.newer.insert(key.clone(), stored.clone());
            }
            self.agenda.add(&ContextId::new(key.name()));
            if let Err(error) = self.view.absorb(layout, &key, stored.as_ref()) {
                node.warn(&error);
            }
        }
    }
}

#[cfg(debug_assertions)]
impl Reads {
    pub(super) fn check_invariants(&self, in_flight: usize) {
        assert_eq!(in_flight, usize::from(self.is_reading), "C8");
        if self.is_reading {
            return;
        }
        assert!(self.newer.is_empty());
        if self.retry_at.is_none() {
            // B1: nothing that may have changed waits while no read is under way.
            assert!(!self.wants_relist);
            assert!(self.dirty.is_empty());
            assert!(self.overflow.is_empty());
            assert!(self.announced.is_empty());
            assert!(self.unread_creations.is_empty());
        }
    }
}
