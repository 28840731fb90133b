//! When a starting server may bootstrap the cluster, and the transactions that do it (rules F3 to F5).
//!
//! The turns only prefer the first seed node. Safety rests on the guards: there is one `cluster`
//! record, and only one transaction can create or replace it.
//!
//! # Rules
//!
//! **F3** If there is no `cluster` record, a seed node bootstraps the cluster: it creates
//! `cluster`, `singleton` (epoch 1), `pulse`, `challenge` and `split` in one transaction. Seed node
//! *i*, counted from 0, first waits for `seed-node-timeout` (5 s) plus *i* × `bootstrap-delay`
//! (20 s). It skips `seed-node-timeout` if all other seed nodes report that they know of no
//! cluster.
//!
//! **F4** If the record exists and the holder's store heartbeat has stalled, any server may bootstrap
//! again. A member's offer of admission prevents that until contacts have gone unanswered for
//! `unreachable-after`, but not beyond the longer stall below. One transaction writes the next
//! generation (same id and secret), takes the singleton (next epoch) and advances the store heartbeat.
//! † It is guarded by `cluster`, `singleton` and `pulse`.
//!
//! | the members | the stall lasts | the next roster has |
//! | --- | --- | --- |
//! | each seems dead, or has answered the last contact that it lacks the store; and the roster has room for the writer | `rebootstrap-after` (10 s) | the members and the writer |
//! | any other | as long as a member waits before it downs others (27 s) | only the writer |
//!
//! A member seems dead if its address refuses connections, or has another incarnation. In the first
//! case the writer downs nobody, since a firewall may refuse connections too. It is then a member,
//! and R4 treats those that it is not connected with as the other side of any partition. A host that
//! is off refuses nothing, so its member may be alive. In both cases a server first waits one
//! `candidate-delay` for each earlier seed node that it is connected to, up to five.
//!
//! The longer stall counts from the last answer of a member that has then fallen silent, if that is
//! later than the last store heartbeat. For one that has then lost the store, it counts from
//! `unreachable-after` before its last offer. So the outages of a member do not add up, unless it has
//! not answered between them, or each is shorter than three seconds.
//!
//! Only time in which the store responded counts, since an outage also stops the store heartbeat.
//! An outage suspends the wait without restarting it. After the outage, the holder gets
//! `rebootstrap-after` to reconnect. Once such delays add up to three times that, it gets only one
//! interval of the store heartbeat and one store timeout (2.8 s).
//!
//! **F5** A server bootstraps again at once, under the same guards, if the roster is empty because
//! the last server left gracefully, or if it holds only older incarnations of this server's
//! address.

use super::contacts::Contacts;
use crate::cluster::downing::roster::{free_slots, replaces};
use crate::cluster::state::State;
use crate::cluster::turns;
use crate::identity::{Address, ClusterId, Identity, Incarnation};
use crate::planted::planted;
use crate::records::Rest;
use crate::records::cluster::{ClusterRecord, Generation, Roster, Secret};
use crate::records::layout::{Layout, cluster_key};
use crate::records::singleton::{
    ChallengeRecord, Epoch, PulseRecord, SingletonRecord, SplitRecord,
};
use crate::store::health::RESTARTS_MAX;
use crate::store::own::encode;
use crate::store::transaction::Transaction;
use crate::time::Time;
use std::collections::BTreeSet;
use std::time::Duration;

/// The id and secret of a new cluster. The host draws them for each incarnation; only the node that
/// bootstraps uses them.
#[derive(Clone, Debug)]
pub struct Founding {
    /// A random cluster id.
    pub cluster: ClusterId,
    /// A random secret.
    pub secret: Secret,
}

/// F3: when a server that has `started` then may create the first cluster; `None` if it is no seed
/// node. It waits for answers for `seed-node-timeout` (5 s), unless all other seed nodes are
/// `uninitialised`, and then for `bootstrap-delay` (20 s) for each seed node before it.
pub(super) fn bootstrap_turn(
    state: &State,
    started: Time,
    uninitialised: &BTreeSet<Address>,
) -> Option<Time> {
    let seeds = &state.config.get().seeds;
    let position = seeds.iter().position(|seed| *seed == state.me.address)?;
    let mut others = seeds.iter().filter(|seed| **seed != state.me.address);
    let wait = if others.all(|seed| uninitialised.contains(seed)) {
        Duration::ZERO
    } else {
        state.times().seed_node_timeout
    };
    let before = u32::try_from(position).unwrap_or(u32::MAX);
    let delay = state.times().bootstrap_delay().saturating_mul(before);
    Some(started.after(wait.saturating_add(delay)))
}

/// What a bootstrap of an existing cluster does with its members.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Members {
    Kept,
    Downed,
}

/// What a starting server knows of the other servers from its connections.
#[derive(Clone, Copy)]
pub(super) struct Evidence<'a> {
    pub(super) connected: &'a BTreeSet<Identity>,
    pub(super) contacts: &'a Contacts,
}

