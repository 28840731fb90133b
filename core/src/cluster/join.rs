//! How a starting node becomes a member: it joins through a member that answers, bootstraps the cluster
//! as a seed node, or bootstraps it again (rules F).
//!
//! | what is known | what is done |
//! |---|---|
//! | no `cluster` record | seed nodes bootstrap in turn: F3 |
//! | a record, and a member answers | join through it: F1, F2 |
//! | a record with no member at another address | bootstrap again at once: F5 |
//! | a record, nobody answers, `pulse` stalls | bootstrap again in turn: F4 |
//! | the generation changed after our `Join` | retry as a new incarnation: F2 |

use crate::cluster::state::{JoinOp, Purpose, State};
use crate::identity::{Address, ClusterId, Identity};
use crate::once::Once;
use crate::output::ClusterEvent;
use crate::planted::planted;
use crate::records::cluster::{ClusterRecord, Generation, Roster, Secret};
use crate::records::layout::{Layout, cluster_key};
use crate::records::singleton::{
    ChallengeRecord, Epoch, PulseRecord, SingletonRecord, SplitRecord,
};
use crate::store::health::RESTARTS_MAX;
use crate::store::own::encode;
use crate::store::transaction::CommitOutcome;
use crate::time::Time;
use crate::wire::{Message, NackReason};
use std::collections::BTreeSet;
use std::time::Duration;

const REPEAT: Duration = Duration::from_secs(1);

/// The id and secret of a new cluster. The host draws them for each incarnation; only the node that
/// bootstraps uses them.
#[derive(Clone, Debug)]
pub struct Founding {
    /// A random cluster id.
    pub cluster: ClusterId,
    /// A random secret.
    pub secret: Secret,
}

/// The state of a server that is not a member yet.
#[derive(Clone, Debug)]
pub(crate) struct Join {
    founding: Founding,
    /// When this round of contacts began.
    since: Time,
    spoke: Option<Time>,
    uninitialised: BTreeSet<Address>,
    answered: BTreeSet<Identity>,
    /// Members that cannot admit a joiner, because they have lost the store or are leaving.
    bystanders: BTreeSet<Identity>,
    /// The generation that our `Join` names, and when it was first sent.
    joining: Option<(Generation, Time)>,
    /// The generation that our bootstrap in flight would create.
    committing: Option<Generation>,
    /// The generation that our bootstrap has created, or may have. A read can have skipped it.
    in_doubt: Option<Generation>,
    retry_at: Option<Time>,
    warned: Once<Address, 64>,
}

impl Join {
    pub(crate) fn new(founding: Founding, now: Time) -> Self {
        Self {
            founding,
            since: now,
            spoke: None,
            uninitialised: BTreeSet::new(),
            answered: BTreeSet::new(),
            bystanders: BTreeSet::new(),
            joining: None,
            committing: None,
            in_doubt: None,
            retry_at: None,
            warned: Once::default(),
        }
    }

    /// The addresses to dial until we are a member: the seed nodes and those in the roster (F1).
    pub(crate) fn contacts(state: &State) -> BTreeSet<Address> {
        Self::each_contact(state).cloned().collect()
    }

    /// The same, with repetitions.
    fn each_contact(state: &State) -> impl Iterator<Item = &Address> {
        let listed = state.members().iter().map(|member| &member.address);
        let addresses = listed.chain(&state.config.get().seeds);
        addresses.filter(|address| **address != state.me.address)
    }

    /// Answers a `Contact`, which asks whether the sender can join through us.
    pub(crate) fn asked(
        &mut self,
        state: &mut State,
        from: &Identity,
        seeds: &str,
        hears: &BTreeSet<Identity>,
    ) {
        let own = state.seeds.clone();
        self.compare_seeds(state, from, seeds, &own);
        let reason = if state.leaving {
            Some(NackReason::Leaving)
        } else if state.is_member() {
            // Without the store we cannot admit a joiner, and must not keep it from bootstrapping
            // the cluster again.
            let detection = state.times().unreachable_after();
            let silent = state.store_age() >= detection;
            // The same holds if we can read but not replace a holder that is gone. While the holder
            // is alive, an outage of writes may be the store's, and is no reason to replace the
            // cluster.
            let is_gone = |holder: &Identity| *holder != state.me && !hears.contains(holder);
            let is_stuck = state.holder().is_some_and(is_gone)
                && state.store.is_read_only(state.now, detection);
            (silent || is_stuck).then_some(NackReason::Storeless)
        } else if state.records.cluster.is_some() {
            Some(NackReason::Joining)
        } else {
            Some(NackReason::Uninitialised)
        };
        let generation = state.generation();
        let answer = match reason {
            Some(reason) => Message::ContactNack { seeds: own, reason },
            None => Message::ContactAck {
                seeds: own,
                generation,
            },
        };
        state.outbox.send(from, answer);
    }

