//! Branches that exist for one rare reason each.

use super::{Cluster, id, identity_of, roster};
use crate::cluster::membership::{Blocker, Membership, Received};
use crate::gossip::{Status, TOMBSTONES_MAX};
use crate::identity::{Address, Identity, Incarnation};
use crate::records::cluster::{Generation, Roster};
use std::collections::BTreeMap;
use std::sync::Arc;

#[test]
fn joins_beside_its_old_incarnation() {
    // Rule F2: it is about to replace its old incarnation. Nobody was admitted since it asked.
    let mut server = Membership::new(identity_of(2, 2), "1".to_owned());
    assert!(server.adopt(&roster(5, &[id(1), id(2)])));
    assert_eq!(server.status(&identity_of(2, 2)), Some(Status::Joining));
    assert_eq!(server.status(&id(2)), Some(Status::Up));
    // The same when it learns the roster from gossip first.
    let mut cluster = Cluster::of(2);
    cluster.start(&identity_of(2, 2));
    cluster.at(&id(1)).add_joining(&identity_of(2, 2), "1");
    cluster.send(&id(1), &identity_of(2, 2));
    let joiner = cluster.at(&identity_of(2, 2));
    assert_eq!(joiner.status(&identity_of(2, 2)), Some(Status::Joining));
    assert_eq!(joiner.members().len(), 3);
}

#[test]
fn joiner_in_newer_state_stays() {
    // Both know 3's third incarnation; only the sender knows that the second was admitted before
    // the third asked.
    let mut cluster = Cluster::of(2);
    cluster
        .at(&id(2))
        .adopt(&roster(6, &[id(1), id(2), identity_of(3, 2)]));
    for member in [id(1), id(2)] {
        cluster.at(&member).add_joining(&identity_of(3, 3), "1");
    }
    cluster.send(&id(2), &id(1));
    let statuses =
        [identity_of(3, 2), identity_of(3, 3)].map(|member| cluster.at(&id(1)).status(&member));
    assert_eq!(statuses, [Some(Status::Up), Some(Status::Joining)]);
}

#[test]
fn unreachable_sender_only_triggers_a_read() {
    let mut cluster = Cluster::of(3);
    cluster.at(&id(1)).observe(&id(2), false);
    cluster.at(&id(2)).set_leaving(&id(3));
    let state = cluster.at(&id(2)).gossip().clone();
    let before = cluster.at(&id(1)).clone();
    let received = cluster.at(&id(1)).receive(&id(2), &id(1), &state);
    assert_eq!(received, Received::default());
    cluster.at(&id(2)).adopt(&roster(6, &[id(1), id(2)]));
    let state = cluster.at(&id(2)).gossip().clone();
    let received = cluster.at(&id(1)).receive(&id(2), &id(1), &state);
    assert!(received.newer_roster && !received.changed && !received.reply);
    assert_eq!(*cluster.at(&id(1)), before);
}

#[test]
fn down_observer_blocks_nobody() {
    // Only arbitration by gossip marks members `Down`; that status is still understood.
    let mut cluster = Cluster::of(3);
    cluster.at(&id(3)).observe(&id(2), false);
    cluster.settle();
    let mut state = (**cluster.at(&id(2)).gossip()).clone();
    let before = cluster.at(&id(1)).blockers();
    assert_eq!(before, BTreeMap::from([(id(2), Blocker::Unreachable)]));
    state.members.get_mut(&id(3)).expect("a member").status = Status::Down;
    let received = cluster.at(&id(1)).receive(&id(2), &id(1), &Arc::new(state));
    assert!(received.changed);
    cluster.servers.remove(&id(3));
    cluster.settle();
    cluster.expect_agreed();
    assert!(cluster.at(&id(1)).unreachable().contains(&id(2)));
}

/// A joiner that is not admitted retries every ten seconds, as a new incarnation.
#[test]
fn removal_outlasts_the_tombstone_limit() {
    let at = |port, incarnation| Identity::new(Address::new("h", port), Incarnation(incarnation));
    let a = at(1, 1);
    let b = at(2, 2);
    let roster = Roster {
        generation: Generation(1),
        listed: vec![a.clone(), b.clone()],
    };
    let [mut first, mut second] = [&a, &b].map(|me| Membership::new(me.clone(), String::new()));
    first.adopt(&roster);
    second.adopt(&roster);
    for incarnation in (0..TOMBSTONES_MAX as u64 + 40).rev() {
        let joiner = at(3, incarnation);
        first.add_joining(&joiner, "");
        // The second has not seen this one yet, and still has the one before.
        first.receive(&b, &a, second.gossip());
        second.receive(&a, &b, first.gossip());
        for membership in [&first, &second] {
            let members: Vec<_> = membership.members().keys().collect();
            assert_eq!(members, [&a, &b, &joiner]);
        }
    }
}

#[test]
fn never_reports_itself_unreachable() {
    let mut cluster = Cluster::of(2);
    assert!(!cluster.at(&id(1)).observe(&id(1), false));
    assert!(cluster.at(&id(1)).unreachable().is_empty());
}

#[test]
fn oversized_merge_is_dropped() {
    for generation in [5, 6] {
        let mut cluster = Cluster::of(2);
        cluster
            .at(&id(2))
            .adopt(&roster(generation, &[id(1), id(2)]));
        for port in 100..140 {
            cluster.at(&id(1)).add_joining(&id(port), "1");
            cluster.at(&id(2)).add_joining(&id(port + 100), "1");
        }
        cluster.send(&id(2), &id(1));
        assert_eq!(cluster.at(&id(1)).members().len(), 42);
    }
}

#[test]
fn member_version_counts_in_equality() {
    let member =
        |version: &str| Membership::new(id(1), version.to_owned()).members()[&id(1)].clone();
    for (left, right) in [("", ""), ("", "1"), ("1", ""), ("1", "1"), ("1", "2")] {
        assert_eq!(member(left) == member(right), left == right);
    }
}
