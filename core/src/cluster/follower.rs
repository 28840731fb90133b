//! Keeps the cached cluster records current. They are read at every change and every half second; that
//! read also covers lost events (rule B1) and shows that an idle node has the store (rule S7).
//!
//! # Rules
//!
//! **B1** A watch reports changes, carries no data and may be lost, so a process reads everything
//! again after a reconnect. A read that was in flight during the reader's own commit may be older
//! than that commit, so the reader drops its result and repeats it. A lower generation or epoch is
//! never adopted (F9). Terminal records never change, except that a job's record gains the report
//! of its callback (K5).
//!
//! An event that probably reports nothing new is an *echo*. A driver postpones the read after an
//! echo by a second, so it reads a short job only once. A gateway watches a record before it writes
//! it, and takes the first event for the echo of that write. It reads on any further event, or
//! after half a `store-timeout`, so a lost or merged echo delays its answer by no more than that.
//!
//! **F7** A peer of another cluster or store is refused, and both sides log both values. Only its
//! own store can stop a server: a member whose `cluster` record vanished or changed its id exits
//! with 75.

use crate::cluster::seal::{Seal, with_owners};
use crate::cluster::state::{Purpose, Records, State};
use crate::cluster::watermark::Damage;
use crate::identity::{ClusterId, Identity};
use crate::output::ClusterEvent;
use crate::planted::planted;
use crate::records::cluster::ClusterRecord;
use crate::records::layout::{Layout, cluster_key};
use crate::records::singleton::{PulseRecord, SingletonRecord};
use crate::store::Versioned;
use crate::store::content::Record;
use crate::store::key::Key;
use crate::store::transaction::{Change, Query, Snapshot, Stored, Transaction, written};
use crate::time::{Stamp, Time};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The changes that a read of the cluster's records found.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Changes {
    /// The roster is the first one read, or has a later generation.
    pub(crate) roster: bool,
    /// Set if the singleton's epoch changed; contains the previous holder.
    pub(crate) holder: Option<Option<Identity>>,
    /// The `cluster` record has disappeared or has another id (F7), or a member has found damage (F9).
    pub(crate) cluster_changed: Option<String>,
}

/// Reads the cluster's own records.
#[derive(Clone, Debug, Default)]
pub(crate) struct Follower {
    reading: bool,
    dirty: bool,
    last: Option<Time>,
    /// When the next periodic read is due. The times are aligned for all processes of a machine,
    /// and at most one `store-probe-interval` apart.
    next: Time,
    /// We wrote one of the records while the read was in flight, so its result may be outdated.
    overtaken: bool,
    /// The keys to read; complete once the cluster's id is known.
    query: Query,
    /// The cluster whose records `query` names: the store's, or while it has none, the last one that
    /// we remember.
    scope: Option<(ClusterId, Layout)>,
    seal: Seal,
    /// The records of the last read, to recognise an unchanged result.
    known: Arc<BTreeMap<Key, Arc<Stored>>>,
}

impl Follower {
    /// Handles a change event from the store.
    pub(crate) fn changed(&mut self, state: &mut State, change: &Change) {
        let own = state.records.layout.as_ref().map(Layout::own);
        if let (Change::Record(changed), Some([_, store_heartbeat, ..])) = (change, own)
            && changed == store_heartbeat
        {
            // The event alone shows that the holder wrote a store heartbeat; no read is needed.
            state.note_store_heartbeat();
            return;
        }
        planted!(SessionLossIgnored if *change == Change::Everything => return);
        let ours = match change {
            Change::Everything => true,
            Change::Record(changed) => {
                own.is_some_and(|own| own.contains(&changed)) || *changed == cluster_key()
            }
        };
        if ours {
            self.request_read(state);
        }
    }

    /// Reads at once, or as soon as the read in flight is answered.
    pub(crate) fn request_read(&mut self, state: &mut State) {
        self.dirty = true;
        self.step(state);
    }

    pub(crate) fn step(&mut self, state: &mut State) {
        if self.reading || !(self.dirty || state.now >= self.next) {
            return;
        }
        self.reading = true;
        self.overtaken = false;
        self.dirty = false;
        self.last = Some(state.now);
        let interval = state.times().store_probe_interval();
        self.next = state.now.next(interval.saturating_sub(interval / 5));
        if self.scope.is_none() {
            self.query = Query::keys([cluster_key()]);
        }
        let query = match self.scope.as_ref().filter(|_| self.seal.has_begun()) {
            Some((_, layout)) => with_owners(self.query.clone(), layout),
            None => self.query.clone(),
        };
        state.read(query, Purpose::Follow);
    }

    /// Reads the records of this cluster from now on.
    fn follow(&mut self, id: ClusterId) {
        let layout = Layout::new(&id);
        self.query = Query::keys(layout.own().into_iter().cloned().chain([cluster_key()]));
        self.scope = Some((id, layout));
        self.dirty = true;
    }

    /// When the periodic read is due; `None` means at once. Only the holder sets a timer for the
    /// aligned times: its heartbeats wake the other members then.
    pub(crate) fn deadline(&self, state: &State) -> Option<Time> {
        let last = self.last?;
        Some(if state.holds_singleton() {
            self.next
        } else {
            last.after(state.times().store_probe_interval())
        })
    }

