//! Sends the small reads that meet at a busy store as one query, and splits its result (rule V7).
//!
//! [`crate::jobs::coalescing`] has the idea and the limits. Unlike the other coalescers, this one gives
//! each read exactly what it would have found alone, so permissions are checked as without merging,
//! and it repeats alone a read that may have failed because of another.
//!
//! # Rules
//!
//! **V7** While eight queries are in flight, a small read that has passed the window waits for one
//! to end, for at most 1/32 of `store-timeout`. Up to 16 waiting reads, with 80 keys and pages in
//! all, become one query. A read never joins a query that was sent (B2). The result is split first,
//! and V2 and V4 apply to each part.
//!
//! | case | the read |
//! | --- | --- |
//! | it precedes a write of the driver status, has more than 20 keys, or lists a context that is known to have jobs | goes alone, at once |
//! | it overlaps with another's page | begins the next query |
//! | the query fails, or other pages leave no room for its own | is repeated alone, or fails if it has waited for `store-timeout` |
//! | a merged query has failed within the last 16 × `store-timeout` | goes alone, at once |

use crate::input::Ticket;
use crate::jobs::coalescing::{
    RELAY_BUSY_QUERIES, RELAY_PARTS_MAX, RELAY_SIZE_MAX, RELAY_SUSPENDED_TIMEOUTS,
    RELAY_WAIT_DIVISOR,
};
use crate::store::key::Key;
use crate::store::transaction::{Query, ReadOutcome, Snapshot};
use crate::time::Time;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

/// One read for a driver's request.
#[derive(Clone, Debug)]
pub(super) struct Part {
    pub(super) ticket: Ticket,
    pub(super) query: Query,
    /// The end of its time in the queue (V6).
    pub(super) until: Time,
}

/// The reads that have passed the window, which limits their number.
#[derive(Clone, Debug, Default)]
pub(super) struct Merger {
    store_timeout: Duration,
    /// The parts of the next query, and when it is sent at the latest.
    waiting: Vec<Part>,
    send_at: Option<Time>,
    /// A query has the ticket of its first part.
    in_flight: BTreeMap<Ticket, Vec<Part>>,
    outputs: VecDeque<(Ticket, Query)>,
    suspended_until: Time,
}

impl Merger {
    pub(super) fn new(store_timeout: Duration) -> Self {
        Self {
            store_timeout,
            ..Self::default()
        }
    }

    pub(super) fn push(&mut self, now: Time, part: Part) {
        if now < self.suspended_until || part.size() > RELAY_SIZE_MAX / 4 {
            return self.push_alone(part);
        }
        let size = self.waiting.iter().map(Part::size).sum::<usize>() + part.size();
        let overlaps = |other: &Part| other.overlaps_page_of(&part) || part.overlaps_page_of(other);
        if size > RELAY_SIZE_MAX
            || self.waiting.len() >= RELAY_PARTS_MAX
            || self.waiting.iter().any(overlaps)
        {
            self.flush();
        }
        let latest = now.after(self.store_timeout / RELAY_WAIT_DIVISOR);
        self.send_at = Some(self.send_at.unwrap_or(latest).min(part.until));
        self.waiting.push(part);
    }

    pub(super) fn push_alone(&mut self, part: Part) {
        self.outputs.push_back((part.ticket, part.query.clone()));
        self.in_flight.insert(part.ticket, vec![part]);
    }

    /// The next query for the store.
    pub(super) fn pop(&mut self, now: Time) -> Option<(Ticket, Query)> {
        if self.in_flight.len() < RELAY_BUSY_QUERIES || self.send_at.is_some_and(|at| at <= now) {
            self.flush();
        }
        self.outputs.pop_front()
    }

    /// Returns the outcomes of a query's parts. One that may have suffered from another is sent
    /// again alone instead, if it has time left.
    pub(super) fn split(
        &mut self,
        now: Time,
        ticket: Ticket,
        outcome: ReadOutcome,
    ) -> Vec<(Ticket, ReadOutcome)> {
        let parts = self.in_flight.remove(&ticket);
        let parts = parts.expect("each query has one outcome");
        if parts.len() == 1 {
            return vec![(ticket, outcome)];
        }
        if matches!(outcome, ReadOutcome::Failed { .. }) {
            self.suspended_until = now.after(self.store_timeout * RELAY_SUSPENDED_TIMEOUTS);
        }
        let mut outcomes = Vec::new();
        for part in parts {
            let share = match &outcome {
                ReadOutcome::Snapshot(snapshot) => {
                    part.share(snapshot).ok_or("the store's response was full")
                }
                ReadOutcome::Failed { reason } => Err(reason.as_str()),
            };
            match share {
                Ok(snapshot) => outcomes.push((part.ticket, ReadOutcome::Snapshot(snapshot))),
                Err(_) if now < part.until => self.push_alone(part),
                Err(reason) => {
                    let reason = reason.to_owned();
                    outcomes.push((part.ticket, ReadOutcome::Failed { reason }));
                }
            }
        }
        outcomes
    }

    pub(super) const fn deadline(&self) -> Option<Time> {
        self.send_at
    }

    fn flush(&mut self) {
        let Some(ticket) = self.waiting.first().map(|first| first.ticket) else {
            return;
        };
        let mut merged = Query::default();
        for Part { query, .. } in &self.waiting {
            assert!(query.folders.is_empty(), "V2: folders are read in pages");
            merged.add_keys(query.keys.iter().cloned());
            merged.pages.extend(query.pages.clone());
        }
        self.send_at = None;
        self.outputs.push_back((ticket, merged));
        self.in_flight
            .insert(ticket, std::mem::take(&mut self.waiting));
    }
}

impl Part {
    fn size(&self) -> usize {
        self.query.keys.len() + self.query.pages.len()
    }

    fn is_paged(&self, key: &Key) -> bool {
        self.query.pages.keys().any(|folder| key.is_in(folder))
    }

    /// Whether its records could be taken for those of the other's page.
    fn overlaps_page_of(&self, other: &Self) -> bool {
        let mut folders = self.query.pages.keys();
        folders.any(|folder| other.query.pages.contains_key(folder))
            || self.query.keys.iter().any(|key| other.is_paged(key))
    }

    /// Its records of a merged result; `None` if other pages may have taken the room of its own.
    fn share(&self, snapshot: &Snapshot) -> Option<Snapshot> {
        let Query { keys, pages, .. } = &self.query;
        let mut share = Snapshot {
            stamp: snapshot.stamp,
            ..Snapshot::default()
        };
        for (folder, page) in pages
            .iter()
            .filter(|(folder, _)| snapshot.more.contains(*folder))
        {
            let paged = snapshot
                .in_folder(folder)
                .filter(|(key, _)| !keys.contains(*key));
            if paged.count() < page.records.max(1) {
                return None;
            }
            share.more.insert(folder.clone());
        }
        let records = snapshot.records.iter();
        let own = records.filter(|(key, _)| keys.contains(*key) || self.is_paged(key));
        share.add(own.map(|(key, stored)| (key.clone(), Arc::clone(stored))));
        Some(share)
    }
}