    pub(crate) fn acked(&mut self, state: &mut State, from: &Identity, seeds: &str) {
        let own = state.seeds.clone();
        self.compare_seeds(state, from, seeds, &own);
        self.bystanders.remove(from);
        if self.answered.insert(from.clone()) {
            self.send_join(state, from);
        }
    }

    pub(crate) fn nacked(
        &mut self,
        state: &mut State,
        from: &Identity,
        seeds: &str,
        reason: NackReason,
    ) {
        let own = state.seeds.clone();
        self.compare_seeds(state, from, seeds, &own);
        self.unlinked(from);
        match reason {
            // Only this answer counts as evidence that no cluster exists.
            NackReason::Uninitialised => {
                self.uninitialised.insert(from.address.clone());
            }
            NackReason::Joining => {}
            NackReason::Leaving | NackReason::Storeless => {
                self.bystanders.insert(from.clone());
            }
        }
    }

    /// A member refused our `Join` because the generation changed (F2). Returns `true` if we must
    /// retry as a new incarnation.
    pub(crate) fn refused(&self, state: &State, current: Generation) -> bool {
        self.joining.is_some_and(|(named, _)| current > named) && state.joined_in.is_none()
    }

    /// A connection to a peer is up: contacts the peer at once.
    pub(crate) fn linked(&self, state: &mut State, peer: &Identity) {
        if state.joined_in.is_none()
            && !state.leaving
            && Self::each_contact(state).any(|address| *address == peer.address)
        {
            contact(state, peer);
        }
    }

    pub(crate) fn unlinked(&mut self, peer: &Identity) {
        self.answered.remove(peer);
        self.bystanders.remove(peer);
        self.uninitialised.remove(&peer.address);
    }

    /// Advances the join. Returns `true` if we must retry as a new incarnation (F2).
    pub(crate) fn step(&mut self, state: &mut State, links: &BTreeSet<Identity>) -> bool {
        if state.joined_in.is_some() || state.leaving {
            return false;
        }
        self.speak(state, links);
        if !state.records.read {
            return false;
        }
        if self.committing.is_some() {
            return false;
        }
        let made = self.in_doubt.filter(|made| state.generation() >= *made);
        if made.is_some() {
            // We are not in this roster, but may have been in an earlier one, and a removed
            // incarnation must never rejoin (F2).
            return true;
        }
        if self.retry_at.is_some_and(|at| state.now < at) {
            return false;
        }
        assert!(
            !state.is_member(),
            "F2: a member never joins or bootstraps again"
        );
        match &state.records.cluster {
            None => self.found(state),
            Some(cluster) => {
                let generation = cluster.value.roster.generation;
                let moved = |(named, _): (Generation, Time)| generation > named;
                if self.joining.is_some_and(moved) {
                    planted!(JoinKeepsIncarnation => return self.joining.take().is_none());
                    return true;
                } else if self.may_rebootstrap(state, &cluster.value.roster) {
                    let cluster = cluster.clone();
                    self.refound(state, &cluster.value, cluster.version);
                } else if !self.answered.is_empty() {
                    return self.join(state);
                }
            }
        }
        false
    }

    pub(crate) fn deadline(&self, state: &State) -> Option<Time> {
        if state.joined_in.is_some() || state.leaving {
            return None;
        }
        let speak = self.spoke.unwrap_or(self.since).after(REPEAT);
        if self.committing.is_some() || !state.records.read {
            return Some(speak);
        }
        let turn = match &state.records.cluster {
            None => self.bootstrap_turn(state),
            // Without the singleton's records nothing can be bootstrapped again; their read wakes us.
            Some(_) if self.answered.is_empty() => (state.store.is_reachable()
                && state.records.singleton.is_some()
                && state.records.pulse.is_some())
            .then(|| self.rebootstrap_turn(state)),
            Some(_) => self
                .joining
                .map(|(_, since)| since.after(state.times().join_retry)),
        };
        let turn = turn.map(|turn| self.retry_at.map_or(turn, |at| turn.max(at)));
        Some(turn.map_or(speak, |turn| turn.min(speak)))
    }

