//! Resolves the targets of a schedule. Roles such as `oldest` are looked up when they are used, in the
//! store's records and the processes' views.

use super::Env;
use super::executor::Executor;
use super::node::Node;
use super::paths::Side;
use super::topology::Network;
use crate::schedule::model::{Target, Topology};
use crate::trace::observation::{NodeId, Sink};
use doyen_core::identity::{Identity, Role};
use doyen_core::records::cluster::ClusterRecord;
use doyen_core::records::context::{NameRecord, OwnerRecord};
use doyen_core::records::layout::{Layout, cluster_key};
use doyen_core::records::singleton::SingletonRecord;
use doyen_core::store::content::Record;
use doyen_core::store::decode;
use doyen_core::store::key::Key;
use std::collections::BTreeSet;

impl<X: Executor, S: Sink> Env<X, S> {
    /// The side that a target names now.
    pub(crate) fn resolve(&self, target: &Target) -> Option<Side> {
        let node = match target {
            Target::Store => return Some(Side::STORE),
            Target::Named(name) => self.named(name),
            Target::FirstSeed => self.nodes.iter().next().map(|node| node.id),
            Target::Oldest => self.at(self.roster()?.first()?),
            Target::Youngest => self.at(self.roster()?.last()?),
            Target::SingletonHost => {
                let layout = Layout::new(&self.cluster()?.id);
                let singleton: SingletonRecord = self.record(&layout.singleton())?;
                self.at(&singleton.holder)
            }
            Target::Leader => {
                let oldest = self.resolve(&Target::Oldest)?.node()?;
                self.at(&X::view(self, oldest)?.leader?)
            }
            Target::DriverOf(context) => self.driver_of(context),
        };
        node.map(Side::of)
    }

    /// The nodes of these targets. A role that no node has now is skipped.
    pub(crate) fn nodes_of(&self, targets: &[Target]) -> Vec<NodeId> {
        let sides = targets.iter().filter_map(|target| self.resolve(target));
        let nodes: BTreeSet<NodeId> = sides.filter_map(Side::node).collect();
        nodes.into_iter().collect()
    }

    /// The server of this name.
    #[must_use]
    pub(crate) fn named(&self, name: &str) -> Option<NodeId> {
        let found = self.nodes.servers().find(|node| node.name == name);
        found.map(|node| node.id)
    }

    fn at(&self, identity: &Identity) -> Option<NodeId> {
        let pid = self.pids.get(&identity.incarnation)?;
        Some(pid.node)
    }

    pub(super) fn record<T: Record>(&self, key: &Key) -> Option<T> {
        let stored = self.store.model.get(key)?;
        decode(key, "a record", stored)
            .ok()
            .map(|record| record.value)
    }

    pub(crate) fn cluster(&self) -> Option<ClusterRecord> {
        self.record(&cluster_key())
    }

    fn roster(&self) -> Option<Vec<Identity>> {
        self.cluster().map(|cluster| cluster.roster.listed)
    }

    /// The driver that owns a context; until one does, the last that was started for it.
    fn driver_of(&self, context: &str) -> Option<NodeId> {
        let name = Target::DriverOf(context.to_owned()).to_string();
        let started = |node: &&Node<X>| {
            let is_of = node.name.split('#').next() == Some(&name);
            node.role == Role::Driver && node.is_alive() && is_of
        };
        let owner = self.owner_of(context);
        owner.or_else(|| self.nodes.iter().rev().find(started).map(|node| node.id))
    }

    fn owner_of(&self, context: &str) -> Option<NodeId> {
        let layout = Layout::new(&self.cluster()?.id);
        let name: NameRecord = self.record(&layout.context_name(context))?;
        let owner: OwnerRecord = self.record(&layout.owner(&name.context))?;
        let pid = self.pids.get(&owner.owner?.driver)?;
        Some(pid.node)
    }

    pub(crate) fn living_servers(&self) -> Vec<NodeId> {
        let living = self.nodes.servers().filter(|node| node.is_alive());
        living.map(|node| node.id).collect()
    }

    /// The one-way paths that a topology cuts.
    pub(crate) fn paths_cut_by(&self, topology: &Topology) -> Vec<(Side, Side)> {
        let network = Network {
            resolve: &|target| self.resolve(target),
            paths: &self.paths,
            servers: self.nodes.servers().map(|node| node.id).collect(),
        };
        network.paths_cut_by(topology)
    }
}
