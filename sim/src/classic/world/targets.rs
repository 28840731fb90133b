//! Resolves the targets of a schedule on the baseline.

use super::World;
use crate::classic::process::Process;
use crate::env::paths::Side;
use crate::schedule::model::Target;
use crate::trace::observation::NodeId;
use doyen_core::identity::Role;
use std::collections::BTreeSet;

impl World<'_> {
    /// Who a target is now. No store holds the members, so roles come from the view of the running
    /// server that started the singleton last, or else of the first server that is a member.
    pub(super) fn resolve(&self, target: &Target) -> Option<Side> {
        let hosts = self.singleton_hosts.iter().rev().copied();
        let process = |id| self.process(id);
        let singletons = hosts.filter_map(process).filter(|p| p.runs_singleton());
        let mut viewers = singletons.chain(self.servers().filter_map(process));
        let viewer = viewers.find(|process| !process.view().members.is_empty());
        let servers = viewer.map(Process::view).into_iter();
        let ages = servers.flat_map(|view| view.servers().map(|server| server.age()));
        let node = match target {
            Target::Store => return Some(Side::STORE),
            Target::Named(name) => self.server_named(name)?,
            Target::FirstSeed => self.servers().next()?,
            Target::Oldest => ages.min()?.1.node,
            Target::Youngest => ages.max()?.1.node,
            Target::Leader => viewer?.view().leader(viewer?.id)?.node,
            Target::SingletonHost => *self.singleton_hosts.last()?,
            Target::DriverOf(context) => *self.contexts.get(context)?,
        };
        Some(Side::of(node))
    }

    pub(super) fn node_of(&self, target: &Target) -> Option<NodeId> {
        self.resolve(target)?.node()
    }

    pub(super) fn nodes_of(&self, targets: &[Target]) -> Vec<NodeId> {
        let nodes = targets.iter().filter_map(|target| self.node_of(target));
        BTreeSet::from_iter(nodes).into_iter().collect()
    }

    pub(super) fn living(&self, target: &Target) -> Option<NodeId> {
        let node = self.node_of(target);
        node.filter(|id| self.process(*id).is_some())
    }

    pub(super) fn is_server(&self, id: NodeId) -> bool {
        self.node(id).role == Role::Server
    }
}
