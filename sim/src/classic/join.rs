//! Joining through seed nodes. A process joins the first seed that says it is a member. Only the
//! first of the seed list forms a cluster: when every other seed has refused, or after
//! `seed-node-timeout`.

use super::settings::Settings;
use crate::trace::observation::NodeId;
use doyen_core::time::Time;
use std::time::Duration;

/// How often the first seed asks the others.
const FIRST_SEED_INTERVAL: Duration = Duration::from_secs(1);

/// What a joining process does next.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum JoinStep {
    /// Ask these seeds whether they are members.
    Probe(Vec<NodeId>),
    Join(NodeId),
    FormCluster,
}

#[derive(Debug)]
enum State {
    Starting,
    Probing { seeds: Vec<NodeId>, deadline: Time },
    Joining(NodeId),
}

#[derive(Debug)]
pub(super) struct Joiner {
    other_seeds: Vec<NodeId>,
    is_first_seed: bool,
    seed_node_timeout: Duration,
    join_retry: Duration,
    state: State,
    timeout: Time,
}

impl Joiner {
    pub(super) fn new(now: Time, me: NodeId, seeds: &[NodeId], settings: &Settings) -> Self {
        Self {
            other_seeds: seeds.iter().copied().filter(|seed| *seed != me).collect(),
            is_first_seed: seeds.first() == Some(&me),
            seed_node_timeout: settings.seed_node_timeout,
            join_retry: settings.join_retry,
            state: State::Starting,
            timeout: now,
        }
    }

    pub(super) fn handle_timeout(&mut self, now: Time) -> Option<JoinStep> {
        if now < self.timeout {
            return None;
        }
        let (seeds, deadline) = match &self.state {
            State::Probing { seeds, deadline } => (seeds.clone(), *deadline),
            State::Starting | State::Joining(_) => {
                (self.other_seeds.clone(), now.after(self.seed_node_timeout))
            }
        };
        if self.is_first_seed && (seeds.is_empty() || now >= deadline) {
            return Some(JoinStep::FormCluster);
        }
        self.timeout = now.after(if self.is_first_seed {
            FIRST_SEED_INTERVAL
        } else {
            self.seed_node_timeout
        });
        let step = JoinStep::Probe(seeds.clone());
        self.state = State::Probing { seeds, deadline };
        Some(step)
    }

    /// A seed has said that it is a member.
    pub(super) fn acknowledged(&mut self, now: Time, seed: NodeId) -> Option<JoinStep> {
        matches!(self.state, State::Probing { .. }).then(|| {
            (self.state, self.timeout) = (State::Joining(seed), now.after(self.join_retry));
            JoinStep::Join(seed)
        })
    }

    /// A seed has said that it is not a member.
    pub(super) fn refused(&mut self, seed: NodeId) -> Option<JoinStep> {
        match &mut self.state {
            State::Probing { seeds, .. } if self.is_first_seed => {
                seeds.retain(|other| *other != seed);
                seeds.is_empty().then_some(JoinStep::FormCluster)
            }
            _ => None,
        }
    }

    pub(super) fn is_joining(&self, seed: NodeId) -> bool {
        matches!(self.state, State::Joining(contact) if contact == seed)
    }

    pub(super) const fn next_timeout(&self) -> Time {
        self.timeout
    }
}
