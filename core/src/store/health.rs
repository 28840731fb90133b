//! The store's availability and time, judged by the outcomes of this process's operations.
//!
//! The store timestamps each commit, and these timestamps may be wrong. One that steps back only
//! delays decisions. A jump of more than five seconds is believed only after a second response
//! confirms it.

use super::transaction::{CommitOutcome, ReadOutcome};
use crate::planted::planted;
use crate::time::{Stamp, StampClock, Time};
use std::time::Duration;

/// A wait that each outage restarts is prolonged by at most this many times its length, in time with the
/// store. Otherwise short outages could put it off forever (F4, S6).
pub(crate) const RESTARTS_MAX: u32 = 3;

/// The store's availability and clock as one process sees them.
#[derive(Clone, Debug)]
pub(crate) struct Health {
    clock: StampClock,
    started: Time,
    last_success: Option<Time>,
    reachable: bool,
    reachable_since: Time,
    /// When the current or the last outage began, and the sum of those that have ended.
    outage_began: Time,
    downtime: Duration,
    /// The first and the last of the latest run of failed writes.
    failed_writes: Option<(Time, Time)>,
}

impl Health {
    pub(crate) fn new(now: Time) -> Self {
        Self {
            clock: StampClock::default(),
            started: now,
            last_success: None,
            reachable: true,
            reachable_since: now,
            outage_began: now,
            downtime: Duration::ZERO,
            failed_writes: None,
        }
    }

    /// Records the outcome of a commit that was `sent` then.
    pub(crate) fn committed(&mut self, now: Time, sent: Time, outcome: &CommitOutcome) {
        match outcome {
            CommitOutcome::Committed { stamp } => {
                self.observe(now, *stamp);
                self.succeeded(now, sent);
            }
            CommitOutcome::Refused { .. } => self.succeeded(now, sent),
            CommitOutcome::Unknown | CommitOutcome::NotSent { .. } => self.failed(sent),
        }
    }

    /// Records the outcome of a read that was `sent` then.
    pub(crate) fn was_read(&mut self, now: Time, sent: Time, outcome: &ReadOutcome) {
        match outcome {
            ReadOutcome::Snapshot(snapshot) => {
                self.observe(now, snapshot.stamp);
                self.succeeded(now, sent);
            }
            ReadOutcome::Failed { .. } => self.failed(sent),
        }
    }

    /// Tracks runs of failed writes, regardless of reads. A pause of `window` begins a new run.
    pub(crate) fn wrote(&mut self, now: Time, window: Duration, outcome: &CommitOutcome) {
        let run = self
            .failed_writes
            .filter(|(_, last)| now.since(*last) < window);
        self.failed_writes = match outcome {
            CommitOutcome::Committed { .. } | CommitOutcome::Refused { .. } => None,
            CommitOutcome::Unknown | CommitOutcome::NotSent { .. } => {
                Some((run.map_or(now, |(first, _)| first), now))
            }
        };
    }

    /// Whether writes have been failing for `window`, and still do.
    pub(crate) fn is_read_only(&self, now: Time, window: Duration) -> bool {
        self.failed_writes
            .is_some_and(|(first, last)| last.since(first) >= window && now.since(last) < window)
    }

    pub(crate) const fn clock(&self) -> &StampClock {
        &self.clock
    }

    pub(crate) const fn is_reachable(&self) -> bool {
        self.reachable
    }

    /// When the last outage ended, or the process started.
    pub(crate) const fn reachable_since(&self) -> Time {
        self.reachable_since
    }

    /// For how long this process has had the store in all: a clock that stops during an outage.
    pub(crate) fn uptime(&self, now: Time) -> Duration {
        let until = if self.reachable {
            now
        } else {
            self.outage_began
        };
        until.since(self.started).saturating_sub(self.downtime)
    }

    /// When that clock shows `uptime`, if there is no outage from now on.
    pub(crate) fn reaches_uptime(&self, uptime: Duration) -> Time {
        self.started.after(self.downtime).after(uptime)
    }

    /// When the latest successful operation was sent.
    pub(crate) const fn last_success(&self) -> Option<Time> {
        self.last_success
    }

    /// The same, or the start of the process before the first success.
    pub(crate) fn last_contact(&self) -> Time {
        self.last_success.unwrap_or(self.started)
    }

    fn observe(&mut self, now: Time, stamp: Stamp) {
        planted!(TimeNeverStepsBack => let stamp = stamp.max(self.clock.reached()));
        self.clock.observe(now, stamp);
        planted!(LeapBelieved => self.clock.observe(now, stamp));
    }

    /// A success counts from when it was sent: the response may miss what happened since.
    fn succeeded(&mut self, now: Time, sent: Time) {
        self.last_success = self.last_success.max(Some(sent));
        if !self.reachable {
            self.reachable = true;
            planted!(OutageCounts => return);
            self.reachable_since = now;
            self.downtime = self.downtime.saturating_add(now.since(self.outage_began));
        }
    }

    /// A failure is ignored if an operation that was sent later has succeeded.
    fn failed(&mut self, sent: Time) {
        let is_stale = self.last_success.is_some_and(|last| last > sent);
        planted!(LateFailureIsOutage => let is_stale = false);
        if self.reachable && !is_stale {
            self.reachable = false;
            self.outage_began = sent.max(self.reachable_since);
        }
    }
}
