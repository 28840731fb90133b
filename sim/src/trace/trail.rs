//! The hash of all observations of a run, with checkpoints.

use super::digest::Digest;
use super::hash::Hash64;
use super::observation::{Observation, Sink};
use doyen_core::gossip::Gossip;
use doyen_core::input::Input;
use doyen_core::output::Output;
use doyen_core::time::Time;
use doyen_core::wire::Message;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

/// The number of observations between two checkpoints.
pub const EVERY: u64 = 1_000;

/// The hash of a run up to one observation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Checkpoint {
    /// How many observations it covers.
    pub length: u64,
    /// The hash of those observations.
    pub hash: u64,
    /// The digest of the states of all processes at the last sample.
    pub state: u64,
}

/// The hash of a whole run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Trail {
    /// A checkpoint after each [`EVERY`] observations, and one at the end of the run.
    pub checkpoints: Vec<Checkpoint>,
}

impl Trail {
    /// The hash of the whole run.
    #[must_use]
    pub fn hash(&self) -> u64 {
        self.checkpoints.last().map_or(0, |last| last.hash)
    }

    /// The number of observations in the run.
    #[must_use]
    pub fn length(&self) -> u64 {
        self.checkpoints.last().map_or(0, |last| last.length)
    }
}

/// Hashes a run. This adds a tenth to its cost, so runs that only need a verdict omit it.
#[derive(Clone, Debug, Default)]
pub struct Tracker {
    hash: Hash64,
    length: u64,
    state: u64,
    checkpoints: Vec<Checkpoint>,
    gossips: Gossips,
}

impl Sink for Tracker {
    fn seen(&mut self, at: Time, observation: &Observation<'_>) {
        match (observation, self.gossips.digest_of(observation)) {
            (Observation::Views { views }, _) => {
                let mut state = Hash64::default();
                for (node, view) in *views {
                    state.word(u64::from(node.0));
                    view.digest(&mut state);
                }
                self.state = state.value();
                self.hash.pair(at.as_nanos(), self.state);
            }
            (_, Some(gossip)) => self.hash.pair(at.as_nanos(), gossip),
            (_, None) => self.hash.word(at.as_nanos()),
        }
        observation.digest(&mut self.hash);
        self.length += 1;
        if self.length.is_multiple_of(EVERY) {
            self.checkpoints.push(self.checkpoint());
        }
    }

    fn is_settled(&self) -> bool {
        true
    }
}

impl Tracker {
    /// The trail so far.
    #[must_use]
    pub fn trail(&self) -> Trail {
        let mut checkpoints = self.checkpoints.clone();
        if !self.length.is_multiple_of(EVERY) || checkpoints.is_empty() {
            checkpoints.push(self.checkpoint());
        }
        Trail { checkpoints }
    }

    const fn checkpoint(&self) -> Checkpoint {
        Checkpoint {
            length: self.length,
            hash: self.hash.value(),
            state: self.state,
        }
    }
}

/// The gossip that this observation carries, if any.
const fn gossip_of<'a>(observation: &Observation<'a>) -> Option<&'a Arc<Gossip>> {
    match observation {
        Observation::Input {
            input:
                Input::Message {
                    message: Message::Gossip { gossip, .. },
                    ..
                },
            ..
        }
        | Observation::Output {
            output:
                Output::Send {
                    message: Message::Gossip { gossip, .. },
                    ..
                },
            ..
        }
        | Observation::Lost {
            output:
                Output::Send {
                    message: Message::Gossip { gossip, .. },
                    ..
                },
            ..
        } => Some(gossip),
        _ => None,
    }
}

/// The cache drops dead states after at least this many new ones.
const GOSSIPS: usize = 8;

/// Caches the digest of each gossiped state while it exists, since it is sent to many members. The
/// weak pointer keeps a cached state from being changed in place and its address from being reused.
#[derive(Clone, Debug, Default)]
pub struct Gossips {
    by_address: BTreeMap<usize, (Weak<Gossip>, u64)>,
    prune_at: usize,
}

impl Gossips {
    /// The digest of the gossip that an observation carries, if any.
    pub fn digest_of(&mut self, observation: &Observation<'_>) -> Option<u64> {
        gossip_of(observation).map(|gossip| self.digest(gossip))
    }