    /// Whether a read is under way.
    pub(crate) const fn is_reading(&self) -> bool {
        self.reading
    }

    pub(crate) fn failed(&mut self) {
        // The next read is due half a second after the last, so an unavailable store is not
        // flooded.
        self.reading = false;
    }

    pub(crate) fn answered(&mut self, state: &mut State, snapshot: &Snapshot) -> Changes {
        assert!(self.reading, "only the one read under way is answered");
        self.reading = false;
        let overtaken = self.overtaken;
        planted!(OvertakenTaken => let overtaken = false);
        planted!(OldReadWins => let overtaken = false);
        if overtaken {
            self.request_read(state);
            return Changes::default();
        }
        let changes = match Arc::ptr_eq(&self.known, &snapshot.records) {
            true => Changes::default(),
            false => self.inspect(state, snapshot),
        };
        self.step(state);
        changes
    }

    /// Takes a read into the cache, unless it shows damage.
    fn inspect(&mut self, state: &mut State, snapshot: &Snapshot) -> Changes {
        if !snapshot.records.contains_key(&cluster_key()) {
            if state.records.cluster.is_some() {
                return Changes {
                    cluster_changed: Some("the `cluster` record is gone".to_owned()),
                    ..Changes::default()
                };
            }
            if let (None, Some(id)) = (&self.scope, state.watermark.latest_cluster()) {
                // If its other records remain, a new cluster would hide them.
                self.follow(id.clone());
                return Changes::default();
            }
            if let Some((id, _)) = &self.scope
                && snapshot.records.is_empty()
                && !state.records.read
            {
                state.warn(&format!(
                    "the store is empty, although this server has seen cluster {id}; a new cluster \
                     begins. If the store has lost its data, stop the servers and restore it"
                ));
            }
        }
        if let (Some((_, layout)), None) = (&self.scope, state.records.store_heartbeat) {
            state.watermark.forget_if_passed(layout, snapshot);
        }
        let damage = self.damage(state, snapshot);
        planted!(OvertakenTaken => let damage = None);
        planted!(OldReadWins => let damage = None);
        planted!(ClaimUnknownWon => let damage = None);
        planted!(RollbackIgnored => let damage = None);
        state.records.read = damage.is_none();
        if let Some(damage) = damage {
            self.known = Arc::default();
            return self.damaged(state, snapshot, damage);
        }
        (state.damage, self.seal) = (None, Seal::default());
        self.known = snapshot.records.clone();
        self.adopt(state, snapshot)
    }

    /// F9: the damage that this read shows.
    fn damage(&self, state: &State, snapshot: &Snapshot) -> Option<Damage> {
        let Some(stored) = snapshot.records.get(&cluster_key()) else {
            return (!snapshot.records.is_empty()).then(|| Damage::Missing(cluster_key()));
        };
        let known = state.records.cluster.as_ref();
        if !known.is_some_and(|known| known.is_of(stored)) {
            match stored.value.read::<ClusterRecord>() {
                Ok(cluster) if cluster.id != self.scope.as_ref()?.0 => return None,
                Err(_) if known.is_none() => return Some(Damage::Unreadable),
                Ok(_) | Err(_) => {}
            }
        }
        let (id, layout) = self.scope.as_ref()?;
        // A seal or a repair deletes `singleton`, which does not change the cause.
        let is_sealed = !snapshot.records.contains_key(&layout.singleton());
        let cause = state.damage.clone().filter(|_| is_sealed);
        cause.or_else(|| state.watermark.damage(id, layout, snapshot))
    }

    /// F10: seals a cluster that went back. Then a member stops, and any other server waits.
    fn damaged(&mut self, state: &mut State, snapshot: &Snapshot, damage: Damage) -> Changes {
        if state.damage.is_none() {
            state.warn(&damage);
        }
        let may_stop = match (&damage, &self.scope) {
            (Damage::WentBack { key, found }, Some((_, layout))) => {
                let older = (key.clone(), *found);
                self.seal.advance(state, layout, snapshot, older)
            }
            _ => true,
        };
        let cluster_changed = (may_stop && state.joined_in.is_some()).then(|| damage.to_string());
        state.damage = Some(damage);
        Changes {
            cluster_changed,
            ..Changes::default()
        }
    }

