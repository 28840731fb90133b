//! Keeps the holder's view current with one bounded read at a time (rules C8, S9).
//!
//! | kind of read | when |
//! |---|---|
//! | all contexts, and the newest page of `call/` | at take-over, and with every store heartbeat |
//! | single records | after an event, a hint, or a commit that failed |
//! | the next older page of `call/` | when the pages before it are processed |
//!
//! The kinds take turns, so neither a backlog nor a read that keeps failing blocks the others.

use super::view::View;
use super::{Phase, RETRY, Supervisor};
use crate::identity::{CallId, ContextId};
use crate::jobs::purpose::{NodeHandle, Purpose, SupervisorOp};
use crate::output::ClusterEvent;
use crate::records::context::{ContextRecord, ContextState};
use crate::records::layout::Layout;
use crate::store::key::Key;
use crate::store::transaction::{Page, Query, ReadOutcome, Snapshot, Stored, Transaction, written};
use crate::time::{Stamp, Time};
use std::collections::{BTreeMap, BTreeSet};
use std::mem::take;

/// The most operations that one read requests. A failed read halves the page size, and a successful
/// page doubles it.
const PAGE_RECORDS_MAX: usize = 256;
const PAGE_HALVINGS_MAX: u32 = 4;
/// Beyond this count the oldest events are dropped; the page reads find their operations later.
const ANNOUNCED_MAX: usize = 10_000;

#[derive(Clone, Copy, Debug, Default)]
enum Kind {
    All,
    Records,
    #[default]
    Page,
}

/// The pending reads.
#[derive(Clone, Debug, Default)]
pub(super) struct Reads {
    pub(super) wants_all: bool,
    /// Whether all contexts were read in this tenure.
    has_all: bool,
    /// Records that may have changed; they are read together.
    dirty: BTreeSet<Key>,
    /// Operations that may be new; they are read a page at a time.
    announced: BTreeSet<Key>,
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
        let mut keys = take(&mut self.dirty);
        keys.extend(std::iter::from_fn(|| self.announced.pop_last()).take(count));
        (!keys.is_empty()).then(|| Query::keys(keys))
    }
}

impl Supervisor {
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
        (self.reads.dirty).extend([layout.context(id), layout.owner(id), layout.life(id)]);
    }

    /// Starts the next read, if one is needed and none is under way.
    pub(super) fn refresh(&mut self, node: &mut NodeHandle<'_>) {
        self.reads.retry_at = None;
        let Some(layout) = node.layout().filter(|_| !self.reads.is_reading) else {
            return;
        };
        self.view.calls.set_time(node.store_time_reached());
        let turns = match self.reads.last {
            Kind::All if self.reads.has_all => [Kind::Records, Kind::Page, Kind::All],
            Kind::Records => [Kind::Page, Kind::All, Kind::Records],
            Kind::All | Kind::Page => [Kind::All, Kind::Records, Kind::Page],
        };
        for kind in turns {
            if let Some((query, op)) = self.next_read(&layout, kind) {
                self.reads.last = kind;
                self.reads.is_reading = true;
                return node.read(query, Purpose::Supervisor(op));
            }
        }
    }

    fn next_read(&mut self, layout: &Layout, kind: Kind) -> Option<(Query, SupervisorOp)> {
        let reads = &mut self.reads;
        match kind {
            Kind::All => take(&mut reads.wants_all).then(|| {
                let query = reads.with_page(View::query(layout), layout, String::new());
                (query, SupervisorOp::ReadAll(self.epoch))
            }),
            Kind::Records => Some((reads.take_records()?, SupervisorOp::Refresh(self.epoch))),
            Kind::Page => {
                let cursor = reads.cursor.clone()?;
                let calls = &self.view.calls;
                let overdue = calls
                    .overdue_count()
                    .saturating_sub(self.expiry.postponed());
                let has_room = overdue < PAGE_RECORDS_MAX
                    && (take(&mut reads.is_page_due) || calls.open_count() < PAGE_RECORDS_MAX);
                has_room.then(|| {
                    let query = reads.with_page(Query::default(), layout, cursor);
                    (query, SupervisorOp::ReadCalls(self.epoch))
                })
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
            reads.wants_all |= matches!(reads.last, Kind::All);
            reads.halvings = reads.halvings.saturating_add(1).min(PAGE_HALVINGS_MAX);
            reads.retry_at = Some(node.now().after(RETRY));
            let newer = take(&mut reads.newer);
            for key in newer.into_keys().chain(query.keys.iter().cloned()) {
                self.mark_changed(&layout, key);
            }
            self.mark_unread_creations(&layout);
            return;
        };
        self.take_snapshot(node, &layout, query, found);
        let is_complete = match self.reads.last {
            Kind::All => found.more.is_empty() || !self.mark_unread_creations(&layout),
            Kind::Records => true,
            Kind::Page => false,
        };
        if self.phase == Phase::TakingOver && is_complete {
            self.phase = Phase::Serving;
            self.relist_at = node.now().after(node.times().pulse);
            node.event(ClusterEvent::OfficeReady { epoch: self.epoch });
        }
        self.has_changes = true;
        self.refresh(node);
    }

    /// Marks the unread creations of contexts that are not running, and returns whether there are
    /// any. A creation is settled together with a change of its context (C2), so it cannot wait for
    /// its page.
    fn mark_unread_creations(&mut self, layout: &Layout) -> bool {
        let contexts = self.view.contexts.values().map(|context| &context.value);
        let mut keys = contexts
            .filter(|context| context.state != ContextState::Running && !context.is_spare())
            .map(ContextRecord::creation)
            .filter(|call| !self.view.calls.is_accepted(call))
            .map(|call| layout.call(&call))
            .peekable();
        let has_any = keys.peek().is_some();
        self.reads.dirty.extend(keys);
        has_any
    }

    fn take_snapshot(
        &mut self,
        node: &mut NodeHandle<'_>,
        layout: &Layout,
        query: &Query,
        found: &Snapshot,
    ) {
        let mut errors = Vec::new();
        if matches!(self.reads.last, Kind::All) {
            self.agenda.add_all();
            self.reads.has_all = true;
            self.reads.is_page_due = true;
            errors = self.view.replace_contexts(layout, found);
        }
        if let Some(page) = query.pages.get(&layout.calls()) {
            let next = query.next_pages(found);
            let next = next.and_then(|mut next| Some(next.pages.pop_first()?.1.after));
            let names = next.as_deref().unwrap_or_default()..page.start();
            errors.extend(self.view.replace_calls(layout, &names, found));
            let reads = &mut self.reads;
            reads.halvings = reads.halvings.saturating_sub(1);
            // Reading the newest page does not restart a scan of the older ones.
            if matches!(reads.last, Kind::Page) || reads.cursor.is_none() || next.is_none() {
                reads.cursor = next;
            }
        }
        for key in query.keys.iter() {
            self.agenda.add(&ContextId::new(key.name()));
            let stored = found.records.get(key).map(|stored| &**stored);
            errors.extend(self.view.absorb(layout, key, stored).err());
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
            // Events and reads may have overtaken this response, so the record may already be
            // deleted.
            let was_there =
                key.is_in(&layout.calls()) || self.locals.contains_key(&ContextId::new(key.name()));
            if (self.view).is_past(layout, &key, stored.as_ref(), was_there) {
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
