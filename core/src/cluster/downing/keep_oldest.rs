//! The keep-oldest strategy: the side of the oldest member is preferred, unless that member is alone
//! against two or more and `down-if-alone` is on.
//!
//! A side that is not preferred announces the split and waits (rule R4). So where Akka's keep-oldest
//! downs the whole cluster, the survivors only wait. Every side counts the members of the same roster
//! in the store, so no side has to allow for members that only another one knows.
//!
//! The numbered cases are those of `core/tests/testdata/keep_oldest.txt`.

use crate::identity::Identity;
use crate::planted::planted;
use crate::records::cluster::Roster;
use std::collections::BTreeSet;

/// Whether the side `connected` (which contains the decider) is the preferred one of `roster`.
///
/// `down_if_alone`: a lone oldest yields to at least two others that it does not see.
#[must_use]
pub fn is_preferred(roster: &Roster, connected: &BTreeSet<Identity>, down_if_alone: bool) -> bool {
    let Some(oldest) = roster.oldest() else {
        return false; // The roster is empty: nothing to keep.
    };
    let here = super::members_among(roster, connected);
    let elsewhere = roster.listed.len() - here;
    if connected.contains(oldest) {
        let alone = here == 1 && elsewhere >= 2;
        planted!(AloneOffByOne => let alone = here == 1 && elsewhere >= 1);
        !(down_if_alone && alone) // Cases 1, 2, 4, 5, 10; alone: 3
    } else {
        down_if_alone && elsewhere == 1 && here >= 2 // Cases 3, 6; else 1, 2, 4, 7, 8, 9
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::identity::{Address, Incarnation};
    use crate::records::cluster::Generation;

    fn servers(count: u16) -> Roster {
        Roster {
            generation: Generation(1),
            listed: (0..count)
                .map(|port| Identity::new(Address::new("h", port), Incarnation(u64::from(port))))
                .collect(),
        }
    }

    /// Calls `visit` with every way to put `count` servers into at most `parts` parts, some of
    /// which may be empty.
    fn every_split(count: usize, parts: usize, visit: &mut impl FnMut(&[usize])) {
        let mut part_of = vec![0; count];
        loop {
            visit(&part_of);
            let Some(place) = part_of.iter().rposition(|part| part + 1 < parts) else {
                return;
            };
            part_of[place] += 1;
            part_of[place + 1..].fill(0);
        }
    }

    fn preferred_parts(roster: &Roster, part_of: &[usize], parts: usize, alone: bool) -> usize {
        let side = |part: usize| -> BTreeSet<Identity> {
            let members = roster.listed.iter().zip(part_of);
            members
                .filter(|(_, of)| **of == part)
                .map(|(member, _)| member.clone())
                .collect()
        };
        (0..parts)
            .map(side)
            .filter(|side| !side.is_empty() && is_preferred(roster, side, alone))
            .count()
    }

    #[test]
    fn one_of_two_sides_is_preferred() {
        let mut splits = 0;
        for count in 1..=5 {
            let roster = servers(count);
            every_split(usize::from(count), 2, &mut |part_of| {
                for alone in [true, false] {
                    let found = preferred_parts(&roster, part_of, 2, alone);
                    assert_eq!(found, 1, "{count} servers as {part_of:?}, {alone}");
                    splits += 1;
                }
            });
        }
        assert_eq!(splits, 2 * (2 + 4 + 8 + 16 + 32));
    }

    #[test]
    fn never_two_of_three_sides() {
        let mut none = 0;
        for count in 1..=5 {
            let roster = servers(count);
            every_split(usize::from(count), 3, &mut |part_of| {
                for alone in [true, false] {
                    let found = preferred_parts(&roster, part_of, 3, alone);
                    assert!(found <= 1, "{count} servers as {part_of:?}, {alone}");
                    none += usize::from(found == 0);
                }
            });
        }
        assert!(none > 0, "a lone oldest against two lone others: all wait");
    }

    #[test]
    fn never_two_sides_after_crashes() {
        // Part 2 crashed: it decides nothing, but it is still in the roster.
        for count in 1..=5 {
            let roster = servers(count);
            every_split(usize::from(count), 3, &mut |part_of| {
                for alone in [true, false] {
                    assert!(preferred_parts(&roster, part_of, 2, alone) <= 1);
                }
            });
        }
    }

    #[test]
    fn joiners_are_not_counted() {
        // Joining servers neither help nor hurt.
        let roster = servers(3);
        let mut side: BTreeSet<Identity> = roster.listed[..1].iter().cloned().collect();
        for port in 10..20 {
            side.insert(Identity::new(Address::new("j", port), Incarnation(1)));
        }
        assert!(!is_preferred(&roster, &side, true));
        assert!(is_preferred(&roster, &side, false));
    }

    #[test]
    fn empty_roster_prefers_nobody() {
        let side = servers(2).listed.into_iter().collect();
        assert!(!is_preferred(&Roster::default(), &side, true));
    }
}
