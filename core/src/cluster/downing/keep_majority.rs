//! The keep-majority strategy: the side with more than half of the members is preferred. Of two
//! halves it is the one with the lowest address, as in Akka.
//!
//! Akka checks the result again for members that are joining or leaving, because each side counts
//! its own gossip. Here every side counts the same roster.

use crate::identity::Identity;
use crate::planted::planted;
use crate::records::cluster::Roster;
use std::cmp::Ordering;
use std::collections::BTreeSet;

/// Whether the side `connected` is the preferred one of `roster`.
pub(super) fn is_preferred(roster: &Roster, connected: &BTreeSet<Identity>) -> bool {
    let here = super::members_among(roster, connected);
    let elsewhere = roster.listed.len() - here;
    match here.cmp(&elsewhere) {
        Ordering::Greater => true,
        Ordering::Less => false,
        Ordering::Equal => {
            let lowest = roster.listed.iter().min_by_key(|member| &member.address);
            planted!(TieGoesToOldest => let lowest = roster.oldest());
            lowest.is_some_and(|lowest| connected.contains(lowest))
        }
    }
}
