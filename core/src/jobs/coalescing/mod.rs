//! Reads that wait together are sent to the store as one, so that many cost little more than a few.
//!
//! **A reader joins only a read that has not been sent.** It therefore sees every write that was
//! acknowledged before it asked (rule B2). Four places coalesce, and their limits are all here:
//!
//! | where | which reads share | a read waits | when a shared read fails |
//! | --- | --- | --- | --- |
//! | the service: [`KeyRounds`] | any that name only keys | for a round in flight, up to [`WAIT_MAX`] | all readers fail |
//! | the service: [`EqualReads`] | equal ones, of any size | for the last equal read, up to [`WAIT_MAX`] | all readers fail |
//! | the gateway: `shared_reads` (A7) | those of held requests | for a read in flight, without a timer | all readers fail; in an outage also those that wait |
//! | the relay: `merge` (V7) | small ones, also with pages | only while the store is busy | each is sent again alone |
//!
//! The service's two are pure types, which the service drives with its tasks and timers. The other
//! two are parts of state machines. The gateway chooses a read's keys only when it sends it, since a
//! held request may end meanwhile. The relay serves drivers that do not trust each other, so it must
//! give each exactly what it would have read alone.

use crate::store::transaction::Query;
use crate::time::Time;
use std::time::Duration;

/// How long a read of the service waits for an earlier one. With the store's timeout it fits a
/// read's deadline.
pub const WAIT_MAX: Duration = Duration::from_millis(150);
/// The reads in flight at which further readers wait: while one is answered, the next is on its way.
/// An overdue round of the service and a full read of the gateway are sent nevertheless.
pub(super) const IN_FLIGHT_MAX: usize = 2;
/// The keys of one round of the service. As many records fit in any store's response.
const ROUND_KEYS_MAX: usize = 64;

/// The most held requests that share one read. Each has a few records, of which one may be large.
pub(super) const GATEWAY_READERS_MAX: usize = 32;
/// The higher limit on the gateway's reads in flight that applies to full reads.
pub(super) const GATEWAY_FULL_READS_MAX: usize = 8;

/// With fewer queries in flight, no read of the relay waits.
pub(super) const RELAY_BUSY_QUERIES: usize = 8;
/// The keys and pages of a merged query. As many of the largest records fit in any store's response.
pub(super) const RELAY_SIZE_MAX: usize = 80;
/// The most reads in a merged query.
pub(super) const RELAY_PARTS_MAX: usize = 16;
/// A read waits for at most this fraction of `store-timeout`, so a distant store adds no round trip.
pub(super) const RELAY_WAIT_DIVISOR: u32 = 32;
/// After a merged query has failed, reads go alone for this many times `store-timeout`.
pub(super) const RELAY_SUSPENDED_TIMEOUTS: u32 = 16;

/// Gathers reads of keys into rounds. `R` is how the caller reaches a reader.
///
/// The caller tries [`Self::begin`] after each `join` and `end`, and [`WAIT_MAX`] after each `join`.
#[derive(Debug)]
pub struct KeyRounds<R> {
    /// The round that has not begun, and when its first reader joined.
    next: Option<(Round<R>, Time)>,
    rounds_in_flight: usize,
    readers_in_flight: usize,
}

/// One read of the store, and those who wait for it.
#[derive(Debug)]
#[non_exhaustive]
pub struct Round<R> {
    /// The keys of all readers.
    pub query: Query,
    /// In the order in which they joined.
    pub readers: Vec<R>,
}

impl<R> Default for KeyRounds<R> {
    fn default() -> Self {
        Self {
            next: None,
            rounds_in_flight: 0,
            readers_in_flight: 0,
        }
    }
}