impl Evidence<'_> {
    /// F4: the members are kept if none of them can serve, and the roster has room for this server.
    pub(super) fn members(self, state: &State) -> Members {
        let cannot_serve =
            |member| self.seems_dead(state, member) || self.contacts.is_storeless(member);
        let fits = |roster| free_slots(state, roster) > 0 || replaces(roster, &state.me);
        if state.members().iter().all(cannot_serve) && state.roster().is_some_and(fits) {
            Members::Kept
        } else {
            Members::Downed
        }
    }

    fn seems_dead(self, state: &State, member: &Identity) -> bool {
        member.address == state.me.address
            || self.contacts.has_refused(&member.address)
            || (self.is_connected(&member.address) && !self.connected.contains(member))
    }

    /// F4: the store's uptime from which the stall counts.
    fn stall_began(self, state: &State, members: Members) -> Duration {
        let at_risk = state.members().iter();
        let at_risk =
            at_risk.filter(|it| members == Members::Downed && !self.seems_dead(state, it));
        let outages = at_risk.map(|member| self.contacts.outage_began(member));
        outages.fold(state.records.store_heartbeat_uptime, Duration::max)
    }

    /// F4: the wait for earlier seed nodes. A server that is no seed node comes after all of them.
    fn turn(self, state: &State) -> Duration {
        let seeds = state.config.get().seeds.iter();
        let earlier = seeds.take_while(|seed| **seed != state.me.address);
        planted!(RebootstrapByPosition => return state.times().bootstrap_delay()
            .saturating_mul(u32::try_from(earlier.count()).unwrap_or(u32::MAX)));
        let ahead = earlier.filter(|seed| self.is_connected(seed)).count();
        turns::wait(state.times().candidate_delay(), ahead)
    }

    fn is_connected(self, address: &Address) -> bool {
        let first = Identity::new(address.clone(), Incarnation(0));
        let next = self.connected.range(first..).next();
        next.is_some_and(|peer| peer.address == *address)
    }
}

/// F4: when this server may bootstrap a cluster whose store heartbeat has stalled; `None` without the
/// store.
///
/// The stall is measured by our own clock. Outages do not count, since the holder cannot write in
/// them, and after each it gets `rebootstrap-after` to reconnect. If outages follow each other faster
/// than that, it finally gets only the time for one write.
pub(super) fn rebootstrap_turn(
    state: &State,
    started: Time,
    evidence: Evidence<'_>,
) -> Option<Time> {
    if !state.store.is_reachable() {
        return None;
    }
    let times = state.times();
    let reconnect = times.rebootstrap_after();
    let members = evidence.members(state);
    let stall = match members {
        Members::Kept => reconnect,
        Members::Downed => times.partition_timeout().max(reconnect),
    };
    planted!(OutsiderDownsEarly => let stall = reconnect);
    planted!(RefoundIgnoresPulse => return Some(started.after(stall)));
    let store_back = state.store.reachable_since();
    let stalled = state
        .store
        .reaches_uptime(evidence.stall_began(state, members));
    planted!(OutageRestartsTurn => let stalled = stalled.max(store_back));
    planted!(RefoundTooSoon => return Some(stalled.after(reconnect / 8)));
    let earliest = stalled.after(stall.saturating_add(evidence.turn(state)));
    let latest = earliest.after(reconnect.saturating_mul(RESTARTS_MAX));
    let turn = store_back.after(reconnect).clamp(earliest, latest);
    let one_write = times
        .store_heartbeat_interval()
        .saturating_add(times.store_timeout());
    Some(turn.max(store_back.after(one_write)))
}

/// F3: creates the cluster's five records, with this server as the only member and the holder.
pub(super) fn bootstrap(state: &mut State, founding: &Founding) -> Transaction {
    let cluster = ClusterRecord {
        id: founding.cluster.clone(),
        secret: founding.secret.clone(),
        roster: alone(state, Generation(1)),
        rest: Rest::default(),
    };
    let epoch = Epoch(1);
    let singleton = SingletonRecord {
        epoch,
        holder: state.me.clone(),
        rest: Rest::default(),
    };
    let store_heartbeat = PulseRecord {
        epoch,
        count: 0,
        rest: Rest::default(),
    };
    let layout = Layout::new(&cluster.id);
    state
        .outbox
        .transaction()
        .create(cluster_key(), encode(&cluster))
        .create(layout.singleton(), encode(&singleton))
        .create(layout.pulse(), encode(&store_heartbeat))
        .create(layout.challenge(), encode(&ChallengeRecord::default()))
        .create(layout.split(), encode(&SplitRecord::default()))
}

/// F4, F5: makes this server a member and the holder of the existing cluster. The guard on the
/// store heartbeat fails if the holder is alive after all. `None` until the records are read.
pub(super) fn rebootstrap(state: &mut State, members: Members) -> Option<Transaction> {
    let layout = state.layout()?;
    let mut cluster = state.records.cluster.clone()?;
    let mut singleton = state.records.singleton.clone()?;
    let stalled = state.records.store_heartbeat?;
    let epoch = singleton.value.epoch.next();
    let me = std::slice::from_ref(&state.me);
    cluster.value.roster = match members {
        Members::Kept => cluster.value.roster.joined_by(me),
        Members::Downed => alone(state, state.generation().next()),
    };
    singleton.value.epoch = epoch;
    singleton.value.holder = state.me.clone();
    let first = state.store_heartbeat_record(epoch, 0);
    let transaction = state
        .outbox
        .transaction()
        .put(cluster_key(), encode(&cluster.value), cluster.version)
        .put(
            layout.singleton(),
            encode(&singleton.value),
            singleton.version,
        )
        .put(layout.pulse(), first, stalled);
    planted!(RefoundUnguarded => let transaction = transaction.unguarded(&layout.pulse()));
    Some(transaction)
}

fn alone(state: &State, generation: Generation) -> Roster {
    Roster {
        generation,
        listed: vec![state.me.clone()],
    }
}