    pub(crate) fn committed(&mut self, state: &mut State, op: JoinOp, outcome: &CommitOutcome) {
        planted!(BootstrapUnknownAwaited if *outcome == CommitOutcome::Unknown => return);
        let created = self.committing.take();
        if matches!(
            outcome,
            CommitOutcome::Committed { .. } | CommitOutcome::Unknown
        ) {
            self.in_doubt = self.in_doubt.or(created);
            planted!(BootstrapUnknownFails => self.in_doubt = None);
        }
        if matches!(outcome, CommitOutcome::Committed { .. }) {
            let event = match op {
                JoinOp::Found => ClusterEvent::Founded {
                    cluster: self.founding.cluster.clone(),
                },
                JoinOp::Refound => ClusterEvent::Refounded {
                    generation: state.generation(),
                },
            };
            state.outbox.event(event);
        } else {
            self.retry_at = Some(state.now.after(REPEAT));
        }
    }

    /// Contacts everybody again each second, and repeats the `Join`.
    fn speak(&mut self, state: &mut State, links: &BTreeSet<Identity>) {
        if self
            .spoke
            .is_some_and(|spoke| state.now < spoke.after(REPEAT))
        {
            return;
        }
        self.spoke = Some(state.now);
        let contacts = Self::contacts(state);
        for peer in links.iter().filter(|peer| contacts.contains(&peer.address)) {
            contact(state, peer);
        }
        self.send_joins(state);
    }

    /// F1: joins through the members that answered. Returns `true` if we were not admitted in time.
    /// A `Join` that was sent may still take effect, so the retry needs a new incarnation.
    fn join(&mut self, state: &mut State) -> bool {
        let retry = state.times().join_retry;
        if let Some((_, since)) = self.joining {
            return state.now >= since.after(retry);
        }
        self.joining = Some((state.generation(), state.now));
        self.send_joins(state);
        false
    }

    /// Sends `Join` to the members that can admit us, and also to those that cannot: a member sends
    /// us heartbeats only after our `Join`, and admission requires a connection with every member.
    fn send_joins(&self, state: &mut State) {
        if self.answered.is_empty() {
            return;
        }
        for member in self.answered.union(&self.bystanders) {
            planted!(BystandersUntold if !self.answered.contains(member) => continue);
            self.send_join(state, member);
        }
    }

    fn send_join(&self, state: &mut State, member: &Identity) {
        let Some((generation, _)) = self.joining else {
            return;
        };
        let version = state.config.get().version.clone();
        state.outbox.send(
            member,
            Message::Join {
                generation,
                version,
            },
        );
    }

    /// F3: when it is this seed node's turn to bootstrap; `None` if this server is not a seed node.
    fn bootstrap_turn(&self, state: &State) -> Option<Time> {
        let seeds = &state.config.get().seeds;
        let turn = seeds.iter().position(|seed| *seed == state.me.address)?;
        let mut others = seeds.iter().filter(|seed| **seed != state.me.address);
        let all_say_no = others.all(|seed| self.uninitialised.contains(seed));
        let wait = if all_say_no {
            Duration::ZERO
        } else {
            state.times().seed_node_timeout
        };
        Some(
            self.since
                .after(wait.saturating_add(nth(state.times().bootstrap_delay(), turn))),
        )
    }

    fn found(&mut self, state: &mut State) {
        if self
            .bootstrap_turn(state)
            .is_none_or(|turn| state.now < turn)
        {
            return;
        }
        let cluster = ClusterRecord {
            id: self.founding.cluster.clone(),
            secret: self.founding.secret.clone(),
            roster: Roster {
                generation: Generation(1),
                listed: vec![state.me.clone()],
            },
            rest: Default::default(),
        };
        let layout = Layout::new(&cluster.id);
        let transaction = state
            .outbox
            .transaction()
            .create(cluster_key(), encode(&cluster))
            .create(layout.singleton(), encode(&holder_record(state, Epoch(1))))
            .create(layout.pulse(), encode(&pulse(Epoch(1))))
            .create(layout.challenge(), encode(&ChallengeRecord::default()))
            .create(layout.split(), encode(&SplitRecord::default()));
        self.committing = Some(state.generation().next());
        state.commit(transaction, Purpose::Join(JoinOp::Found));
    }

