//! The singleton: one member holds it, and every other is a candidate to take it over (rules S).
//!
//! A server has one [`Role`] for each epoch. The `singleton` record says which, so the role changes
//! only when a later epoch is read or committed, and it always begins in its first state.
//!
//! | role | on | next |
//! |---|---|---|
//! | `Candidate` | its take-over commits (S4 to S7) | `Holder` |
//! | `Candidate` | the holder hands over to it (S3) | `Holder` |
//! | `Candidate` | it bootstraps, or removes the holder from the roster (F3, F4, R5) | `Holder` |
//! | `Candidate` | a later epoch names another server | a new `Candidate` |
//! | `Holder` | its hand-over commits, or it reads another's take-over | `Candidate` |
//!
//! | file | has |
//! |---|---|
//! | `holder` | the holder's states: store heartbeats, and answers to challenges |
//! | `hand_over` | the planned move, when the holder leaves |
//! | `candidate` | the candidate's states: challenge and take-over |
//! | `succession` | which candidates are able to succeed the holder, in which order |
//! | `proofs` | against whom a proof of death still counts |
//!
//! Every move is one transaction that raises the epoch, guarded by `singleton` and `cluster`:
//!
//! | move | written by | also guarded by |
//! |---|---|---|
//! | hand-over | [`commit_move`] | |
//! | take-over by proof of death | [`commit_move`] | |
//! | take-over after a challenge | [`commit_move`] | the challenged store heartbeat |
//! | removal of the holder | `downing::roster` | |
//! | bootstrap | `join::bootstrap` | the stalled store heartbeat, if there is a cluster |
//!
//! A take-over is a guess. A wrong one is refused, or moves the singleton needlessly. It never makes two
//! holders, since the old holder's writes are fenced by its epoch (W2).
//!
//! # Rules
//!
//! **S1** The holder keeps the singleton while it is alive, is a member and can commit.
//!
//! **S2** † Hand-overs and take-overs are guarded by the versions of `singleton` and of a `cluster`
//! record in which the new holder is a member.

mod candidate;
mod hand_over;
mod holder;
mod proofs;
pub(crate) mod succession;

pub(crate) use hand_over::HandOver;

use crate::cluster::reachability::connectivity::Peers;
use crate::cluster::state::{Purpose, SingletonOp, State};
use crate::identity::Identity;
use crate::output::ClusterEvent;
use crate::planted::planted;
use crate::records::layout::cluster_key;
use crate::records::singleton::SingletonRecord;
use crate::store::own::encode;
use crate::store::transaction::{CommitOutcome, Version};
use crate::time::Time;
use candidate::Candidate;
use hand_over::Offers;
use holder::Holder;
use proofs::Proofs;
use std::time::Duration;

/// The pause after a commit that failed.
const RETRY: Duration = Duration::from_millis(100);

/// One server's part in keeping and moving the singleton.
#[derive(Clone, Debug)]
pub(crate) struct Singleton {
    role: Role,
    proofs: Proofs,
    offers: Offers,
}

#[derive(Clone, Debug)]
enum Role {
    Holder(Holder),
    /// Also the role of a server that is not a member yet. It does nothing until it is one.
    Candidate(Candidate),
}

impl Singleton {
    pub(crate) fn new() -> Self {
        Self {
            role: Role::Candidate(Candidate::new(Time::ZERO)),
            proofs: Proofs::default(),
            offers: Offers::default(),
        }
    }

    /// Takes the role that the new epoch gives this server. That voids a challenge.
    pub(crate) fn on_new_epoch(&mut self, state: &State) {
        self.role = if state.holds_singleton() {
            Role::Holder(Holder::default())
        } else {
            Role::Candidate(Candidate::new(state.now))
        };
    }

    /// This process was paused, so the holder's silence is counted again from `now` (S5).
    pub(crate) const fn restart_timers(&mut self, now: Time) {
        if let Role::Candidate(candidate) = &mut self.role {
            candidate.restart_timers(now);
        }
    }

    /// Handles a heartbeat. Only those of the holder and of a member proved dead matter here.
    pub(crate) fn on_heartbeat(&mut self, state: &State, from: &Identity, is_vacant: bool) {
        self.proofs.refute(from);
        if let Role::Candidate(candidate) = &mut self.role
            && state.holder() == Some(from)
        {
            candidate.on_holder_heartbeat(state.now, is_vacant);
        }
    }

