//! The order in which members succeed the holder (rules S3, S8).
//!
//! # Rules
//!
//! **S8** The candidates are the live members that have the store, ordered by age. Before it acts
//! on a suspicion or a proof, a candidate waits for `candidate-delay` (150 ms) for each older one,
//! up to five. A `Leaving` server is a candidate only if there is no other, and an `Exiting` one never is.

use crate::cluster::reachability::connectivity::Peers;
use crate::cluster::state::State;
use crate::cluster::turns;
use crate::gossip::Status;
use crate::identity::Identity;
use crate::planted::planted;
use std::time::Duration;

/// The candidates, oldest first: members that are alive and have the store. A `Leaving` member is
/// one only if there is no other, so that the singleton need not move twice; an `Exiting` member
/// never is.
pub(super) fn candidates<'a>(
    state: &'a State,
    peers: Peers<'a>,
) -> impl Iterator<Item = &'a Identity> {
    let status = move |member: &Identity| peers.membership.status(member);
    let able = state.members().iter().filter(move |member| {
        Some(*member) != state.holder()
            && status(member) < Some(Status::Exiting)
            && is_alive(state, peers, member)
    });
    let stays = move |member: &Identity| status(member) != Some(Status::Leaving);
    let somebody_stays = able.clone().any(stays);
    able.filter(move |member| !somebody_stays || stays(member))
}

/// S8: how long this server waits for older candidates. `None` if it is not a candidate.
pub(super) fn turn(state: &State, peers: Peers<'_>) -> Option<Duration> {
    let older = candidates(state, peers).position(|member| *member == state.me)?;
    planted!(CandidatesAtOnce => let older = 0);
    Some(turns::wait(state.times().candidate_delay(), older))
}

/// Whether a member is alive and has the store. Only heartbeats report access to the store, so a
/// non-neighbour need only be reachable; the transaction's guards catch a wrong guess.
pub(crate) fn is_alive(state: &State, peers: Peers<'_>, member: &Identity) -> bool {
    let times = state.times();
    let store_age_max = times.store_unreachable_after();
    let store_age_max = store_age_max.saturating_add(times.member_heartbeat_interval());
    planted!(CandidateWithoutStore => let store_age_max = Duration::MAX);
    if *member == state.me {
        return true;
    }
    if !peers.neighbours.contains(&state.me, member) {
        return peers.connectivity.is_reachable(member);
    }
    let last = peers.detector.last_heartbeat(member);
    last.is_some_and(|(at, heartbeat)| {
        state.now.since(at) < times.unreachable_after()
            && Duration::from_millis(heartbeat.store_age_ms) < store_age_max
    })
}
