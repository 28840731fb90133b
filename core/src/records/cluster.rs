//! The `cluster` record: the cluster's id, secret and roster (rules F, R).

use crate::identity::{ClusterId, Identity};
use crate::records::Rest;
use serde::{Deserialize, Serialize};
use serde_json::json;
use std::collections::BTreeSet;
use std::fmt;

/// The number of a roster. Every change increments it, and a generation has at most one successor
/// (R1).
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
#[serde(transparent)]
pub struct Generation(pub u64);

impl Generation {
    /// The generation that succeeds this one.
    #[must_use]
    pub const fn next(self) -> Self {
        Self(self.0.saturating_add(1))
    }
}

impl fmt::Display for Generation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// The secret with which nodes prove that they belong to a cluster. It is never printed.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Secret(pub String);

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Secret(..)")
    }
}

/// The member list in the store, for one generation, oldest first.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Roster {
    /// Its number.
    pub generation: Generation,
    /// The members, oldest first.
    pub listed: Vec<Identity>,
}

impl Roster {
    /// Whether this incarnation is a member.
    #[must_use]
    pub fn lists(&self, identity: &Identity) -> bool {
        self.listed.contains(identity)
    }

    /// The position of an incarnation in the order of age, 0 for the oldest.
    #[must_use]
    pub fn age(&self, identity: &Identity) -> Option<usize> {
        self.listed.iter().position(|listed| listed == identity)
    }

    /// The oldest member.
    #[must_use]
    pub fn oldest(&self) -> Option<&Identity> {
        self.listed.first()
    }

    /// The next generation, with only the members in `stay`.
    #[must_use]
    pub fn keeping(&self, stay: &BTreeSet<Identity>) -> Self {
        let listed = self
            .listed
            .iter()
            .filter(|member| stay.contains(*member))
            .cloned()
            .collect();
        Self {
            generation: self.generation.next(),
            listed,
        }
    }

    /// The next generation, with these servers added as the youngest. An older incarnation of the
    /// same address is replaced in the same step (F2).
    #[must_use]
    pub fn joined_by(&self, joiners: &[Identity]) -> Self {
        let replaced = |member: &Identity| joiners.iter().any(|new| new.address == member.address);
        let stay = self
            .listed
            .iter()
            .filter(|member| !replaced(member))
            .cloned();
        Self {
            generation: self.generation.next(),
            listed: stay.chain(joiners.iter().cloned()).collect(),
        }
    }
}

/// The one record outside the cluster id's path.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterRecord {
    /// The cluster's random id.
    pub id: ClusterId,
    /// The cluster's random secret: access to the store is membership.
    pub secret: Secret,
    /// The current roster.
    pub roster: Roster,
    /// What a newer release added.
    #[serde(flatten, deserialize_with = "ClusterRecord::decode_rest")]
    pub rest: Rest,
}

/// How many former ids the record keeps (F11).
const FORMER_MAX: usize = 8;

impl ClusterRecord {
    /// For a backup or a repair: the record without its damaged extensions, if it has no other damage.
    #[doc(hidden)]
    #[must_use]
    pub fn salvage(text: &str) -> Option<Self> {
        let mut fields: Rest = serde_json::from_str(text).ok()?;
        fields.retain(|name, value| Self::decode_rest(json!({ name: value })).is_ok());
        Self::deserialize(json!(fields)).ok()
    }

    pub(crate) fn former(&self) -> Vec<ClusterId> {
        Self::FORMER.get(self).unwrap_or_default()
    }

    /// Notes that this cluster replaces another, whose applications it must end.
    #[doc(hidden)]
    pub fn replaces(&mut self, id: ClusterId) {
        let former = [id].into_iter().chain(self.former()).take(FORMER_MAX);
        let former = former.collect();
        Self::FORMER.set(self, &former);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::identity::{Address, Incarnation};

    fn id(port: u16, incarnation: u64) -> Identity {
        Identity::new(Address::new("h", port), Incarnation(incarnation))
    }

    #[test]
    fn new_incarnation_rejoins_as_youngest() {
        let roster = Roster {
            generation: Generation(4),
            listed: vec![id(1, 1), id(2, 1)],
        };
        let next = roster.joined_by(&[id(1, 2)]);
        assert_eq!(next.generation, Generation(5));
        assert_eq!(next.listed, [id(2, 1), id(1, 2)]);
    }

    #[test]
    fn a_secret_is_not_printed() {
        assert!(!format!("{:?}", Secret("hunter2".into())).contains("hunter2"));
    }
}
