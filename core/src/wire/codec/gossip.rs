//! The encoding of a gossip state. Only its form and limits are checked here; the receiver checks
//! its invariants ([`Gossip::check`]).

use super::fields::{encode_identity, identity, limited, map, set, text};
use super::{WireError, frames};
use crate::gossip::{
    Gossip, MEMBERS_MAX, Member, ReachabilityTable, Row, Status, TOMBSTONES_MAX, Tombstones,
    VectorClock,
};
use crate::identity::Identity;
use crate::records::cluster::{Generation, Roster};
use std::collections::BTreeMap;

pub(super) fn encode(to: &Identity, gossip: &Gossip) -> frames::Gossip {
    let indexes = Indexes::of(gossip);
    let count = |(node, count): (&Identity, u64)| frames::Count {
        identity: indexes.index(node),
        count,
    };
    let version = gossip.version.entries().iter();
    let tombstones = gossip.tombstones.entries().iter();
    frames::Gossip {
        to: Some(encode_identity(to)),
        generation: gossip.roster.generation.0,
        identities: indexes.0.keys().map(|node| encode_identity(node)).collect(),
        listed: indexes.indexes(&gossip.roster.listed),
        members: gossip
            .members
            .values()
            .map(|member| encode_member(member, &indexes))
            .collect(),
        seen: indexes.indexes(&gossip.seen),
        version: version
            .map(|(node, changes)| count((node, *changes)))
            .collect(),
        rows: gossip
            .reachability
            .rows()
            .iter()
            .map(|(observer, row)| frames::Row {
                observer: indexes.index(observer),
                version: row.version,
                unreachable: indexes.indexes(&row.unreachable),
            })
            .collect(),
        tombstones: tombstones
            .map(|(node, generation)| count((node, generation.0)))
            .collect(),
    }
}

pub(super) fn decode(frame: frames::Gossip) -> Result<Gossip, WireError> {
    let identities = limited("gossip.identities", frame.identities, IDENTITIES_MAX)?;
    let identities: Result<Vec<Identity>, WireError> = identities
        .into_iter()
        .map(|node| identity("gossip.identities", node))
        .collect();
    let named = IdentityTable(identities?);
    let listed = limited("gossip.listed", frame.listed, MEMBERS_MAX)?;
    let listed: Result<Vec<Identity>, WireError> = listed
        .into_iter()
        .map(|index| named.at("gossip.listed", index))
        .collect();
    let members = limited("gossip.members", frame.members, MEMBERS_MAX)?;
    let members = members.into_iter().map(|member| named.member(member));
    let seen = limited("gossip.seen", frame.seen, MEMBERS_MAX)?.into_iter();
    let version = limited("gossip.version", frame.version, MEMBERS_MAX)?.into_iter();
    let version =
        version.map(|entry| Ok((named.at("gossip.version", entry.identity)?, entry.count)));
    let rows = limited("gossip.rows", frame.rows, MEMBERS_MAX)?.into_iter();
    let rows = rows.map(|row| named.row(row));
    let removed = limited("gossip.tombstones", frame.tombstones, TOMBSTONES_MAX)?.into_iter();
    let removed = removed.map(|entry| {
        let identity = named.at("gossip.tombstones", entry.identity)?;
        Ok((identity, Generation(entry.count)))
    });
    Ok(Gossip {
        roster: Roster {
            generation: Generation(frame.generation),
            listed: listed?,
        },
        members: map("gossip.members", members)?,
        seen: set(
            "gossip.seen",
            seen.map(|index| named.at("gossip.seen", index)),
        )?,
        version: VectorClock::new(map("gossip.version", version)?),
        reachability: ReachabilityTable::new(map("gossip.rows", rows)?),
        tombstones: Tombstones::new(map("gossip.tombstones", removed)?),
    })
}

/// A valid state has no more identities: each is of a member or a tombstone.
const IDENTITIES_MAX: usize = MEMBERS_MAX + TOMBSTONES_MAX;

/// The index of each identity in a state's list of identities.
struct Indexes<'a>(BTreeMap<&'a Identity, u32>);

impl<'a> Indexes<'a> {
    fn of(gossip: &'a Gossip) -> Self {
        let all = gossip
            .roster
            .listed
            .iter()
            .chain(gossip.members.keys())
            .chain(&gossip.seen)
            .chain(gossip.version.entries().keys())
            .chain(gossip.reachability.named())
            .chain(gossip.tombstones.entries().keys());
        let mut indexes: BTreeMap<&Identity, u32> = all.map(|node| (node, 0)).collect();
        for (index, at) in (0..).zip(indexes.values_mut()) {
            *at = index;
        }
        Self(indexes)
    }

    fn index(&self, identity: &Identity) -> u32 {
        self.0[identity] // The map has every identity of the state.
    }

    fn indexes<'b>(&self, identities: impl IntoIterator<Item = &'b Identity>) -> Vec<u32> {
        let identities = identities.into_iter();
        identities.map(|node| self.index(node)).collect()
    }
}

fn encode_member(member: &Member, indexes: &Indexes<'_>) -> frames::Member {
    frames::Member {
        identity: indexes.index(&member.identity),
        status: match member.status {
            Status::Joining => 1,
            Status::WeaklyUp => 2,
            Status::Up => 3,
            Status::Leaving => 4,
            Status::Exiting => 5,
            Status::Down => 6,
        },
        version: member.version.clone(),
    }
}

fn status(number: u32) -> Result<Status, WireError> {
    match number {
        1 => Ok(Status::Joining),
        2 => Ok(Status::WeaklyUp),
        3 => Ok(Status::Up),
        4 => Ok(Status::Leaving),
        5 => Ok(Status::Exiting),
        6 => Ok(Status::Down),
        other => Err(WireError::Invalid {
            field: "gossip.members.status",
            value: other.to_string(),
        }),
    }
}

/// The identities that a decoded state names.
struct IdentityTable(Vec<Identity>);

impl IdentityTable {
    fn at(&self, field: &'static str, index: u32) -> Result<Identity, WireError> {
        let found = usize::try_from(index).ok().and_then(|at| self.0.get(at));
        found.cloned().ok_or_else(|| WireError::Invalid {
            field,
            value: format!("identity {index} of {}", self.0.len()),
        })
    }

    fn member(&self, frame: frames::Member) -> Result<(Identity, Member), WireError> {
        let identity = self.at("gossip.members.identity", frame.identity)?;
        let member = Member {
            identity: identity.clone(),
            status: status(frame.status)?,
            version: text("gossip.members.version", frame.version)?,
        };
        Ok((identity, member))
    }

    fn row(&self, frame: frames::Row) -> Result<(Identity, Row), WireError> {
        let field = "gossip.rows.unreachable";
        let unreachable = limited(field, frame.unreachable, MEMBERS_MAX)?.into_iter();
        let row = Row {
            version: frame.version,
            unreachable: set(field, unreachable.map(|index| self.at(field, index)))?,
        };
        Ok((self.at("gossip.rows.observer", frame.observer)?, row))
    }
}
