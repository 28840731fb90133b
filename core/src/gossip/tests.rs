//! Laws of merging gossip.

use super::*;
use crate::gossip::Row;
use crate::identity::Incarnation;
use proptest::prelude::*;

fn id(port: u16) -> Identity {
    Identity::new(Address::new("h", port), Incarnation(u64::from(port)))
}

fn roster(generation: u64, ports: &[u16]) -> Roster {
    Roster {
        generation: Generation(generation),
        listed: ports.iter().map(|port| id(*port)).collect(),
    }
}

fn member(port: u16, status: Status) -> Member {
    Member {
        identity: id(port),
        status,
        version: "1".to_owned(),
    }
}

fn state(members: &[(u16, Status)]) -> Gossip {
    let listed = members.iter().filter(|(_, status)| status.is_listed());
    let listed: Vec<u16> = listed.map(|(port, _)| *port).collect();
    Gossip {
        roster: roster(4, &listed),
        members: members
            .iter()
            .map(|(port, status)| (id(*port), member(*port, *status)))
            .collect(),
        ..Gossip::default()
    }
}

#[test]
fn higher_status_wins() {
    use Status::{Down, Exiting, Leaving, Up};
    let order = [Up, Leaving, Exiting, Down];
    for (place, low) in order.iter().enumerate() {
        for high in &order[place..] {
            let one = state(&[(1, *low)]);
            let other = state(&[(1, *high)]);
            assert_eq!(one.merge(&other).members[&id(1)].status, *high);
            assert_eq!(other.merge(&one).members[&id(1)].status, *high);
        }
    }
    assert!(Status::Joining < Status::WeaklyUp && Status::WeaklyUp < Up);
}

#[test]
fn concurrent_merge_is_unseen() {
    let mut one = state(&[(1, Status::Up), (2, Status::Leaving)]);
    let mut other = state(&[(1, Status::Leaving), (2, Status::Up)]);
    one.seen = BTreeSet::from([id(1)]);
    other.seen = BTreeSet::from([id(2)]);
    assert_eq!(one.union(&other).1, Relation::Concurrent);
    assert!(one.merge(&other).seen.is_empty());
    // Merging an older and a newer state keeps the newer one's seen set.
    let newer = one.merge(&other);
    let newer = Gossip {
        seen: BTreeSet::from([id(1)]),
        ..newer
    };
    assert_eq!(newer.merge(&other).seen, BTreeSet::from([id(1)]));
    assert_eq!(other.union(&newer).1, Relation::Before);
}

#[test]
fn removal_survives_a_merge() {
    let all = [(1, Status::Up), (2, Status::Up), (3, Status::Joining)];
    let mut lagging = state(&all);
    lagging.seen = BTreeSet::from([id(1), id(3)]);
    lagging.version.increment(&id(3));
    lagging.reachability.observe(&id(3), &id(1), false);
    lagging.reachability.observe(&id(1), &id(3), false);
    let mut ahead = lagging.clone();
    ahead.remove(&id(3), Generation(4));
    for merged in [lagging.merge(&ahead), ahead.merge(&lagging)] {
        assert_eq!(merged.check(), Ok(()));
        assert!(!merged.members.contains_key(&id(3)));
        assert!(merged.version.entries().is_empty());
        assert!(merged.reachability.unreachable().is_empty());
        assert_eq!(merged.union(&ahead).1, Relation::Same);
    }
}

#[test]
fn later_roster_removes_members_not_joiners() {
    let mut gossip = state(&[
        (1, Status::Up),
        (2, Status::Leaving),
        (3, Status::Exiting),
        (4, Status::Joining),
        (5, Status::Joining),
    ]);
    gossip.take_roster(&roster(5, &[1, 4, 6]), &BTreeSet::new());
    let statuses: Vec<(u16, Status)> = gossip
        .members
        .values()
        .map(|member| (member.identity.address.port(), member.status))
        .collect();
    assert_eq!(
        statuses,
        [
            (1, Status::Up),
            (4, Status::Up),
            (5, Status::Joining),
            (6, Status::Up)
        ]
    );
    assert!(gossip.tombstones.contains(&id(2)) && gossip.tombstones.contains(&id(3)));
    assert_eq!(gossip.check(), Ok(()));
}

#[test]
fn admitted_incarnation_displaces_a_joiner() {
    let older = Identity::new(Address::new("h", 9), Incarnation(1));
    let newer = Identity::new(Address::new("h", 9), Incarnation(2));
    let joining = |identity: &Identity| Member {
        identity: identity.clone(),
        status: Status::Joining,
        version: String::new(),
    };
    let mut gossip = state(&[(1, Status::Up)]);
    gossip.members.insert(older.clone(), joining(&older));
    let mut next = roster(5, &[1]);
    next.listed.push(newer.clone());
    gossip.take_roster(&next, &BTreeSet::new());
    assert!(gossip.tombstones.contains(&older));
    assert_eq!(gossip.members[&newer].status, Status::Up);
    // The member restarts: its next incarnation keeps joining, whichever others are admitted.
    let third = Identity::new(Address::new("h", 9), Incarnation(3));
    gossip.members.insert(third.clone(), joining(&third));
    let mut after = roster(6, &[1, 7]);
    after.listed.push(newer.clone());
    gossip.take_roster(&after, &BTreeSet::new());
    assert_eq!(gossip.members[&third].status, Status::Joining);
    assert_eq!(gossip.check(), Ok(()));
}

