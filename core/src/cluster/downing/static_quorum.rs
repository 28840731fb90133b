//! The static-quorum strategy: a side with at least `quorum-size` members is preferred.
//!
//! Akka downs all members if there are more than `2 × quorum-size - 1`, because two sides could
//! have a quorum. Here the store accepts only one of their rosters, so both may be preferred.

use crate::identity::Identity;
use crate::planted::planted;
use crate::records::cluster::Roster;
use std::collections::BTreeSet;
use std::num::NonZeroUsize;

/// Whether the side `connected` has a quorum of `roster`.
pub(super) fn is_preferred(
    roster: &Roster,
    connected: &BTreeSet<Identity>,
    quorum_size: NonZeroUsize,
) -> bool {
    let here = super::members_among(roster, connected);
    planted!(QuorumCountsItselfTwice => let here = here + 1);
    here >= quorum_size.get()
}
