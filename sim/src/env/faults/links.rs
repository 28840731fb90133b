//! Network faults: partitions, swizzling, and slow or lossy links.

use super::Undo;
use crate::env::Env;
use crate::env::executor::{Executor, PathChange};
use crate::env::paths::{Path, Quality, Side};
use crate::schedule::model::Target;
use crate::trace::observation::{NodeId, Sink};
use std::collections::BTreeSet;

impl<X: Executor, S: Sink> Env<X, S> {
    /// Lets connections and store sessions react to a change of [`Env::paths`].
    pub(crate) fn paths_changed(&mut self, change: PathChange) {
        X::paths_changed(self, change);
        match change {
            PathChange::Partitioned => self.note_store_outages(),
            PathChange::Repaired => self.resume_store_sessions(),
            PathChange::Quality => {}
        }
        self.report_connectivity();
    }

    /// Reports to the sink which links work now, and which nodes reach the store.
    pub(super) fn report_connectivity(&mut self) {
        let ids = self.nodes.ids();
        let with_store: BTreeSet<NodeId> = ids.filter(|id| self.store_is_open(*id)).collect();
        let paths = &self.paths;
        self.sink.connectivity(self.now, &|from, to| match to {
            Some(to) => paths.path(Side::of(from), Side::of(to)) == Path::Open,
            None => with_store.contains(&from),
        });
    }

    /// Blocks these one-way paths until the fault ends.
    pub(super) fn partition(&mut self, number: usize, pairs: &[(Side, Side)], refuses: bool) {
        for (from, to) in pairs {
            self.paths.cut(*from, *to, refuses);
            self.undo_later(number, Undo::Repair(*from, *to, refuses));
        }
        self.paths_changed(PathChange::Partitioned);
    }

    /// Makes links slow or lossy until the fault ends. An empty list means every node.
    pub(super) fn degrade_links(
        &mut self,
        number: usize,
        from: &[Target],
        to: &[Target],
        quality: Quality,
    ) {
        let senders = self.nodes_of(from);
        let receivers = self.nodes_of(to);
        // A role that no node has selects no node, not all nodes.
        if (senders.is_empty() && !from.is_empty()) || (receivers.is_empty() && !to.is_empty()) {
            return;
        }
        let sides = |nodes: &[NodeId]| nodes.iter().copied().map(Side::of).collect();
        self.paths
            .worse(number, sides(&senders), sides(&receivers), quality);
        self.undo_later(number, Undo::Links);
        self.paths_changed(PathChange::Quality);
    }

    /// Isolates the next target or, once all are isolated, reconnects a random one. Returns whether
    /// more steps follow.
    pub(super) fn swizzle(&mut self, number: usize, step: u32) -> bool {
        let active = &self.active[number];
        if let Some(id) = active.nodes.get(step as usize) {
            let target = Side::of(*id);
            let all = self.paths.sides();
            let others = all.filter(|side| *side != target && *side != Side::STORE);
            let both_ways = others.flat_map(|other| [(target, other), (other, target)]);
            self.partition(number, &both_ways.collect::<Vec<_>>(), false);
            return true;
        }
        let is_isolated = |side: &Side| {
            let mut undo = active.undo.iter();
            undo.any(|undo| matches!(undo, Undo::Repair(from, ..) if from == side))
        };
        let targets = active.nodes.iter().copied().map(Side::of);
        let isolated: BTreeSet<Side> = targets.filter(is_isolated).collect();
        let count = isolated.len() as u64;
        let chosen = usize::try_from(self.random_fault.below(count)).unwrap_or(0);
        let Some(target) = isolated.into_iter().nth(chosen) else {
            return false;
        };
        self.active[number].undo.retain(|undo| match undo {
            Undo::Repair(from, to, refuses) if *from == target || *to == target => {
                self.paths.repair(*from, *to, *refuses);
                false
            }
            _ => true,
        });
        self.paths_changed(PathChange::Repaired);
        count > 1
    }
}
