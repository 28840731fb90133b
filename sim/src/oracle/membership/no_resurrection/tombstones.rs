//! A member that disappears from a server's gossip leaves a tombstone, so that an old state cannot
//! bring it back.
//!
//! Assumes that there are too few tombstones for the oldest to have been dropped.

use super::NAME;
use crate::oracle::CheckResult;
use crate::oracle::support::facts::Process;
use crate::oracle::support::report::{ensure_unless, or_none};
use doyen_core::gossip::{Gossip, TOMBSTONES_MAX};
use doyen_core::identity::Incarnation;
use doyen_core::time::Time;
use std::collections::BTreeMap;

/// The latest gossip of each server.
#[derive(Debug, Default)]
pub(super) struct Tombstones {
    last: BTreeMap<Incarnation, LastGossip>,
}

#[derive(Debug, Default)]
struct LastGossip {
    /// The state's digest, if known. Most states are sent several times.
    digest: Option<u64>,
    members: Vec<Incarnation>,
}

impl Tombstones {
    /// Checks the gossip that a server sends.
    pub(super) fn check_gossip(
        &mut self,
        at: Time,
        process: &Process,
        gossip: &Gossip,
        digest: Option<u64>,
    ) -> CheckResult {
        let last = self.last.entry(process.identity.incarnation).or_default();
        if digest.is_some() && last.digest == digest {
            return Ok(());
        }
        let members = gossip.members.keys().map(|member| member.incarnation);
        let members: Vec<Incarnation> = members.collect();
        let removed = gossip.tombstones.entries();
        let is_gone = |member: &&Incarnation| {
            let has_tombstone = || removed.keys().any(|dead| dead.incarnation == **member);
            !members.contains(*member) && !has_tombstone()
        };
        let kept = last.members.iter().zip(&members);
        let kept = kept.take_while(|(old, new)| old == new).count();
        let gone = last.members[kept..].iter().find(is_gone).copied();
        ensure_unless!(
            removed.len() > TOMBSTONES_MAX / 2,
            NAME,
            at,
            gone.is_none(),
            "no trace",
            "{} dropped {} from its gossip without a tombstone",
            process.name,
            or_none(gone)
        );
        *last = LastGossip { digest, members };
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::super::NoResurrection;
    use super::*;
    use crate::oracle::support::history::{History, server};
    use doyen_core::gossip::{Member, Status};
    use doyen_core::output::Output;
    use doyen_core::records::cluster::Generation;
    use doyen_core::wire::Message;
    use std::sync::Arc;

    fn gossips(history: &mut History, gossip: &Gossip) {
        let to = server(2, 1);
        let message = Message::Gossip {
            to: to.clone(),
            gossip: Arc::new(gossip.clone()),
        };
        history.output(1, &Output::Send { to, message });
    }

    #[test]
    fn dropped_member_leaves_tombstone() {
        for good in [true, false] {
            let mut gossip = Gossip::default();
            let joiner = server(4, 1);
            for identity in [server(1, 1), server(2, 1), joiner.clone()] {
                let member = Member {
                    identity: identity.clone(),
                    status: Status::Joining,
                    version: String::new(),
                };
                gossip.members.insert(identity, member);
            }
            let mut history = History::cluster(NoResurrection::default(), vec![]);
            gossips(&mut history, &gossip);
            if good {
                gossip.remove(&joiner, Generation(3));
            } else {
                gossip.members.remove(&joiner);
            }
            gossips(&mut history, &gossip);
            let found = history.verdict().err().map(|found| found.fingerprint);
            let expected = (!good).then(|| "no_resurrection/no trace".to_owned());
            assert_eq!(found, expected);
        }
    }
}
