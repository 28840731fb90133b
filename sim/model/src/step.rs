//! The protocol's steps: who may take each, what guards it, and what it writes.

use crate::records::{
    Challenge, Guard, Record, Records, Roster, Server, Singleton, Split, Transaction,
};
use std::sync::Arc;

/// A `Join` message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Join {
    /// Its sender.
    pub joiner: Server,
    /// The generation that the sender had read.
    pub generation: u64,
}

/// What a server remembers of its committed challenge.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Baseline {
    /// The challenged epoch.
    pub epoch: u64,
    /// The version of `pulse` that it had read.
    pub pulse: u32,
}

/// A server's decision. Timers, failure detectors and strategies only choose among these.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// Creates the cluster (F3).
    Bootstrap,
    /// Replaces all members and the holder (F4, F5).
    Rebootstrap,
    /// Adds its writer, in place of another incarnation of its address, and replaces the holder (F4).
    StepIn,
    /// Adds joiners, in place of other incarnations of their addresses (F2).
    Admit(Vec<Join>),
    /// Removes members that are downed or leave (R1, R4, R5).
    Remove(Vec<Server>),
    /// The same by a side that would yield to an announcement (R9).
    RemoveUnlessAnswered(Vec<Server>),
    /// Announces a side of a partition, or answers another (R4, R9).
    Announce,
    /// Asks the holder for a store heartbeat (S5).
    Challenge,
    /// Takes the singleton after a challenge (S5).
    TakeFromSilent(Baseline),
    /// Takes the singleton after a proof of death, which may be wrong (S4).
    TakeFromDead,
    /// Gives the singleton to another member (S3).
    HandOver(Server),
    /// The holder's store heartbeat, which also answers a challenge (S5, S6).
    Heartbeat,
    /// Any write of the holder to other records (W2).
    Decide,
}

impl Step {
    /// The transaction that `writer` sends for this step, or `None` if it may not take it. `cache` is
    /// what it has read; `None` stands for an empty store.
    #[must_use]
    pub fn transaction(&self, writer: Server, cache: Option<&Records>) -> Option<Transaction> {
        let Some(cache) = cache else {
            return (*self == Self::Bootstrap).then(|| bootstrap(writer));
        };
        if !self.is_allowed(writer, cache) {
            return None;
        }
        let mut versions = cache.versions;
        if let Self::TakeFromSilent(baseline) = self {
            versions[Record::Pulse as usize] = baseline.pulse;
        }
        let mut transaction = self.writes(writer, cache);
        for &record in self.guarded() {
            transaction.guards[record as usize] = Some(Guard::Version(versions[record as usize]));
        }
        Some(transaction)
    }