    /// Handles a proof that a member is dead (S4). Only the first against the holder matters here.
    pub(crate) fn on_proof(&mut self, state: &mut State, member: &Identity, how: &'static str) {
        if let Role::Candidate(candidate) = &mut self.role
            && state.holder() == Some(member)
            && !self.proofs.is_refuted(member)
            && !candidate.has_proof()
        {
            candidate.on_proof(state.now);
            self.proofs.accept(state, member);
            let member = member.clone();
            let proof = ClusterEvent::ProofOfDeath { member, how };
            state.outbox.event(proof);
        }
    }

    /// Handles the outcome of a commit that was sent in this epoch, at the time `sent`.
    pub(crate) fn on_outcome(
        &mut self,
        state: &State,
        op: SingletonOp,
        sent: Time,
        outcome: &CommitOutcome,
    ) {
        match &mut self.role {
            Role::Holder(holder) => holder.on_outcome(state, op, outcome),
            Role::Candidate(candidate) => candidate.on_outcome(state, op, sent, outcome),
        }
    }

    /// Sends the commit that is due, if any.
    pub(crate) fn step(&mut self, state: &mut State, peers: Peers<'_>) {
        planted!(EpochNotRaised if matches!(self.role, Role::Holder(_)) != state.holds_singleton()
            => self.on_new_epoch(state));
        if !takes_part(state) {
            return;
        }
        match &mut self.role {
            Role::Holder(holder) => holder.step(state),
            Role::Candidate(candidate) => candidate.step(state, peers),
        }
    }

    /// The singleton's next deadline. May be `None` if it is not before `other`, the earliest
    /// deadline of the other parts, at which this is called again.
    pub(crate) fn deadline(
        &self,
        state: &State,
        peers: Peers<'_>,
        other: Option<Time>,
    ) -> Option<Time> {
        if !takes_part(state) {
            return None;
        }
        match &self.role {
            Role::Holder(holder) => holder.deadline(state),
            Role::Candidate(candidate) => candidate.deadline(state, peers, other),
        }
    }
}

/// Whether this server is a member that has read `singleton`.
const fn takes_part(state: &State) -> bool {
    state.is_member() && state.records.singleton.is_some()
}

/// S2, S9: moves the singleton to `holder` in one transaction, guarded by `singleton` and by the
/// `cluster` record in which `holder` is a member. It advances the store heartbeat too. After a
/// challenge, the guard on `store_heartbeat` fails if the old holder has answered.
fn commit_move(
    state: &mut State,
    holder: Identity,
    op: SingletonOp,
    store_heartbeat: Option<Version>,
) {
    let (Some(layout), Some(singleton), Some(cluster)) = (
        state.layout(),
        state.records.singleton.clone(),
        state.cluster_version(),
    ) else {
        unreachable!("only a member that has read `singleton` moves it");
    };
    let epoch = singleton.value.epoch.next();
    planted!(EpochNotRaised => let epoch = singleton.value.epoch);
    let record = SingletonRecord {
        epoch,
        holder,
        rest: singleton.value.rest,
    };
    let transaction = state
        .outbox
        .transaction()
        .put(layout.singleton(), encode(&record), singleton.version)
        .check(cluster_key(), cluster);
    planted!(ClaimSkipsCluster => let transaction = transaction.unguarded(&cluster_key()));
    let first = state.store_heartbeat_record(epoch, 0);
    planted!(ClaimIgnoresAnswer => let store_heartbeat = None);
    let transaction = match store_heartbeat {
        Some(version) => transaction.put(layout.pulse(), first, version),
        None => transaction.put_any(layout.pulse(), first),
    };
    planted!(ClaimKeepsPulse => let transaction = transaction.without(&layout.pulse()));
    state.commit(transaction, Purpose::Singleton(op));
}

#[cfg(debug_assertions)]
impl Singleton {
    /// The arguments count this epoch's commits in flight.
    pub(super) fn check_invariants(&self, state: &State, store_heartbeats: usize, others: usize) {
        planted!(ClaimUnknownAwaited => return);
        planted!(ChallengeNotForgotten => return);
        planted!(EpochNotRaised => return);
        let expected = match &self.role {
            Role::Holder(holder) => holder.commits_in_flight(),
            Role::Candidate(candidate) => (0, candidate.commits_in_flight()),
        };
        assert_eq!((store_heartbeats, others), expected);
        let is_holder = matches!(self.role, Role::Holder(_));
        assert_eq!(is_holder, state.holds_singleton(), "the record decides");
        self.proofs.check_invariants();
    }
}
