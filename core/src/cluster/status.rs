//! A node's view of the cluster, and whether it is ready for requests.
//!
//! # Rules
//!
//! **F8** A server that is not a member accepts no writes, marks its reads stale and is not ready.

use super::downing::roster::leader;
use super::heartbeat::others_have_store;
use super::protocol::Protocol;
use crate::gossip::Member;
use crate::identity::Role;
use crate::time::Time;
use crate::view::{ClusterView, MemberView};

pub(super) fn view(protocol: &Protocol, now: Time) -> ClusterView {
    let state = &protocol.state;
    // In an outage for all servers, the one that lost the store first is as ready as the others.
    let others_have_store =
        others_have_store(state, &protocol.detector, state.times().unreachable_after());
    let damage = state.damage.as_ref();
    let not_ready = damage
        .map(ToString::to_string)
        .or_else(|| not_ready(protocol, others_have_store).map(str::to_owned));
    let age = state
        .store
        .last_success()
        .map(|at| now.since(at).as_millis());
    // Without an id, nothing answers from the damaged records or acts on them.
    let cluster = state.records.cluster.as_ref().filter(|_| damage.is_none());
    ClusterView {
        identity: state.me.clone(),
        cluster: cluster.map(|cluster| cluster.value.id.clone()),
        epoch: state.epoch(),
        holder: state.holder().cloned(),
        generation: state.generation(),
        leader: state
            .roster()
            .and_then(|roster| leader(state, roster, protocol.peers())),
        converged: protocol.membership.is_converged(),
        ready: not_ready.is_none(),
        takes_calls: state.is_member() && damage.is_none(),
        not_ready,
        store_age_ms: age.map(|age| u64::try_from(age).unwrap_or(u64::MAX)),
        others_have_store,
        members: members(protocol),
    }
}

fn not_ready(protocol: &Protocol, others_have_store: bool) -> Option<&'static str> {
    let state = &protocol.state;
    let members = state.members();
    let reachable = &protocol.topology.reachable;
    let is_isolated =
        || members.len() > 1 && !members.iter().any(|member| reachable.contains(member));
    if state.leaving {
        Some("this server is leaving")
    } else if state.records.cluster.is_none() && state.records.read {
        Some(
            "no cluster is known yet: start the first seed node of spark.jobserver.ha.masters, \
             since each later one first waits for those before it",
        )
    } else if state.records.cluster.is_none() {
        Some("no cluster is known yet: the store has not been read")
    } else if !state.is_member() {
        Some("this server has not joined the cluster yet")
    } else if !state.has_store() && others_have_store {
        Some("this server cannot reach the store, while others can")
    } else if !state.has_store() && is_isolated() {
        Some("this server reaches neither the store nor another server")
    } else {
        None
    }
}

/// The members by age, then the joiners by identity.
fn members(protocol: &Protocol) -> Vec<MemberView> {
    let membership = &protocol.membership;
    let roster = protocol.state.roster();
    let view = |member: &Member| MemberView {
        identity: member.identity.clone(),
        role: Role::Server,
        status: member.status,
        age: roster.and_then(|roster| roster.age(&member.identity)),
        reachable: !membership.is_unreachable(&member.identity),
        version: member.version.clone(),
        context: None,
    };
    let mut members: Vec<_> = membership.members().values().map(view).collect();
    members.sort_by_key(|member| member.age.unwrap_or(usize::MAX));
    members
}
