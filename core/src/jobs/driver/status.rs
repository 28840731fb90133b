//! The driver status: the record `life/<context>`, written under the driver's fence. Each write is
//! a store heartbeat, and renews the lease of a context with a restart policy (rules E7, E8).

use super::env::Env;
use super::queue::{Queue, QueueCredits};
use crate::input::Ticket;
use crate::jobs::compilation::Compilation;
use crate::planted::planted;
use crate::records::context::{DriverPhase, LifeRecord};
use crate::records::host_fault::JobFault;
use crate::records::restart::Lease;
use crate::store::Versioned;
use crate::store::own::encode;
use crate::store::transaction::{CommitOutcome, TransactionId, Version};
use crate::time::Time;
use std::time::Duration;

/// A write of the record whose outcome is awaited or in doubt.
#[derive(Clone, Debug)]
pub(super) struct Write {
    pub(super) ticket: Ticket,
    pub(super) id: TransactionId,
    pub(super) sent: Time,
    pub(super) record: LifeRecord,
}

/// The result of a write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum WriteResult {
    /// It was committed, and says that the driver is about to exit.
    Ended,
    /// Anything else.
    Other,
}

/// The stored status, the status to write next, and the time of the last write.
#[derive(Clone, Debug)]
pub(super) struct DriverStatus {
    record: LifeRecord,
    version: Version,
    /// The version of the last write that is known to be committed.
    pub(super) written: Version,
    wanted: DriverPhase,
    write: Option<Write>,
    doubt: Option<Write>,
    await_read: Option<u64>,
    refusals: u32,
    written_at: Time,
    heartbeat_at: Time,
    lease: Option<Lease>,
    /// When a spare got its lease: no write with that lease was sent before.
    leased_at: Time,
    is_unclaimed: bool,
    pub(super) compilation: Compilation,
    pub(super) job_fault: Option<JobFault>,
    /// The number of this attempt, once it ends for a move (E20).
    pub(super) moving: Option<u32>,
}

impl DriverStatus {
    /// The status as it was written by the transaction that took the context.
    pub(super) fn taken(record: LifeRecord, version: Version, sent: Time, env: &Env) -> Self {
        Self {
            wanted: record.phase.clone(),
            lease: record.lease(),
            leased_at: Time::ZERO,
            is_unclaimed: record.is_unclaimed(),
            compilation: Compilation::NotNeeded,
            job_fault: None,
            moving: None,
            record,
            version,
            written: version,
            write: None,
            doubt: None,
            await_read: None,
            refusals: 0,
            written_at: sent,
            heartbeat_at: sent.after(write_interval(env)),
        }
    }

    /// Sets the phase that later writes report.
    pub(super) fn set_phase(&mut self, phase: DriverPhase) {
        self.wanted = phase;
    }

    /// Whether the phase to report is that the driver is about to exit.
    pub(super) const fn reports_end(&self) -> bool {
        matches!(self.wanted, DriverPhase::Ended { .. })
    }

    /// When the last write that was committed was sent.
    pub(super) const fn written_at(&self) -> Time {
        self.written_at
    }

    /// Whether the stored record may still allow servers to queue jobs by themselves.
    pub(super) fn offers_credits(&self) -> bool {
        let mut writes = self.write.iter().chain(&self.doubt);
        self.record.room > 0 || writes.any(|write| write.record.room > 0)
    }

    /// When the lease expires, counted from the sending of the last committed write (E7).
    pub(super) fn expiry(&self) -> Option<Time> {
        let since = self.written_at.max(self.leased_at);
        self.lease.map(|lease| since.after(lease.duration()))
    }

    /// Whether later writes say that the context is a spare.
    pub(super) const fn is_unclaimed(&self) -> bool {
        self.is_unclaimed
    }

    /// Makes later writes confirm the hand-out, with the lease of the owner's restart policy (P3).
    pub(super) fn confirm_hand_out(&mut self, env: &Env) {
        let driver = env.launch.identity.incarnation;
        self.lease = env.policy.map(|policy| Lease::new(driver, &policy));
        (self.is_unclaimed, self.leased_at) = (false, env.now);
    }

    /// Makes later writes decline a restart.
    pub(super) const fn decline_restart(&mut self) {
        if let Some(lease) = &mut self.lease {
            lease.declines_restart = true;
        }
    }

    /// When the next store heartbeat is due; `None` while a response is awaited.
    pub(super) fn due(&self) -> Option<Time> {
        (self.write.is_none() && self.await_read.is_none()).then_some(self.heartbeat_at)
    }