#[test]
fn roster_overrides_a_joiners_tombstone() {
    let mut gossip = state(&[(1, Status::Up), (2, Status::Joining)]);
    gossip.remove(&id(2), Generation(4));
    gossip.take_roster(&roster(5, &[1, 2]), &BTreeSet::new());
    assert_eq!(gossip.members[&id(2)].status, Status::Up);
    assert_eq!(gossip.check(), Ok(()));
}

type Breaks = fn(&mut Gossip);

#[test]
fn each_broken_invariant_is_named() {
    let good = state(&[(1, Status::Up), (2, Status::Joining)]);
    assert_eq!(good.check(), Ok(()));
    let broken: [(Breaks, &str); 8] = [
        (
            |g| _ = g.seen.insert(id(9)),
            "seen by no member: h:9#0000000000000009",
        ),
        (
            |g| g.version.increment(&id(9)),
            "a change counted for no member: ",
        ),
        (
            |g| _ = g.reachability.observe(&id(9), &id(1), false),
            "an observation of or by",
        ),
        (
            |g| _ = g.reachability.observe(&id(1), &id(9), false),
            "an observation of or by",
        ),
        (
            |g| g.tombstones.add(id(2), Generation(4)),
            "both a member and removed: h:2",
        ),
        (
            |g| drop(g.members.remove(&id(1))),
            "a server in the roster is no member: h:1",
        ),
        (
            |g| g.roster.listed.push(id(2)),
            "status and roster disagree: h:2",
        ),
        (
            |g| g.roster.listed.push(id(1)),
            "a roster lists an incarnation twice",
        ),
    ];
    for (breaks, want) in broken {
        let mut bad = good.clone();
        breaks(&mut bad);
        let found = bad.check().unwrap_err().to_string();
        assert!(found.starts_with(want), "{found} is not {want}");
    }
}

/// A valid state of one roster from arbitrary bytes: three members, four other servers.
fn sound(bytes: &[u8]) -> Gossip {
    let mut bytes = bytes.iter().copied().chain(std::iter::repeat(0));
    let mut draw = |below: u8| bytes.next().unwrap_or(0) % below;
    let mut gossip = Gossip {
        roster: roster(4, &[1, 2, 3]),
        ..Gossip::default()
    };
    let listed = [Status::Up, Status::Leaving, Status::Exiting, Status::Down];
    for port in 1..=3 {
        let status = listed[usize::from(draw(4))];
        gossip.members.insert(id(port), member(port, status));
    }
    for port in 4..=7 {
        match draw(4) {
            0 => {}
            1 => gossip
                .tombstones
                .add(id(port), Generation(u64::from(draw(5)))),
            _ => drop(
                gossip
                    .members
                    .insert(id(port), member(port, Status::Joining)),
            ),
        }
    }
    let members: Vec<Identity> = gossip.members.keys().cloned().collect();
    let mut rows = BTreeMap::new();
    for one in &members {
        for _ in 0..draw(3) {
            gossip.version.increment(one);
        }
        if draw(2) == 0 {
            gossip.seen.insert(one.clone());
        }
        let version = u64::from(draw(3));
        let unreachable = members.iter().filter(|_| draw(3) == 0).cloned().collect();
        if version > 0 {
            rows.insert(
                one.clone(),
                Row {
                    version,
                    unreachable,
                },
            );
        }
    }
    gossip.reachability = ReachabilityTable::new(rows);
    assert_eq!(gossip.check(), Ok(()));
    gossip
}

fn any_state() -> impl Strategy<Value = Gossip> {
    proptest::collection::vec(any::<u8>(), 0..100).prop_map(|bytes| sound(&bytes))
}

proptest! {
    #[test]
    fn merging_is_commutative_associative_and_idempotent(
        a in any_state(), b in any_state(), c in any_state()
    ) {
        prop_assert_eq!(a.merge(&a), a.clone());
        prop_assert_eq!(a.merge(&b), b.merge(&a));
        prop_assert_eq!(a.merge(&b).merge(&c), a.merge(&b.merge(&c)));
        prop_assert_eq!(a.merge(&b).merge(&b), a.merge(&b));
    }

    #[test]
    fn comparing_agrees_with_merging(a in any_state(), b in any_state()) {
        let merged = a.merge(&b);
        for (mine, theirs) in [(&a, &a), (&a, &b), (&a, &merged), (&merged, &b)] {
            let relation = mine.compare(theirs);
            prop_assert_eq!(relation == Relation::Same, mine.content_equals(theirs));
            if relation != Relation::Concurrent || mine.tombstones == theirs.tombstones {
                prop_assert_eq!(relation, mine.union(theirs).1);
            }
        }
    }

    /// Every merged state is valid and includes both inputs.
    #[test]
    fn merge_is_valid_without_removed_members(a in any_state(), b in any_state()) {
        let merged = a.merge(&b);
        prop_assert_eq!(merged.check(), Ok(()));
        for removed in a.tombstones.entries().keys().chain(b.tombstones.entries().keys()) {
            prop_assert!(!merged.members.contains_key(removed));
        }
        prop_assert!(matches!(a.union(&merged).1, Relation::Same | Relation::Before));
    }
}
