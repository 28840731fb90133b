//! Tracks when a server must decide on a partition without delay: it has an unreachable member, and
//! it read another side's announcement or failed to write its own (rule R4).
//!
//! A server is exempt if it has announced already, is changing the roster or just failed to. It is
//! also exempt if a commit of its own completed during the read, since it may then discard the
//! read. One that has read of a side which ranks above its own may yield to it (R9);
//! `rightful_survivors` judges that.

use crate::oracle::support::facts::{Facts, Process};
use crate::oracle::support::records::Kind;
use crate::oracle::support::shape::Shape;
use doyen_core::identity::{Identity, Incarnation};
use doyen_core::input::Ticket;
use doyen_core::output::ClusterEvent;
use doyen_core::records::cluster::Generation;
use doyen_core::records::singleton::SplitRecord;
use doyen_core::store::transaction::{Stored, Version};
use doyen_core::time::Time;
use doyen_core::wire::Beat;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// After a failed commit a server leaves the roster alone for half a second.
const PAUSE: Duration = Duration::from_millis(600);

/// What one server knows about announcements of partitions.
#[derive(Debug, Default)]
pub(super) struct Announcements {
    /// The version of the announcement that it read last, unless it may have discarded the read.
    split: Option<Version>,
    /// Members that it marked unreachable since the roster or the holder last changed.
    unreachable: BTreeSet<Identity>,
    /// When each peer's last heartbeat arrived, if that one acknowledged the server's own.
    connected: BTreeMap<Incarnation, Time>,
    /// Its roster change or announcement in flight.
    in_flight: Option<Ticket>,
    /// Its announcement in flight.
    announces: Option<Ticket>,
    /// It has announced since the roster last changed.
    announced: bool,
    /// When its back-off ends.
    backoff_ends: Time,
    /// The last generation in which it read of a side that ranks above its own.
    pub(super) outranked_in: Option<Generation>,
}

impl Announcements {
    /// Records a read of the cluster's records. Returns whether the server must now decide.
    pub(super) fn reads(
        &mut self,
        clock: Time,
        split: Option<&Stored>,
        overtaken: bool,
        me: &Identity,
        generation: Generation,
    ) -> bool {
        let Some(stored) = split else {
            return false;
        };
        let known = self.split.replace(stored.version);
        if overtaken {
            self.split = None;
            return false;
        }
        let is_new = known.is_some_and(|known| known != stored.version);
        let is_free = self.in_flight.is_none() && !self.announced && clock >= self.backoff_ends;
        if !is_new || !is_free || self.reaches_all() {
            return false;
        }
        let split: Option<SplitRecord> = stored.value.read().ok();
        split.is_some_and(|split| {
            let by_other = split.writer.as_ref().is_some_and(|writer| writer != me);
            by_other && split.generation == generation
        })
    }

    /// The generation of another server's new announcement, if the reader may yield to its side.
    pub(super) fn higher_side(
        &self,
        split: Option<&Stored>,
        reader: &Process,
        facts: &Facts,
    ) -> Option<Generation> {
        let stored = split.filter(|stored| self.split != Some(stored.version))?;
        let split: SplitRecord = stored.value.read().ok()?;
        let roster = facts.roster()?;
        let is_recent = |at: &Time| reader.clock.since(*at) < facts.times.unreachable_after();
        let own = roster.listed.iter().filter(|member| {
            **member == reader.identity
                || self
                    .connected
                    .get(&member.incarnation)
                    .is_some_and(is_recent)
        });
        let own: BTreeSet<_> = own.cloned().collect();
        let prefers = |side| facts.strategies.prefers(&reader.name, roster, side);
        let is_higher = prefers(&split.connected) || split.connected.len() > own.len();
        let is_foreign = *split.writer.as_ref()? != reader.identity;
        (is_foreign && is_higher && !prefers(&own)).then_some(split.generation)
    }

    /// Records a heartbeat. Returns whether its sender has joined or left the server's side.
    pub(super) fn heartbeat(&mut self, clock: Time, heartbeat: &Beat, me: &Identity) -> bool {
        if heartbeat.hears.contains(me) {
            self.connected
                .insert(heartbeat.from.incarnation, clock)
                .is_none()
        } else {
            self.connected.remove(&heartbeat.from.incarnation).is_some()
        }
    }

    /// Whether it has reported no unreachable member.
    pub(super) fn reaches_all(&self) -> bool {
        self.unreachable.is_empty()
    }

    /// Records an event of the server.
    pub(super) fn on_event(&mut self, event: &ClusterEvent) {
        match event {
            ClusterEvent::Unreachable { member } => {
                self.announces = None;
                self.connected.remove(&member.incarnation);
                self.unreachable.insert(member.clone());
            }
            ClusterEvent::Reachable { member } => {
                self.unreachable.remove(member);
            }
            // These may change which members it monitors.
            ClusterEvent::SingletonMoved { .. } => self.unreachable.clear(),
            ClusterEvent::RosterChanged { .. } => {
                self.unreachable.clear();
                self.announced = false;
            }
            _ => {}
        }
    }

    /// Records a commit. Returns whether it is a roster or an announcement.
    pub(super) fn sends(&mut self, ticket: Ticket, shape: &Shape<'_>) -> bool {
        let announces = shape.puts(Kind::Split);
        self.announced |= announces;
        if announces {
            self.announces = Some(ticket);
        }
        let decides = announces || shape.puts(Kind::Cluster);
        if decides {
            self.in_flight = Some(ticket);
        }
        decides
    }

    /// Records a commit's outcome. Returns whether an announcement failed and must be retried.
    pub(super) fn answered(&mut self, clock: Time, ticket: Ticket, is_done: bool) -> bool {
        let announced = self
            .announces
            .take_if(|pending| *pending == ticket)
            .is_some();
        if self.in_flight == Some(ticket) {
            self.in_flight = None;
            if !is_done {
                self.backoff_ends = clock.after(PAUSE);
            }
        }
        announced && !is_done && !self.reaches_all()
    }
}
