//! What each server has learned about the holder, with times by its own clock.

use crate::oracle::support::facts::{Facts, percent};
use crate::oracle::support::records::{Kind, names};
use crate::oracle::support::shape::Shape;
use doyen_core::config::Times;
use doyen_core::identity::Incarnation;
use doyen_core::input::{Input, Ticket};
use doyen_core::store::transaction::{Change, CommitOutcome, ReadOutcome, Stored, Version};
use doyen_core::time::Time;
use doyen_core::wire::Beat;
use std::collections::BTreeMap;
use std::time::Duration;

/// The latest heartbeat from a server.
#[derive(Clone, Copy, Debug)]
pub(super) struct Heartbeat {
    sequence: u64,
    pub(super) at: Time,
    pub(super) vacant: bool,
    /// How long before it the sender had last reached the store, in milliseconds.
    pub(super) store_age: u64,
}

/// A challenge, as its writer saw it.
#[derive(Clone, Copy, Debug)]
struct Challenge {
    ticket: Ticket,
    sent: Time,
    answered: Option<Time>,
}

/// What one incarnation has learned.
#[derive(Debug, Default)]
pub(super) struct Knowledge {
    /// The latest heartbeat from each server.
    pub(super) heartbeats: BTreeMap<Incarnation, Heartbeat>,
    /// The last version of `pulse` that it read.
    store_heartbeat: Option<Version>,
    /// When it last learned that the store heartbeat advanced.
    pub(super) moved: Option<Time>,
    /// When the store last answered.
    answered: Time,
    /// The latest answered operation. The failure of an earlier one is no outage.
    latest: Option<Ticket>,
    /// An operation failed, and the store has not answered for two timeouts.
    is_in_outage: bool,
    /// When the store answered again. Store heartbeats cannot be observed during an outage.
    pub(super) back: Option<Time>,
    /// How long it had had the store again when it sent its last roster.
    pub(super) had_store: Option<Duration>,
    /// How long it had seen the store heartbeat unchanged then, without the outages.
    pub(super) watched: Option<Duration>,
    /// When it first learned of the current outage, and the sum of outages since `moved`.
    outage_began: Time,
    outages: Duration,
    challenge: Option<Challenge>,
}

impl Knowledge {
    /// Records an input.
    pub(super) fn input(&mut self, clock: Time, input: &Input, facts: &Facts) {
        let times = &facts.times;
        match input {
            Input::Beat(heartbeat) => self.on_heartbeat(clock, heartbeat),
            Input::StoreChanged(Change::Record(key)) if names(key, Kind::Pulse, "pulse") => {
                (self.moved, self.outages) = (Some(clock), Duration::ZERO);
            }
            Input::Read { ticket, outcome } => match outcome {
                ReadOutcome::Snapshot(_) => {
                    self.called(clock, *ticket, true, times);
                    self.reads(clock, facts.found.pulse.as_deref());
                }
                ReadOutcome::Failed { .. } => self.called(clock, *ticket, false, times),
            },
            Input::Committed { ticket, outcome } => match outcome {
                CommitOutcome::Committed { .. } => {
                    self.called(clock, *ticket, true, times);
                    self.stored(clock, *ticket);
                }
                CommitOutcome::Refused { .. } => self.called(clock, *ticket, true, times),
                CommitOutcome::Unknown | CommitOutcome::NotSent { .. } => {
                    self.called(clock, *ticket, false, times);
                }
            },
            _ => {}
        }
    }

    /// How long it has seen the store heartbeat unchanged, without the outages.
    pub(super) fn unchanged_for(&self, clock: Time) -> Option<Duration> {
        Some(clock.since(self.moved?).saturating_sub(self.outages))
    }

    /// Whether no later heartbeat of its sender has arrived.
    pub(super) fn is_new(&self, heartbeat: &Beat) -> bool {
        let last = self.heartbeats.get(&heartbeat.from.incarnation);
        last.is_none_or(|last| last.sequence < heartbeat.sequence)
    }

    fn on_heartbeat(&mut self, clock: Time, heartbeat: &Beat) {
        let new = Heartbeat {
            sequence: heartbeat.sequence,
            at: clock,
            vacant: heartbeat.vacant,
            store_age: heartbeat.store_age_ms,
        };
        let last = self
            .heartbeats
            .entry(heartbeat.from.incarnation)
            .or_insert(new);
        if last.sequence < new.sequence {
            *last = new;
        }
    }

    /// Records whether the store answered an operation.
    fn called(&mut self, clock: Time, ticket: Ticket, answers: bool, times: &Times) {
        if !answers {
            let silent = clock.since(self.answered);
            if !self.is_in_outage {
                self.outage_began = clock;
            }
            self.is_in_outage |=
                Some(ticket) >= self.latest && silent > times.store_timeout().saturating_mul(2);
            return;
        }
        self.answered = clock;
        self.latest = self.latest.max(Some(ticket));
        if std::mem::take(&mut self.is_in_outage) {
            self.back = Some(clock);
            self.outages += clock.since(self.outage_began.max(self.moved.unwrap_or_default()));
        }
    }

    /// Records a read, which may include `pulse`.
    fn reads(&mut self, clock: Time, stored: Option<&Stored>) {
        if let Some(stored) = stored
            && self.store_heartbeat.replace(stored.version) != Some(stored.version)
        {
            (self.moved, self.outages) = (Some(clock), Duration::ZERO);
        }
    }

    /// Records a transaction, and describes the violation if it claims the singleton too soon after
    /// a challenge. To answer, the holder must read and write, as slowly as the challenger did
    /// (S5).
    pub(super) fn sends(
        &mut self,
        clock: Time,
        ticket: Ticket,
        shape: &Shape<'_>,
        times: &Times,
    ) -> Option<String> {
        if shape.puts(Kind::Challenge) {
            let sent = clock;
            let answered = None;
            self.challenge = Some(Challenge {
                ticket,
                sent,
                answered,
            });
        }
        if shape.puts(Kind::Cluster) {
            self.had_store = self.back.map(|back| clock.since(back));
            self.watched = self.unchanged_for(clock);
        }
        if !claims_by_challenge(shape) {
            return None;
        }
        let challenge = self.challenge?;
        let answered = challenge.answered?;
        let took = answered.since(challenge.sent).min(times.store_timeout());
        let waited = clock.since(answered);
        let owed = times.challenge_timeout().max(took * 3);
        let hasty = waited < percent(owed, 98);
        hasty.then(|| {
            format!(
                " claimed the singleton {waited:.3?} after its challenge, before the wait of \
                 {owed:.3?}"
            )
        })
    }

    /// Records that one of its transactions committed.
    fn stored(&mut self, clock: Time, ticket: Ticket) {
        if let Some(challenge) = self
            .challenge
            .as_mut()
            .filter(|challenge| challenge.ticket == ticket)
        {
            challenge.answered = Some(clock);
        }
    }
}

/// With a roster change it is no claim. Without a guard on `pulse` it rests on a proof.
pub(super) fn claims_by_challenge(shape: &Shape<'_>) -> bool {
    shape.puts(Kind::Singleton) && !shape.puts(Kind::Cluster) && shape.guards(Kind::Pulse)
}
