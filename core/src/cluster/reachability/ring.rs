//! Which members monitor each other when there are too many for each to monitor all.
//!
//! The ring is symmetric, unlike Akka's: two servers are connected only if each receives the
//! other's heartbeats (rule R3), so heartbeats must go both ways.

use crate::identity::Identity;
use crate::splitmix::mix;
use std::collections::BTreeSet;

/// The members that `me` exchanges heartbeats with: all others while there are at most `monitored_by`
/// of them, else the nearest `monitored_by / 2`, rounded up, on each side of the ring.
///
/// Members lie on the ring in the order of a hash of their incarnation, so that neighbours are
/// unrelated to host and start order. The hash is value-stable: every member computes the same
/// ring, in every release.
#[must_use]
pub fn neighbours(
    me: &Identity,
    members: &BTreeSet<Identity>,
    monitored_by: usize,
) -> BTreeSet<Identity> {
    let mut ring: Vec<&Identity> = members.iter().filter(|member| *member != me).collect();
    if ring.len() <= monitored_by {
        return ring.into_iter().cloned().collect();
    }
    ring.sort_by_key(|member| place(member));
    let split = ring.partition_point(|member| place(member) < place(me));
    ring.rotate_left(split); // Now clockwise from `me`.
    let side = monitored_by.div_ceil(2);
    let after = ring.iter().take(side);
    let before = ring.iter().rev().take(side);
    after
        .chain(before)
        .map(|member| (*member).clone())
        .collect()
}

/// The position on the ring. The hash is a bijection, so different incarnations never collide.
fn place(identity: &Identity) -> (u64, &Identity) {
    (mix(identity.incarnation.0), identity)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::identity::{Address, Incarnation};

    fn members(count: u16) -> BTreeSet<Identity> {
        (1..=count)
            .map(|port| Identity::new(Address::new("h", port), Incarnation(u64::from(port))))
            .collect()
    }

    #[test]
    fn neighbours_are_symmetric() {
        for count in 1..=20 {
            let all = members(count);
            for monitored_by in 0..=20 {
                let others = all.len() - 1;
                for member in &all {
                    let near = neighbours(member, &all, monitored_by);
                    assert!(!near.contains(member));
                    let request_read = (2 * monitored_by.div_ceil(2)).min(others);
                    assert_eq!(near.len(), request_read.max(others.min(monitored_by)));
                    for other in &near {
                        assert!(neighbours(other, &all, monitored_by).contains(member));
                    }
                }
            }
        }
    }

    #[test]
    fn small_ring_is_complete() {
        let all = members(10);
        for member in &all {
            assert_eq!(neighbours(member, &all, 9).len(), 9);
        }
    }

    #[test]
    fn joiner_has_neighbours() {
        let me = Identity::new(Address::new("z", 1), Incarnation(99));
        let all = members(16);
        let near = neighbours(&me, &all, 4);
        let mut with_me = all.clone();
        with_me.insert(me.clone());
        assert_eq!(near, neighbours(&me, &with_me, 4));
    }

    #[test]
    fn dead_arc_is_detected_in_rounds() {
        // No survivor monitors the middle of the arc until its ends are removed.
        let mut all = members(16);
        let mut ring: Vec<Identity> = all.iter().cloned().collect();
        ring.sort_by(|a, b| place(a).cmp(&place(b)));
        let mut dead: BTreeSet<Identity> = ring.drain(..12).collect();
        for _round in 0..4 {
            let seen: Vec<Identity> = dead
                .iter()
                .filter(|member| {
                    ring.iter()
                        .any(|s| neighbours(s, &all, 4).contains(*member))
                })
                .cloned()
                .collect();
            assert!(dead.is_empty() || !seen.is_empty());
            for member in &seen {
                all.remove(member);
                dead.remove(member);
            }
        }
        assert!(dead.is_empty());
    }
}