    fn adopt(&mut self, state: &mut State, snapshot: &Snapshot) -> Changes {
        let mut changes = Changes::default();
        let old = state.records.cluster.as_ref();
        let before = old.map(|old| (old.value.id.clone(), old.value.roster.generation));
        let new: Option<Versioned<ClusterRecord>> =
            decode_new(state, snapshot, &cluster_key(), "the cluster", |records| {
                records.cluster.as_ref()
            });
        if let Some(new) = new {
            if let Some((id, _)) = before.as_ref().filter(|(id, _)| *id != new.value.id) {
                changes.cluster_changed = Some(format!("cluster {id} is now {}", new.value.id));
                return changes;
            }
            let generation = new.value.roster.generation;
            // A read that was sent before our own commit must not undo it in the cache.
            if before
                .as_ref()
                .is_none_or(|(_, known)| generation >= *known)
            {
                changes.roster = before.as_ref().is_none_or(|(_, known)| generation > *known);
                let layout = || Layout::new(&new.value.id);
                state.records.layout.get_or_insert_with(layout);
                state.records.is_member = new.value.roster.lists(&state.me);
                state.records.cluster = Some(new);
                state.records.replaced = state.records.replaced.saturating_add(1);
            }
        }
        if let (Some(cluster), Some(layout)) = (&state.records.cluster, &state.records.layout) {
            state.watermark.raise(&cluster.value.id, layout, snapshot);
            if before.is_none() {
                state.watermark.note_repairs(&cluster.value);
                self.follow(cluster.value.id.clone());
                state.note_store_heartbeat();
            }
        }
        changes.holder = adopt_singleton(state, snapshot);
        self.adopt_others(state, snapshot);
        if changes.roster {
            let (generation, listed) = state.roster().map_or_else(Default::default, |roster| {
                (roster.generation, roster.listed.clone())
            });
            state
                .outbox
                .event(ClusterEvent::RosterChanged { generation, listed });
        }
        changes
    }

    /// Applies our own committed transaction to the cache, without reading it back.
    pub(crate) fn absorb(
        &mut self,
        state: &mut State,
        transaction: &Transaction,
        stamp: Stamp,
    ) -> Changes {
        self.overtaken = true;
        self.known = Arc::default();
        let records = written(transaction, stamp);
        let records = records
            .into_iter()
            .filter_map(|(key, stored)| Some((key, Arc::new(stored?))))
            .collect();
        let snapshot = Snapshot {
            records: Arc::new(records),
            stamp,
            ..Snapshot::default()
        };
        self.adopt(state, &snapshot)
    }

    fn adopt_others(&mut self, state: &mut State, snapshot: &Snapshot) {
        let Some(layout) = state.layout() else {
            return;
        };
        let [_, heartbeat_key, challenge, split] = layout.own();
        let challenge = decode_new(state, snapshot, challenge, "a challenge", |records| {
            records.challenge.as_ref()
        });
        if let Some(challenge) = challenge {
            state.records.challenge = Some(challenge);
        }
        let split = decode_new(state, snapshot, split, "a split", |records| {
            records.split.as_ref()
        });
        if let Some(split) = split {
            state.records.split = Some(split);
        }
        if let Some(stored) = snapshot.records.get(heartbeat_key)
            && state.records.store_heartbeat != Some(stored.version)
        {
            state.records.store_heartbeat = Some(stored.version);
            state.note_store_heartbeat();
            // An unreadable record still counts: only its version matters.
            let read = state.decode::<PulseRecord>(snapshot, heartbeat_key, "a store heartbeat");
            state.records.store_heartbeat_rest =
                read.map(|record| record.value.rest).unwrap_or_default();
        }
    }
}

fn adopt_singleton(state: &mut State, snapshot: &Snapshot) -> Option<Option<Identity>> {
    let layout = state.layout()?;
    let [singleton, ..] = layout.own();
    let new: Versioned<SingletonRecord> =
        decode_new(state, snapshot, singleton, "the singleton", |records| {
            records.singleton.as_ref()
        })?;
    let before = state.records.singleton.clone();
    // As with the roster, a read from before our own commit must not undo it in the cache.
    let known = before.as_ref();
    planted!(OldReadWins => let known = None);
    if let Some(old) = known
        && old.value.epoch >= new.value.epoch
    {
        if old.value.epoch == new.value.epoch {
            // A record cached from our own write lacks the true creation time.
            state.records.singleton = Some(new);
        }
        return None;
    }
    let moved = ClusterEvent::SingletonMoved {
        epoch: new.value.epoch,
        holder: new.value.holder.clone(),
    };
    state.records.singleton = Some(new);
    state.outbox.event(moved);
    Some(before.map(|old| old.value.holder))
}

/// Decodes one record of a snapshot unless that write is already cached, so that reads of an idle
/// cluster decode nothing.
fn decode_new<T: Record>(
    state: &mut State,
    snapshot: &Snapshot,
    key: &Key,
    what: &'static str,
    known: impl Fn(&Records) -> Option<&Versioned<T>>,
) -> Option<Versioned<T>> {
    let stored = snapshot.records.get(key)?;
    if known(&state.records).is_some_and(|known| known.is_of(stored)) {
        return None;
    }
    state.records.decoded = state.records.decoded.saturating_add(1);
    state.decode_stored(key, what, stored)
}

#[cfg(debug_assertions)]
impl Follower {
    pub(super) fn check_invariants(&self, state: &State, in_flight: usize) {
        assert_eq!(in_flight, usize::from(self.reading));
        assert!(self.reading || !self.dirty, "B1: a change is read at once");
        assert!(
            self.last
                .is_some_and(|last| last <= state.now && last <= self.next)
        );
        let records = &state.records;
        assert_eq!(records.layout.is_some(), records.cluster.is_some());
        assert!(records.cluster.is_none() || records.replaced > 0);
    }
}
