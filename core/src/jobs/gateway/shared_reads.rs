//! Held requests share their reads, so that many of them cost the store little more than a few
//! (rule A7). [`crate::jobs::coalescing`] has the idea and the limits.
//!
//! Unlike the service, the gateway queues requests instead of keys, and sets no timer: a held request
//! has its own deadline.
//!
//! # Rules
//!
//! **A7** While two reads of held requests are in flight, further requests share the next one, 32
//! at most. A request joins only a read that is sent after it asked (B2). During an outage they
//! fail together, so their retries cost no more than those of a few.

use super::{Gateway, Request};
use crate::input::RequestId;
use crate::jobs::coalescing::{GATEWAY_FULL_READS_MAX, GATEWAY_READERS_MAX, IN_FLIGHT_MAX};
use crate::jobs::purpose::{NodeHandle, Purpose};
use crate::store::key::Key;
use crate::store::transaction::{Query, ReadOutcome, Snapshot};
use std::collections::VecDeque;
use std::sync::Arc;

#[derive(Clone, Debug, Default)]
pub(super) struct SharedReads {
    /// The requests that wait for a read, each at most once.
    waiting: VecDeque<RequestId>,
    in_flight: usize,
}

impl SharedReads {
    fn may_send(&self) -> bool {
        match self.waiting.len() {
            0 => false,
            GATEWAY_READERS_MAX.. => self.in_flight < GATEWAY_FULL_READS_MAX,
            _ => self.in_flight < IN_FLIGHT_MAX,
        }
    }
}

impl Gateway {
    /// Reads the records that a request watches.
    pub(super) fn read_for(&mut self, node: &mut NodeHandle<'_>, request: RequestId) {
        let Some(held) = self.held.get_mut(&request) else {
            return;
        };
        held.busy = true;
        held.echo = None;
        if matches!(held.kind, Request::Kill(_)) {
            return node.read(held.watches.clone(), Purpose::Kill(request));
        }
        self.reads.waiting.push_back(request);
        self.send_reads(node);
    }

    pub(crate) fn shared_was_read(
        &mut self,
        node: &mut NodeHandle<'_>,
        readers: &[RequestId],
        outcome: &ReadOutcome,
    ) {
        let mut readers = readers.to_vec();
        if node.store_reachable_since().is_none() {
            // The waiting requests would fail too, one read after another, and miss their
            // deadlines.
            readers.extend(self.reads.waiting.drain(..));
        }
        for request in readers {
            if let Some(held) = self.held.get(&request) {
                self.was_read(node, request, &part_of(outcome, &held.watches));
            }
        }
        // Decrement only after the loop, so that the requests that read again share the next read.
        self.reads.in_flight -= 1;
        self.send_reads(node);
    }

    fn send_reads(&mut self, node: &mut NodeHandle<'_>) {
        while self.reads.may_send() {
            let mut query = Query::default();
            let mut readers = Vec::new();
            while readers.len() < GATEWAY_READERS_MAX
                && let Some(request) = self.reads.waiting.pop_front()
            {
                if let Some(held) = self.held.get_mut(&request) {
                    held.dirty = false;
                    query.add_keys(held.watches.keys.iter().cloned());
                    readers.push(request);
                }
            }
            if !readers.is_empty() {
                self.reads.in_flight += 1;
                node.read(query, Purpose::SharedRead(readers));
            }
        }
    }
}

/// The part of a shared read's outcome that this query asked for.
fn part_of(outcome: &ReadOutcome, query: &Query) -> ReadOutcome {
    let ReadOutcome::Snapshot(found) = outcome else {
        return outcome.clone();
    };
    let record = |key: &Key| Some((key.clone(), Arc::clone(found.records.get(key)?)));
    ReadOutcome::Snapshot(Snapshot {
        records: Arc::new(query.keys.iter().filter_map(record).collect()),
        stamp: found.stamp,
        ..Snapshot::default()
    })
}

#[cfg(debug_assertions)]
impl SharedReads {
    pub(super) fn places_of(&self, request: RequestId) -> usize {
        self.waiting.iter().filter(|id| **id == request).count()
    }

    pub(super) fn check_invariants(&self, node: &NodeHandle<'_>) {
        let sent = node
            .pending()
            .filter(|purpose| matches!(purpose, Purpose::SharedRead(_)));
        assert_eq!(self.in_flight, sent.count());
        assert!(self.in_flight <= GATEWAY_FULL_READS_MAX);
        assert!(
            self.waiting.is_empty() || self.in_flight >= IN_FLIGHT_MAX,
            "A7"
        );
    }
}