    fn may_rebootstrap(&self, state: &State, roster: &Roster) -> bool {
        let own_only = roster
            .listed
            .iter()
            .all(|one| one.address == state.me.address);
        // F5 at once; F4 only while no member answers.
        let may = self.answered.is_empty() && state.store.is_reachable();
        own_only || (may && state.now >= self.rebootstrap_turn(state))
    }

    /// F4: `pulse` must stall for `refound-after` by our own clock. Then the seed nodes take turns,
    /// followed by any other server. Outages do not count, since the holder cannot advance `pulse`
    /// in them, and after each it gets `refound-after` to reconnect. If outages follow each other
    /// faster than that, it finally gets only the time for one write.
    fn rebootstrap_turn(&self, state: &State) -> Time {
        let seeds = &state.config.get().seeds;
        let turn = seeds.iter().position(|seed| *seed == state.me.address);
        let wait = nth(state.times().bootstrap_delay(), turn.unwrap_or(seeds.len()));
        planted!(RefoundIgnoresPulse => return self.since.after(state.times().rebootstrap_after()));
        let times = state.times();
        let back = state.store.reachable_since();
        let stalled = state.store.reaches_uptime(state.records.pulse_uptime);
        planted!(OutageRestartsTurn => let stalled = stalled.max(back));
        planted!(RefoundTooSoon => return stalled.after(times.rebootstrap_after() / 8));
        let turn = stalled.after(times.rebootstrap_after().saturating_add(wait));
        let latest = turn.after(times.rebootstrap_after().saturating_mul(RESTARTS_MAX));
        let turn = back.after(times.rebootstrap_after()).clamp(turn, latest);
        turn.max(
            back.after(
                times
                    .store_heartbeat_interval()
                    .saturating_add(times.store_timeout()),
            ),
        )
    }

    fn refound(
        &mut self,
        state: &mut State,
        cluster: &ClusterRecord,
        version: crate::store::transaction::Version,
    ) {
        let layout = Layout::new(&cluster.id);
        let (Some(singleton), Some(pulse_version)) =
            (state.records.singleton.clone(), state.records.pulse)
        else {
            return;
        };
        let epoch = singleton.value.epoch.next();
        let mut holder_record = holder_record(state, epoch);
        holder_record.rest = singleton.value.rest;
        let mut next = cluster.clone();
        next.roster = Roster {
            generation: cluster.roster.generation.next(),
            listed: vec![state.me.clone()],
        };
        let raised = state.raised_pulse(epoch, 0);
        let transaction = state
            .outbox
            .transaction()
            .put(cluster_key(), encode(&next), version)
            .put(
                layout.singleton(),
                encode(&holder_record),
                singleton.version,
            )
            .put(layout.pulse(), raised, pulse_version);
        planted!(RefoundUnguarded => let transaction = transaction.unguarded(&layout.pulse()));
        self.committing = Some(state.generation().next());
        state.commit(transaction, Purpose::Join(JoinOp::Refound));
    }

    fn compare_seeds(&mut self, state: &mut State, from: &Identity, theirs: &str, own: &str) {
        if theirs != own && self.warned.is_new(from.address.clone()) {
            state.warn(&format!(
                "{} has another seed list than this server: make spark.jobserver.ha.masters \
                 equal, in the same order, on all servers",
                from.address
            ));
        }
    }
}

fn contact(state: &mut State, peer: &Identity) {
    let seeds = state.seeds.clone();
    state.outbox.send(peer, Message::Contact { seeds });
}

fn holder_record(state: &State, epoch: Epoch) -> SingletonRecord {
    SingletonRecord {
        epoch,
        holder: state.me.clone(),
        rest: Default::default(),
    }
}

/// The first store heartbeat of an epoch.
fn pulse(epoch: Epoch) -> PulseRecord {
    PulseRecord {
        epoch,
        count: 0,
        rest: Default::default(),
    }
}

fn nth(step: Duration, turn: usize) -> Duration {
    step.saturating_mul(u32::try_from(turn).unwrap_or(u32::MAX))
}

#[cfg(debug_assertions)]
impl Join {
    pub(super) fn check_invariants(&self, in_flight: usize) {
        planted!(BootstrapUnknownAwaited => return);
        assert_eq!(in_flight, usize::from(self.committing.is_some()));
        assert!(
            self.answered.is_disjoint(&self.bystanders),
            "F1: the last answer counts"
        );
    }
}
