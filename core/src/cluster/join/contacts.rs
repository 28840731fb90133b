//! `Contact` asks a server whether the sender can join through it (rules F1, F6). This is both ends
//! of that exchange.
//!
//! | the receiver | answers |
//! |---|---|
//! | is a member with the store | `ContactAck` |
//! | is leaving | `ContactNack`: `Leaving` |
//! | is a member without the store for 5 s, or one that can neither write nor reach the holder | `ContactNack`: `Storeless` |
//! | is no member, and knows of a cluster | `ContactNack`: `Joining` |
//! | is no member, and knows of none | `ContactNack`: `Uninitialised` |
//!
//! # Rules
//!
//! **F1** A starting server reads `cluster`, and contacts the seed nodes and the roster's addresses
//! every second. Once a member sends `ContactAck`, the server sends `Join`. It also sends that to
//! members that answered `ContactNack`, because they must exchange heartbeats with it (F2). If it
//! is not admitted within 10 s, it starts again as a new incarnation at the next store heartbeat, or
//! if it lacks the store. So it never does while it waits to bootstrap (F4).
//!
//! Each connection starts with a handshake. It carries the cluster's name, the protocol version and
//! the store's id and, once a cluster exists, its id and a proof of its secret.
//!
//! **F6** A server that cannot reach the store waits and reports this. It never bootstraps. Servers
//! with different seed lists report that at their first contact, and the store still decides
//! between them.

use super::has_ended;
use crate::cluster::state::State;
use crate::identity::{Address, Identity};
use crate::input::LinkEvent;
use crate::once::Once;
use crate::time::Time;
use crate::wire::{Message, NackReason};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The interval of the rounds of `Contact`.
const INTERVAL: Duration = Duration::from_secs(1);

/// A member whose last answer is this many rounds old is silent.
const ROUNDS_UNTIL_SILENT: u32 = 3;

/// The answers of the connected peers.
#[derive(Clone, Debug, Default)]
pub(crate) struct Contacts {
    last_round: Option<Time>,
    /// The last answer of each member.
    members: BTreeMap<Identity, Answer>,
    /// For each member that answered `Storeless`, the rounds that have begun since.
    storeless: BTreeMap<Identity, u32>,
    /// For each member of the roster that has ever answered.
    outages: BTreeMap<Identity, Outages>,
    /// The servers that know of no cluster.
    uninitialised: BTreeSet<Address>,
    /// The rounds since a member last answered that it can admit us. Time would also count a pause of
    /// this server, in which it has asked nobody.
    rounds_without_offer: u32,
    /// The rounds since the holder's store heartbeat last advanced.
    stalled_rounds: u32,
    /// The addresses whose last dial was refused.
    refused: BTreeSet<Address>,
    warned: Once<Address, 64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Answer {
    CanAdmit,
    /// It is leaving, or has lost the store.
    CannotAdmit,
}

/// What a member's answers show of its outages. Times are the store's uptime.
#[derive(Clone, Copy, Debug, Default)]
struct Outages {
    /// Its last answer, with the rounds that have begun since. Any answer counts: a member that wakes
    /// from a pause says that it lacks the store, until it has reached that again.
    last_answer: Option<(Duration, u32)>,
    /// When it last fell silent or lost the store. A later answer leaves this, since a member that is
    /// back needs time to take the singleton.
    latest_began: Duration,
}

impl Contacts {
    /// Answers a `Contact`. `reachable` has the peers whose heartbeats arrive.
    pub(crate) fn on_contact(
        &mut self,
        state: &mut State,
        from: &Identity,
        seeds: &str,
        reachable: &BTreeSet<Identity>,
    ) {
        self.compare_seeds(state, from, seeds);
        let seeds = state.seeds.clone();
        let generation = state.generation();
        let answer = match reason_to_refuse(state, reachable) {
            Some(reason) => Message::ContactNack { seeds, reason },
            None => Message::ContactAck { seeds, generation },
        };
        state.outbox.send(from, answer);
    }