impl<R> KeyRounds<R> {
    /// Adds a reader to the next round.
    ///
    /// # Errors
    /// Returns the reader if the round has no room for its keys, or if it reads a folder. Such a read
    /// may be large or slow, so it belongs in [`EqualReads`], where no other query depends on it.
    pub fn join(&mut self, now: Time, query: &Query, reader: R) -> Result<(), R> {
        let keys = self
            .next
            .as_ref()
            .map_or(0, |(round, _)| round.query.keys.len());
        let has_only_keys = query.folders.is_empty() && query.pages.is_empty();
        if !has_only_keys || keys + query.keys.len() > ROUND_KEYS_MAX {
            return Err(reader);
        }
        let empty = || {
            (
                Round {
                    query: Query::default(),
                    readers: Vec::new(),
                },
                now,
            )
        };
        let (round, _) = self.next.get_or_insert_with(empty);
        round.query.add_keys(query.keys.iter().cloned());
        round.readers.push(reader);
        Ok(())
    }

    /// Takes the next round, if it is due. The caller sends it, and reports its [`Self::end`].
    pub fn begin(&mut self, now: Time) -> Option<Round<R>> {
        if !self.is_due(now) {
            return None;
        }
        let (round, _) = self.next.take()?;
        self.rounds_in_flight += 1;
        self.readers_in_flight += round.readers.len();
        Some(round)
    }

    /// A round with this many readers has ended.
    pub const fn end(&mut self, readers: usize) {
        self.rounds_in_flight -= 1;
        self.readers_in_flight -= readers;
    }

    /// A round begins at once if none is in flight. Beside another one it needs as many readers, or
    /// must be half full: a small round costs the store as much as a large one.
    #[must_use]
    pub fn is_due(&self, now: Time) -> bool {
        let Some((round, since)) = &self.next else {
            return false;
        };
        let is_large = round.readers.len() >= self.readers_in_flight
            || round.query.keys.len() >= ROUND_KEYS_MAX / 2;
        self.rounds_in_flight == 0
            || now.since(*since) >= WAIT_MAX
            || self.rounds_in_flight < IN_FLIGHT_MAX && is_large
    }
}

/// Sends equal queries that wait together once. `H` is a handle of a read's result.
#[derive(Debug)]
pub struct EqualReads<Q, H> {
    /// The reads that have not ended, oldest first. The service's admission limits their number.
    reads: Vec<Read<Q, H>>,
    next_id: u64,
}

#[derive(Debug)]
struct Read<Q, H> {
    id: ReadId,
    query: Q,
    is_sent: bool,
    result: H,
}

/// Identifies a read of [`EqualReads`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReadId(u64);

/// A read that the caller must send.
#[derive(Debug)]
#[non_exhaustive]
pub struct NewRead<H> {
    /// For [`EqualReads::mark_sent`] and [`EqualReads::end`].
    pub id: ReadId,
    /// It is sent when this read has ended, or after [`WAIT_MAX`].
    pub after: Option<H>,
}

impl<Q, H> Default for EqualReads<Q, H> {
    fn default() -> Self {
        Self {
            reads: Vec::new(),
            next_id: 0,
        }
    }
}

impl<Q: PartialEq, H: Clone> EqualReads<Q, H> {
    /// Returns the result to wait for. That is `own`, with a new read, unless an equal read is unsent.
    pub fn join(&mut self, query: Q, own: H) -> (H, Option<NewRead<H>>) {
        let after = match self.reads.iter().rfind(|read| read.query == query) {
            Some(unsent) if !unsent.is_sent => return (unsent.result.clone(), None),
            earlier => earlier.map(|read| read.result.clone()),
        };
        let id = ReadId(self.next_id);
        self.next_id += 1;
        self.reads.push(Read {
            id,
            query,
            is_sent: false,
            result: own.clone(),
        });
        (own, Some(NewRead { id, after }))
    }

    /// Closes a read to further readers. The caller does this before it sends the read.
    pub fn mark_sent(&mut self, id: ReadId) {
        for read in &mut self.reads {
            read.is_sent |= read.id == id;
        }
    }

    /// Forgets a read that has its result.
    pub fn end(&mut self, id: ReadId) {
        self.reads.retain(|read| read.id != id);
    }
}

#[cfg(test)]
mod tests;
