//! The requests of one user and class that wait for admission.

use super::throughput::Throughput;
use crate::time::Time;
use std::collections::VecDeque;
use std::time::Duration;

/// A request behind at most this many others of its flow is never refused on arrival.
const SHORT_QUEUE: usize = 4;
/// The same for a flow without refusals after an outage, whose older requests have taken its seats.
const SHORT_QUEUE_AFTER_OUTAGE: usize = 16;
/// A flow that has had no queue for this long forgets its refusals and hang-ups.
const FORGET_AFTER: Duration = Duration::from_secs(10);

/// Names a request from its arrival until it has left.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct EntryId(pub(super) u64);

/// What a request does. A user's requests of one class do not delay those of another.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Class {
    /// It ends work, as the kill of a job does.
    Stop,
    /// It reads, and does not wait for a store that is unavailable.
    Read,
    /// It reads, and waits for a store that is unavailable.
    PatientRead,
    /// It starts or changes something.
    Write,
}

#[derive(Clone, Copy, Debug)]
struct Waiter {
    id: EntryId,
    arrived: Time,
    /// [`Flow::admitted`] at its arrival.
    admitted_before: u64,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Flow {
    pub(super) seats: usize,
    /// When it last got a seat or was created, counted in the arrivals and admissions of all flows.
    pub(super) turn: u64,
    /// When a request of it was last refused on arrival.
    pub(super) refused: Option<Time>,
    /// Its refusals on arrival since it last had none for a while.
    pub(super) refusals: usize,
    /// When a client first hung up while its request waited.
    pub(super) hung_up: Option<Time>,
    queue: VecDeque<Waiter>,
    /// The requests that have waited through an outage. They get the capacity that `queue` leaves,
    /// so that new requests are served as soon as the store is back.
    deferred: VecDeque<Waiter>,
    admitted: u64,
    last_queued: Time,
    /// When `queue` was last empty.
    queued_since: Time,
}

impl Flow {
    pub(super) fn push(&mut self, id: EntryId, now: Time) {
        if self.waiting() == 0 && now.since(self.last_queued) > FORGET_AFTER {
            self.hung_up = None;
            self.refused = None;
        }
        self.last_queued = now;
        if self.queue.is_empty() {
            self.queued_since = now;
        }
        self.queue.push_back(Waiter {
            id,
            arrived: now,
            admitted_before: self.admitted,
        });
    }

    /// Takes the request to admit next.
    pub(super) fn pop_next(&mut self) -> Option<EntryId> {
        let next = self.queue.pop_front().or_else(|| match self.hung_up {
            // The clients of the oldest ones would be gone before their answers.
            Some(_) => self.deferred.pop_back(),
            None => self.deferred.pop_front(),
        })?;
        self.admitted += 1;
        Some(next.id)
    }

    pub(super) fn pop_newest(&mut self) -> Option<EntryId> {
        let newest = self.queue.pop_back().or_else(|| self.deferred.pop_back());
        newest.map(|waiter| waiter.id)
    }

    /// Takes a request that has waited for `timeout` while the store responded.
    pub(super) fn pop_expired(&mut self, now: Time, timeout: Duration) -> Option<EntryId> {
        pop_older(&mut self.queue, now, timeout)
    }

    /// The same, but it leaves a short queue, so that no seat stays empty.
    pub(super) fn pop_surplus(&mut self, now: Time, timeout: Duration) -> Option<EntryId> {
        if self.queue.len() <= SHORT_QUEUE {
            return None;
        }
        self.pop_expired(now, timeout)
    }

    /// Takes a request that has waited for `timeout` through an outage.
    pub(super) fn pop_expired_deferred(&mut self, now: Time, timeout: Duration) -> Option<EntryId> {
        pop_older(&mut self.deferred, now, timeout)
    }

    pub(super) fn remove(&mut self, id: EntryId, now: Time) {
        self.hung_up.get_or_insert(now);
        for queue in [&mut self.queue, &mut self.deferred] {
            if let Ok(index) = queue.binary_search_by_key(&id, |waiter| waiter.id) {
                queue.remove(index);
            }
        }
    }

    pub(super) fn defer(&mut self) {
        self.deferred.append(&mut self.queue);
    }

    pub(super) fn waiting(&self) -> usize {
        self.queue.len() + self.deferred.len()
    }

    /// How long its oldest request has waited, unless through an outage.
    pub(super) fn delay(&self, now: Time) -> Duration {
        let oldest = self.queue.front();
        oldest.map_or(Duration::ZERO, |oldest| now.since(oldest.arrived))
    }

    /// For how long its present queue has been losing clients.
    pub(super) fn impatient_for(&self, now: Time) -> Duration {
        self.hung_up
            .map_or(Duration::ZERO, |at| now.since(at.max(self.queued_since)))
    }

    /// Whether its clients send no more than the server has recently answered.
    pub(super) fn has_usual_rate(&self, now: Time, recent: &Throughput) -> bool {
        // A late server reads many requests at once, so the newer half of the time counts alone too.
        [self.delay(now), self.delay(now) / 2]
            .into_iter()
            .any(|time| {
                let older = self
                    .queue
                    .partition_point(|waiter| now.since(waiter.arrived) > time);
                recent.covers(now, self.queue.len() - older, time)
            })
    }

    /// How many requests arrive in this time, at the rate of its queue.
    pub(super) fn arrivals_in(&self, time: Duration, now: Time) -> u128 {
        self.queue.len() as u128 * time.as_millis() / self.delay(now).as_millis().max(1)
    }

    /// How long a new request would wait, at the rate at which the oldest one has advanced.
    pub(super) fn expected_wait(&self, now: Time) -> Duration {
        let short = match self.refused {
            None if !self.deferred.is_empty() => SHORT_QUEUE_AFTER_OUTAGE,
            None | Some(_) => SHORT_QUEUE,
        };
        if self.queue.len() <= short {
            return Duration::ZERO;
        }
        let oldest = self.queue.front();
        let advanced = oldest.map_or(0, |oldest| self.admitted - oldest.admitted_before);
        let per_place = self.delay(now) / u32::try_from(advanced + 1).unwrap_or(u32::MAX);
        per_place.saturating_mul(u32::try_from(self.queue.len()).unwrap_or(u32::MAX))
    }
}

fn pop_older(queue: &mut VecDeque<Waiter>, now: Time, age: Duration) -> Option<EntryId> {
    let oldest = queue.pop_front_if(|waiter| now.since(waiter.arrived) >= age);
    oldest.map(|waiter| waiter.id)
}
