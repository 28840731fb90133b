//! A server is in the seen set of a gossiped state only after it has sent that state itself.
//! Otherwise convergence would be reported early.

use super::NAME;
use crate::oracle::CheckResult;
use crate::oracle::support::facts::Process;
use crate::oracle::support::report::{ensure, excused, or_none};
use crate::trace::digest::{Content, Digest};
use crate::trace::hash::Hash64;
use doyen_core::gossip::Gossip;
use doyen_core::identity::Incarnation;
use doyen_core::records::cluster::Generation;
use doyen_core::time::Time;
use std::collections::BTreeSet;

/// How many senders of states are remembered for one generation. The check stops beyond that.
const SENDERS_MAX: usize = 1 << 20;

/// Which server has sent which state of the current generation.
#[derive(Debug, Default)]
pub(super) struct SeenSets {
    generation: Generation,
    sent: BTreeSet<(u64, Incarnation)>,
}

impl SeenSets {
    /// Checks a state that a server sends for the first time.
    pub(super) fn check_gossip(
        &mut self,
        at: Time,
        process: &Process,
        gossip: &Gossip,
    ) -> CheckResult {
        let generation = gossip.roster.generation;
        if generation < self.generation {
            excused!(NAME, "not seen");
            return Ok(());
        }
        if generation > self.generation {
            self.generation = generation;
            self.sent.clear();
        }
        if self.sent.len() >= SENDERS_MAX {
            excused!(NAME, "not seen");
            return Ok(());
        }
        let state = state_of(gossip);
        self.sent.insert((state, process.identity.incarnation));
        let has_not_sent = |member: &&doyen_core::identity::Identity| {
            !self.sent.contains(&(state, member.incarnation))
        };
        let unseen = gossip.seen.iter().find(has_not_sent);
        ensure!(
            NAME,
            at,
            unseen.is_none(),
            "not seen",
            "{} gossips that {} has seen a state which that server never sent",
            process.name,
            or_none(unseen)
        );
        Ok(())
    }
}

/// A digest of a state without its seen set.
fn state_of(gossip: &Gossip) -> u64 {
    let mut hash = Hash64::default();
    for (identity, count) in gossip.version.entries() {
        identity.digest(&mut hash);
        hash.word(*count);
    }
    for (identity, generation) in gossip.tombstones.entries() {
        identity.digest(&mut hash);
        hash.word(generation.0);
    }
    gossip.content(&mut hash);
    hash.value()
}

#[cfg(test)]
mod tests {
    use super::super::ViewAgreement;
    use crate::oracle::support::history::{History, server};
    use doyen_core::gossip::Gossip;
    use doyen_core::output::Output;
    use doyen_core::wire::Message;
    use std::sync::Arc;

    fn gossips(history: &mut History, node: u16, gossip: &Gossip) {
        history.facts.gossip = None;
        let to = server(3, 1);
        let gossip = Arc::new(gossip.clone());
        let message = Message::Gossip { to, gossip };
        let to = server(3, 1);
        history.output(node, &Output::Send { to, message });
    }

    #[test]
    fn names_only_senders_of_state() {
        for has_sent in [true, false] {
            let mut history = History::cluster(ViewAgreement::default(), vec![]);
            let mut gossip = Gossip::default();
            gossip.take_roster(history.facts.roster().unwrap(), &Default::default());
            gossip.seen.insert(server(2, 1));
            if has_sent {
                gossips(&mut history, 2, &gossip);
            }
            gossip.seen.insert(server(1, 1));
            gossips(&mut history, 1, &gossip);
            assert_eq!(history.verdict().is_ok(), has_sent);
        }
    }
}
