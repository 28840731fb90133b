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
//! **F4** If the record exists and no member answers, a server may bootstrap again once it has seen
//! the holder's store heartbeat unchanged for `rebootstrap-after` (10 s). Seed nodes take turns as
//! in F3, and then any other server may. One transaction replaces the roster with the writer (same
//! id and secret, next generation), takes the singleton (next epoch) and advances the store
//! heartbeat. † It is guarded by `cluster`, `singleton` and `pulse`.
//!
//! Only time in which the store responded counts, since an outage also stops the store heartbeat.
//! An outage suspends the wait without restarting it. After the outage, the holder gets
//! `rebootstrap-after` to reconnect. Once such delays add up to three times that, it gets only one
//! interval of the store heartbeat and one store timeout (2.8 s).
//!
//! **F5** A server bootstraps again at once, under the same guards, if the roster is empty because
//! the last server left gracefully, or if it holds only older incarnations of this server's
//! address.

use crate::cluster::state::State;
use crate::identity::{Address, ClusterId};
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
    Some(started.after(wait.saturating_add(delay(state, position))))
}

/// F4: when this server may replace a cluster whose store heartbeat has stalled; `None` without the
/// store.
///
/// The stall must last `rebootstrap-after` (10 s) by our own clock. Then the seed nodes take turns,
/// followed by any other server. Outages do not count, since the holder cannot write in them, and
/// after each it gets `rebootstrap-after` to reconnect. If outages follow each other faster than that,
/// it finally gets only the time for one write.
pub(super) fn rebootstrap_turn(state: &State, started: Time) -> Option<Time> {
    if !state.store.is_reachable() {
        return None;
    }
    let times = state.times();
    let stall = times.rebootstrap_after();
    planted!(RefoundIgnoresPulse => return Some(started.after(stall)));
    let store_back = state.store.reachable_since();
    let stalled = state
        .store
        .reaches_uptime(state.records.store_heartbeat_uptime);
    planted!(OutageRestartsTurn => let stalled = stalled.max(store_back));
    planted!(RefoundTooSoon => return Some(stalled.after(stall / 8)));
    let seeds = &state.config.get().seeds;
    let position = seeds.iter().position(|seed| *seed == state.me.address);
    let delay = delay(state, position.unwrap_or(seeds.len()));
    let earliest = stalled.after(stall.saturating_add(delay));
    let latest = earliest.after(stall.saturating_mul(RESTARTS_MAX));
    let turn = store_back.after(stall).clamp(earliest, latest);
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

/// F4, F5: makes this server the only member and the holder of the existing cluster. The guard on the
/// store heartbeat fails if the holder is alive after all. `None` until the records are read.
pub(super) fn rebootstrap(state: &mut State) -> Option<Transaction> {
    let layout = state.layout()?;
    let mut cluster = state.records.cluster.clone()?;
    let mut singleton = state.records.singleton.clone()?;
    let stalled = state.records.store_heartbeat?;
    let epoch = singleton.value.epoch.next();
    cluster.value.roster = alone(state, state.generation().next());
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

/// One `bootstrap-delay` for each seed node before this position.
fn delay(state: &State, position: usize) -> Duration {
    let before = u32::try_from(position).unwrap_or(u32::MAX);
    state.times().bootstrap_delay().saturating_mul(before)
}