    fn digest(&mut self, gossip: &Arc<Gossip>) -> u64 {
        let address = Arc::as_ptr(gossip).addr();
        if let Some((_, digest)) = self.by_address.get(&address) {
            return *digest;
        }
        let mut hash = Hash64::default();
        gossip.digest(&mut hash);
        let digest = hash.value();
        if self.by_address.len() >= self.prune_at {
            self.by_address
                .retain(|_, (state, _)| state.strong_count() > 0);
            self.prune_at = 2 * self.by_address.len() + GOSSIPS;
        }
        self.by_address
            .insert(address, (Arc::downgrade(gossip), digest));
        digest
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::oracle::support::history::server;
    use crate::trace::observation::{NodeId, Phase};

    fn trail(observations: u64, odd: Option<u64>) -> Trail {
        let mut tracker = Tracker::default();
        for number in 0..observations {
            let clock = Time::from_millis(number + u64::from(odd == Some(number)));
            let observation = Observation::Input {
                node: NodeId(1),
                clock,
                input: &Input::Timeout,
            };
            tracker.seen(Time::from_millis(number), &observation);
        }
        tracker.trail()
    }

    #[test]
    fn equal_runs_have_equal_checkpoints() {
        let first = trail(2_500, None);
        assert_eq!(first, trail(2_500, None));
        let lengths: Vec<_> = first
            .checkpoints
            .iter()
            .map(|checkpoint| checkpoint.length)
            .collect();
        assert_eq!(lengths, [1_000, 2_000, 2_500]);
        assert_eq!(trail(2_000, None).checkpoints.len(), 2);
    }

    #[test]
    fn change_affects_only_later_checkpoints() {
        let first = trail(2_500, None);
        let other = trail(2_500, Some(1_500));
        assert_eq!(first.checkpoints[0], other.checkpoints[0]);
        assert_ne!(first.checkpoints[1], other.checkpoints[1]);
        assert_ne!(first.hash(), other.hash());
        assert_ne!(first.hash(), trail(2_499, None).hash());
    }

    #[test]
    fn every_observation_counts() {
        let mut tracker = Tracker::default();
        let empty = tracker.trail().hash();
        tracker.seen(Time::ZERO, &Observation::Phase(Phase::Faults));
        let first = tracker.trail().hash();
        tracker.seen(Time::ZERO, &Observation::Spins { node: NodeId(1) });
        let second = tracker.trail().hash();
        assert!(empty != first && first != second);
    }

    fn sending(gossip: &Arc<Gossip>) -> Output {
        let to = server(2, 1);
        let gossip = gossip.clone();
        let message = Message::Gossip {
            to: to.clone(),
            gossip,
        };
        Output::Send { to, message }
    }

    fn digest_of(gossips: &mut Gossips, gossip: &Arc<Gossip>) -> u64 {
        let node = NodeId(1);
        let output = &sending(gossip);
        gossips
            .digest_of(&Observation::Output { node, output })
            .unwrap()
    }

    #[test]
    fn cached_digest_equals_fresh_one() {
        let mut gossips = Gossips::default();
        let of = |generation| {
            let mut gossip = Gossip::default();
            gossip.roster.generation.0 = generation;
            Arc::new(gossip)
        };
        let states: Vec<_> = (0..2 * GOSSIPS as u64).map(of).collect();
        let mut digests = |states: &[Arc<Gossip>]| -> Vec<u64> {
            states
                .iter()
                .map(|state| digest_of(&mut gossips, state))
                .collect()
        };
        let first = digests(&states);
        let distinct: std::collections::BTreeSet<_> = first.iter().collect();
        assert_eq!(distinct.len(), states.len());
        assert_eq!(digests(&states), first);
        let last = &states[states.len() - 1..];
        assert_eq!(digests(last), first[states.len() - 1..]);
    }

    #[test]
    fn changed_state_is_hashed_again() {
        let mut gossips = Gossips::default();
        let mut gossip = Arc::new(Gossip::default());
        let before = digest_of(&mut gossips, &gossip);
        Arc::make_mut(&mut gossip).roster.generation.0 = 1;
        assert_ne!(digest_of(&mut gossips, &gossip), before);
    }

    #[test]
    fn gossip_content_changes_hash() {
        let run = |generation| {
            let mut gossip = Gossip::default();
            gossip.roster.generation.0 = generation;
            let mut tracker = Tracker::default();
            let node = NodeId(1);
            let output = &sending(&Arc::new(gossip));
            tracker.seen(Time::ZERO, &Observation::Output { node, output });
            tracker.trail().hash()
        };
        assert_eq!(run(1), run(1));
        assert_ne!(run(1), run(2));
    }
}
