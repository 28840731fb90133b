//! The nodes that a fault hits. The list is empty if it hits none, and also if the fault names no
//! target and so applies to all.

use crate::env::Env;
use crate::env::executor::Executor;
use crate::schedule::model::{FaultKind, Target, Topology};
use crate::schedule::properties::Targets;
use crate::trace::observation::{NodeId, Sink};
use doyen_core::identity::Role;
use std::collections::BTreeSet;

impl<X: Executor, S: Sink> Env<X, S> {
    pub(crate) fn hits_of(&self, kind: &FaultKind) -> Vec<NodeId> {
        match kind.properties().targets {
            Targets::Paths(topology) => self.named_by(topology),
            Targets::Isolated(targets) | Targets::Clients(targets) => self.nodes_of(targets),
            Targets::Links(from, to) => {
                let ends = self.nodes_of(from).into_iter().chain(self.nodes_of(to));
                ends.collect::<BTreeSet<_>>().into_iter().collect()
            }
            Targets::Connection(from, to) => self.nodes_of(&[from.clone(), to.clone()]),
            Targets::Node(target) => self.nodes_of(std::slice::from_ref(target)),
            Targets::Servers(drivers) => {
                let living = self.nodes.iter().filter(|node| node.is_alive());
                let hit = living.filter(|node| drivers || node.role == Role::Server);
                hit.map(|node| node.id).collect()
            }
            Targets::Process(target) => self.living(target),
            Targets::Shared => Vec::new(),
            Targets::Driver(target) => {
                let living = self.living(target).into_iter();
                living
                    .filter(|id| self.nodes[*id].attempt.is_some())
                    .collect()
            }
        }
    }

    fn living(&self, target: &Target) -> Vec<NodeId> {
        let named = self.nodes_of(std::slice::from_ref(target)).into_iter();
        named.filter(|id| self.nodes[*id].is_alive()).collect()
    }

    /// The nodes that a topology isolates or puts on a side. A bridge's middle is not among them.
    fn named_by(&self, topology: &Topology) -> Vec<NodeId> {
        let named: Vec<Target> = match topology {
            Topology::Bridge(left, _, right) => left.iter().chain(right).cloned().collect(),
            Topology::MajoritiesRing => {
                return self.nodes.servers().map(|node| node.id).collect();
            }
            other => other.targets().into_iter().cloned().collect(),
        };
        self.nodes_of(&named)
    }
}