    pub(super) fn on_ack(&mut self, state: &mut State, from: &Identity, seeds: &str) {
        self.compare_seeds(state, from, seeds);
        self.members.insert(from.clone(), Answer::CanAdmit);
        self.storeless.remove(from);
        self.rounds_without_offer = 0;
        self.note_answer(state, from, false);
    }

    pub(crate) fn on_nack(
        &mut self,
        state: &mut State,
        from: &Identity,
        seeds: &str,
        reason: NackReason,
    ) {
        self.compare_seeds(state, from, seeds);
        self.note_answer(
            state,
            from,
            reason == NackReason::Storeless && self.can_admit(from),
        );
        self.forget(from);
        match reason {
            // Only this answer counts as evidence that no cluster exists.
            NackReason::Uninitialised => {
                self.uninitialised.insert(from.address.clone());
            }
            NackReason::Joining => {}
            NackReason::Leaving => {
                self.members.insert(from.clone(), Answer::CannotAdmit);
            }
            NackReason::Storeless => {
                self.members.insert(from.clone(), Answer::CannotAdmit);
                self.storeless.insert(from.clone(), 0);
            }
        }
    }

    fn note_answer(&mut self, state: &State, from: &Identity, has_lost_store: bool) {
        if !state.members().contains(from) {
            return;
        }
        let outages = self.outages.entry(from.clone()).or_default();
        if has_lost_store {
            // It has gone on offering for this long without the store.
            outages.begin(state.times().unreachable_after());
        }
        outages.last_answer = Some((state.store.uptime(state.now), 0));
    }

    /// Notes what a dial has shown, and contacts a peer as soon as its connection is up.
    pub(crate) fn on_link(&mut self, state: &mut State, event: &LinkEvent) {
        if has_ended(state) {
            return;
        }
        match event {
            LinkEvent::Up { peer } => {
                self.refused.remove(&peer.address);
                contact(state, peer);
            }
            LinkEvent::Down { peer } => self.forget(peer),
            LinkEvent::Refused { address } => {
                self.refused.insert(address.clone());
            }
            LinkEvent::Silent { address } | LinkEvent::Rejected { address, .. } => {
                self.refused.remove(address);
            }
        }
    }

    /// Forgets a peer's answer.
    fn forget(&mut self, peer: &Identity) {
        self.members.remove(peer);
        self.storeless.remove(peer);
        self.uninitialised.remove(&peer.address);
    }

    /// Begins a round.
    pub(super) fn send_contacts(&mut self, state: &mut State, connected: &BTreeSet<Identity>) {
        self.stalled_rounds = match self.last_round {
            Some(last) if state.records.store_heartbeat_at <= last => {
                self.stalled_rounds.saturating_add(1)
            }
            Some(_) | None => 0,
        };
        self.last_round = Some(state.now);
        self.rounds_without_offer = self.rounds_without_offer.saturating_add(1);
        for rounds in self.storeless.values_mut() {
            *rounds = rounds.saturating_add(1);
        }
        self.outages
            .retain(|member, _| state.members().contains(member));
        self.outages.values_mut().for_each(Outages::begin_round);
        for peer in connected {
            contact(state, peer);
        }
    }

    pub(super) fn is_round_due(&self, now: Time) -> bool {
        self.last_round.is_none_or(|at| now >= at.after(INTERVAL))
    }

    pub(super) fn next_round(&self, started: Time) -> Time {
        self.last_round.unwrap_or(started).after(INTERVAL)
    }

    /// The members that have answered, whether or not they can admit us.
    pub(super) fn members(&self) -> impl Iterator<Item = &Identity> {
        self.members.keys()
    }

    pub(super) fn can_admit(&self, member: &Identity) -> bool {
        self.members.get(member) == Some(&Answer::CanAdmit)
    }

    pub(super) fn any_can_admit(&self) -> bool {
        self.members.values().any(|it| *it == Answer::CanAdmit)
    }