    /// Writes if the status changed, a store heartbeat is due, or the queue credits should be
    /// redistributed. A context that accepts no jobs has no `queue`, and its credits are revoked:
    /// servers queue jobs by themselves for as long as the record offers credits.
    pub(super) fn advance(
        &mut self,
        fence: Version,
        queue: Option<Queue>,
        credits: &mut QueueCredits,
        env: &mut Env,
    ) {
        let places = queue.map_or(0, |queue| QueueCredits::places(queue, env));
        let is_compiling =
            self.compilation == Compilation::Running && self.wanted == DriverPhase::Starting;
        let must_write = self.record.phase != self.wanted
            || self.record.is_compiling() != is_compiling
            || self.record.job_fault() != self.job_fault
            || self.record.is_unclaimed() != self.is_unclaimed
            || self
                .moving
                .is_some_and(|attempt| !self.record.is_moving(attempt))
            || env.now >= self.heartbeat_at
            || (queue.is_none() && self.record.room > 0)
            || credits.is_past(places, env);
        if !must_write || self.due().is_none() || !env.store.is_open() {
            return;
        }
        let mut record = self.record.clone();
        record.driver = Some(env.launch.identity.incarnation);
        record.phase = self.wanted.clone();
        record.count = record.count.saturating_add(1);
        record.room = places;
        record.set_unclaimed(self.is_unclaimed);
        record.set_compiling(is_compiling);
        record.set_job_fault(self.job_fault);
        if let Some(attempt) = self.moving {
            record.set_moving(attempt);
        }
        if let Some(lease) = &self.lease {
            record.set_lease(lease);
        }
        credits.offered(places, env);
        let transaction = env
            .outbox
            .transaction()
            .check(env.keys.owner.clone(), fence)
            .put(env.keys.status.clone(), encode(&record), self.version);
        let id = transaction.id.clone();
        let ticket = env.outbox.commit(transaction);
        self.write = Some(Write {
            ticket,
            id,
            sent: env.now,
            record,
        });
    }

    /// Handles the outcome of a write; `None` if it is not a write of this record.
    pub(super) fn committed(
        &mut self,
        ticket: Ticket,
        outcome: &CommitOutcome,
        env: &mut Env,
    ) -> Option<WriteResult> {
        let write = self.write.take_if(|write| write.ticket == ticket)?;
        match outcome {
            CommitOutcome::Committed { .. } => {
                let version = self.version.next();
                return Some(self.adopt(write, version, env));
            }
            CommitOutcome::Refused { .. } => {
                self.refusals = self.refusals.saturating_add(1);
                self.await_read = Some(env.records.mark());
                if self.refusals >= 2 {
                    env.store.delay(env.now);
                }
            }
            CommitOutcome::Unknown => {
                planted!(UnknownRenewsLease if self.lease.is_some() => self.written_at = write.sent);
                self.doubt = Some(write);
                self.await_read = Some(env.records.mark());
            }
            CommitOutcome::NotSent { .. } => {
                planted!(UnsentIsWritten => self.record = write.record);
            }
        }
        Some(WriteResult::Other)
    }

    /// Applies a read of the record. The transaction id settles an unknown outcome (W4).
    pub(super) fn observe(
        &mut self,
        found: Versioned<LifeRecord>,
        read: u64,
        env: &Env,
    ) -> WriteResult {
        if self.write.is_some() || self.await_read.is_none_or(|awaited| awaited > read) {
            return WriteResult::Other;
        }
        self.await_read = None;
        if let Some(doubt) = self.doubt.take_if(|doubt| doubt.id == found.written_by) {
            return self.adopt(doubt, found.version, env);
        }
        self.version = found.version;
        self.record.count = self.record.count.max(found.value.count);
        self.record.phase = found.value.phase;
        self.record.room = found.value.room;
        self.record.rest = found.value.rest;
        let mine = found.value.driver == Some(env.launch.identity.incarnation);
        if mine && self.reports_end() && self.record.phase == self.wanted {
            WriteResult::Ended
        } else {
            WriteResult::Other
        }
    }

    fn adopt(&mut self, write: Write, version: Version, env: &Env) -> WriteResult {
        self.written_at = self.written_at.max(write.sent);
        planted!(LeaseFromResponse if self.lease.is_some() => self.written_at = env.now);
        let next = write.sent.after(write_interval(env));
        planted!(StampNotRearmed => let next = self.heartbeat_at);
        self.heartbeat_at = next;
        self.record = write.record;
        self.version = version;
        self.written = self.written.max(version);
        self.doubt = None;
        self.refusals = 0;
        if matches!(self.record.phase, DriverPhase::Ended { .. }) {
            WriteResult::Ended
        } else {
            WriteResult::Other
        }
    }
}

fn write_interval(env: &Env) -> Duration {
    let interval = env.config.times().driver_store_heartbeat_interval();
    let lease = env.policy.map(|policy| policy.lease());
    let renewal = lease.map(Lease::renewal_interval);
    renewal.map_or(interval, |renewal| renewal.min(interval))
}