    /// The records that guard it.
    #[must_use]
    pub const fn guarded(&self) -> &'static [Record] {
        use Record::{Challenge, Cluster, Pulse, Singleton, Split};
        match self {
            // It creates the others under a new cluster id, where they cannot exist.
            Self::Bootstrap => &[Cluster],
            Self::Rebootstrap | Self::StepIn | Self::TakeFromSilent(_) => {
                &[Cluster, Singleton, Pulse]
            }
            Self::Admit(_) | Self::Remove(_) | Self::TakeFromDead | Self::HandOver(_) => {
                &[Cluster, Singleton]
            }
            Self::RemoveUnlessAnswered(_) => &[Cluster, Singleton, Split],
            Self::Announce => &[Cluster, Split],
            Self::Challenge => &[Singleton, Pulse, Challenge],
            Self::Heartbeat | Self::Decide => &[Singleton],
        }
    }

    fn is_allowed(&self, writer: Server, cache: &Records) -> bool {
        let is_member = |server: &Server| cache.roster.members.contains(server);
        if !is_member(&writer) {
            return matches!(self, Self::Rebootstrap | Self::StepIn);
        }
        let is_holder = cache.singleton.holder == writer;
        match self {
            Self::Bootstrap | Self::Rebootstrap | Self::StepIn => false,
            Self::Admit(joins) => {
                let is_valid = |join: &Join| {
                    let is_twin = |other: &&Join| other.joiner.address == join.joiner.address;
                    join.generation == cache.roster.generation
                        && !is_member(&join.joiner)
                        && joins.iter().filter(is_twin).count() == 1
                };
                !joins.is_empty() && joins.iter().all(is_valid)
            }
            Self::Remove(gone) if *gone == [writer] => true,
            Self::Remove(gone) | Self::RemoveUnlessAnswered(gone) => {
                !gone.is_empty() && !gone.contains(&writer) && gone.iter().all(is_member)
            }
            Self::Announce => cache.roster.members.len() > 1,
            Self::Challenge | Self::TakeFromDead => !is_holder,
            Self::TakeFromSilent(baseline) => !is_holder && baseline.epoch == cache.singleton.epoch,
            Self::HandOver(successor) => is_holder && *successor != writer && is_member(successor),
            Self::Heartbeat | Self::Decide => is_holder,
        }
    }

    fn writes(&self, writer: Server, cache: &Records) -> Transaction {
        let members = cache.roster.members.iter().copied();
        let epoch = cache.singleton.epoch;
        match self {
            Self::Bootstrap => bootstrap(writer),
            Self::Rebootstrap => Transaction {
                roster: Some(next_roster(cache, [writer].into())),
                ..move_singleton(cache, writer)
            },
            Self::StepIn => {
                let kept = members.filter(|old| old.address != writer.address);
                Transaction {
                    roster: Some(next_roster(cache, kept.chain([writer]).collect())),
                    ..move_singleton(cache, writer)
                }
            }
            Self::Admit(joins) => {
                let joiners = || joins.iter().map(|join| join.joiner);
                let kept = members.filter(|old| joiners().all(|new| new.address != old.address));
                change_roster(writer, cache, kept.chain(joiners()).collect())
            }
            Self::Remove(gone) | Self::RemoveUnlessAnswered(gone) => {
                let kept = members.filter(|member| !gone.contains(member));
                change_roster(writer, cache, kept.collect())
            }
            Self::Announce => Transaction {
                split: Some(Split {
                    generation: cache.roster.generation,
                    writer: Some(writer),
                }),
                ..Transaction::default()
            },
            Self::Challenge => Transaction {
                challenge: Some(Challenge {
                    epoch,
                    challenger: Some(writer),
                }),
                ..Transaction::default()
            },
            Self::TakeFromSilent(_) | Self::TakeFromDead => move_singleton(cache, writer),
            Self::HandOver(successor) => move_singleton(cache, *successor),
            Self::Heartbeat => Transaction {
                pulse: Some(epoch),
                ..Transaction::default()
            },
            Self::Decide => Transaction::default(),
        }
    }
}

fn bootstrap(holder: Server) -> Transaction {
    Transaction {
        guards: [Some(Guard::Absent); 5],
        roster: Some(Roster {
            generation: 1,
            members: [holder].into(),
        }),
        singleton: Some(Singleton { epoch: 1, holder }),
        pulse: Some(1),
        challenge: Some(Challenge::default()),
        split: Some(Split::default()),
    }
}

fn next_roster(cache: &Records, members: Arc<[Server]>) -> Roster {
    Roster {
        generation: cache.roster.generation + 1,
        members,
    }
}

/// R5: a removed holder is succeeded by the writer, or else by the oldest member.
fn change_roster(writer: Server, cache: &Records, members: Arc<[Server]>) -> Transaction {
    let successor = if members.contains(&cache.singleton.holder) {
        None
    } else if members.contains(&writer) {
        Some(writer)
    } else {
        members.first().copied()
    };
    Transaction {
        roster: Some(next_roster(cache, members)),
        ..successor.map_or_else(Transaction::default, |holder| move_singleton(cache, holder))
    }
}

/// S9: every move advances `pulse`.
fn move_singleton(cache: &Records, holder: Server) -> Transaction {
    let epoch = cache.singleton.epoch + 1;
    Transaction {
        singleton: Some(Singleton { epoch, holder }),
        pulse: Some(epoch),
        ..Transaction::default()
    }
}