    /// Whether a member that can admit us has said so lately. A connection across a partition may stay
    /// up for much longer.
    pub(super) fn has_recent_offer(&self, state: &State) -> bool {
        // The latest round may not have been answered yet.
        let unanswered = INTERVAL.saturating_mul(self.rounds_without_offer.saturating_sub(1));
        self.any_can_admit() && unanswered < state.times().unreachable_after()
    }

    /// F4: whether an offer may still lead to an admission. Members that can read the store but not
    /// write to it make offers for ever.
    pub(super) fn has_credible_offer(&self, state: &State) -> bool {
        let stall = INTERVAL.saturating_mul(self.stalled_rounds);
        self.has_recent_offer(state) && stall < state.times().partition_timeout()
    }

    /// Whether this member has just answered that it lacks the store. The latest round may not have
    /// been answered yet.
    pub(super) fn is_storeless(&self, member: &Identity) -> bool {
        let rounds = self.storeless.get(member);
        rounds.is_some_and(|rounds| *rounds <= 1)
    }

    /// F4: the store's uptime when this member's latest outage began, as far as its answers show.
    pub(super) fn outage_began(&self, member: &Identity) -> Duration {
        let outages = self.outages.get(member);
        outages.map_or(Duration::ZERO, |it| it.latest_began)
    }

    /// Whether the last dial of this address was refused.
    pub(super) fn has_refused(&self, address: &Address) -> bool {
        self.refused.contains(address)
    }

    pub(super) const fn uninitialised(&self) -> &BTreeSet<Address> {
        &self.uninitialised
    }

    fn compare_seeds(&mut self, state: &mut State, from: &Identity, theirs: &str) {
        if theirs != state.seeds && self.warned.is_new(from.address.clone()) {
            state.warn(&format!(
                "{} has another seed list than this server: make spark.jobserver.ha.masters \
                 equal, in the same order, on all servers",
                from.address
            ));
        }
    }
}

impl Outages {
    fn begin_round(&mut self) {
        if let Some((_, rounds)) = &mut self.last_answer {
            *rounds = rounds.saturating_add(1);
            if *rounds >= ROUNDS_UNTIL_SILENT {
                self.begin(Duration::ZERO);
            }
        }
    }

    /// An outage began this much `earlier` than the member's last answer.
    fn begin(&mut self, earlier: Duration) {
        if let Some((at, _)) = self.last_answer.take() {
            self.latest_began = self.latest_began.max(at.saturating_sub(earlier));
        }
    }
}

/// The addresses to contact until we are a member: the roster's and the seed nodes'. They may repeat.
pub(crate) fn addresses(state: &State) -> impl Iterator<Item = &Address> {
    let members = state.members().iter().map(|member| &member.address);
    let all = members.chain(&state.config.get().seeds);
    all.filter(|address| **address != state.me.address)
}

fn contact(state: &mut State, peer: &Identity) {
    if addresses(state).any(|address| *address == peer.address) {
        let seeds = state.seeds.clone();
        state.outbox.send(peer, Message::Contact { seeds });
    }
}

fn reason_to_refuse(state: &State, reachable: &BTreeSet<Identity>) -> Option<NackReason> {
    if state.leaving {
        return Some(NackReason::Leaving);
    }
    if !state.is_member() {
        return Some(match state.records.cluster {
            Some(_) => NackReason::Joining,
            None => NackReason::Uninitialised,
        });
    }
    // Without the store we cannot admit a joiner, and must not keep it from bootstrapping the
    // cluster again.
    let timeout = state.times().unreachable_after();
    let has_lost_store = state.store_age() >= timeout;
    // The same holds if we can read but not replace a holder that is gone. While the holder is
    // alive, an outage of writes may be the store's, and is no reason to replace the cluster.
    let is_gone = |holder: &Identity| *holder != state.me && !reachable.contains(holder);
    let is_stuck =
        state.holder().is_some_and(is_gone) && state.store.is_read_only(state.now, timeout);
    (has_lost_store || is_stuck).then_some(NackReason::Storeless)
}
