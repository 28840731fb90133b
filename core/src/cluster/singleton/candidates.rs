//! The candidates to succeed the holder (rules S3, S8).

use crate::cluster::reachability::connectivity::Peers;
use crate::cluster::state::State;
use crate::gossip::Status;
use crate::identity::Identity;
use crate::planted::planted;
use std::time::Duration;

/// The candidates, oldest first: members that are alive and have the store. A `Leaving` member is
/// one only if there is no other, so that the singleton need not move twice; an `Exiting` member
/// never is.
pub(crate) fn candidates<'a>(
    state: &'a State,
    peers: Peers<'a>,
) -> impl Iterator<Item = &'a Identity> {
    let listed = state.roster().map(|roster| roster.listed.as_slice());
    let listed = listed.unwrap_or_default().iter();
    let may = move |one: &&Identity| {
        let holder = state.holder();
        let status = peers.membership.status(one);
        Some(*one) != holder && status < Some(Status::Exiting) && is_alive(state, peers, one)
    };
    let leaves = move |one: &Identity| peers.membership.status(one) == Some(Status::Leaving);
    let somebody_stays = listed.clone().filter(may).any(|one| !leaves(one));
    listed
        .filter(may)
        .filter(move |one| !(somebody_stays && leaves(one)))
}

/// Whether a member is alive and has the store. Only heartbeats report access to the store, so a
/// non-neighbour need only be reachable; the transaction's guards catch a wrong guess.
pub(crate) fn is_alive(state: &State, peers: Peers<'_>, one: &Identity) -> bool {
    let times = state.times();
    let fresh = times
        .store_unreachable_after()
        .saturating_add(times.member_heartbeat_interval());
    planted!(CandidateWithoutStore => let fresh = Duration::MAX);
    if *one == state.me {
        return true;
    }
    if !peers.neighbours.contains(&state.me, one) {
        return peers.connectivity.is_reachable(one);
    }
    peers.detector.heard(one).is_some_and(|(at, beat)| {
        state.now.since(at) < times.unreachable_after()
            && Duration::from_millis(beat.store_age_ms) < fresh
    })
}
