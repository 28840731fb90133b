//! The paths that the topology of a partition cuts.

use super::paths::{Paths, Side};
use crate::schedule::model::{Target, Topology};
use crate::trace::observation::NodeId;
use std::collections::BTreeSet;

/// The nodes that a topology is applied to.
pub(crate) struct Network<'a> {
    /// The side that a target names now.
    pub(crate) resolve: &'a dyn Fn(&Target) -> Option<Side>,
    pub(crate) paths: &'a Paths,
    pub(crate) servers: Vec<NodeId>,
}

impl Network<'_> {
    /// The one-way paths that a topology cuts.
    pub(crate) fn paths_cut_by(&self, topology: &Topology) -> Vec<(Side, Side)> {
        let both = |pairs: &mut Vec<(Side, Side)>, side: &[Side], other: &[Side]| {
            for a in side {
                for b in other.iter().filter(|b| *b != a) {
                    pairs.push((*a, *b));
                    pairs.push((*b, *a));
                }
            }
        };
        let mut pairs = Vec::new();
        match topology {
            Topology::Sides(sides) => {
                let sides: Vec<_> = sides.iter().map(|targets| self.sides_of(targets)).collect();
                for (index, first) in sides.iter().enumerate() {
                    for other in sides.iter().skip(index + 1) {
                        // A member of both sides, as the store may be, is cut off from neither.
                        let only = |side: &[Side], not: &[Side]| -> Vec<Side> {
                            side.iter().filter(|x| !not.contains(x)).copied().collect()
                        };
                        both(&mut pairs, &only(first, other), &only(other, first));
                    }
                }
            }
            Topology::Isolate(alone) => {
                let alone = self.sides_of(alone);
                for isolated in &alone {
                    let all = self.paths.sides();
                    // The store is reached by all unless it is named.
                    let others: Vec<Side> = all
                        .filter(|side| side != isolated)
                        .filter(|side| *side != Side::STORE || alone.contains(&Side::STORE))
                        .collect();
                    both(&mut pairs, &[*isolated], &others);
                }
            }
            Topology::OneWay(from, to) => {
                for a in self.sides_of(from) {
                    let to = self.sides_of(to);
                    pairs.extend(to.into_iter().filter(|b| *b != a).map(|b| (a, b)));
                }
            }
            Topology::Bridge(left, middle, right) => {
                let middle = (self.resolve)(middle);
                let without = |targets: &[Target]| -> Vec<Side> {
                    let sides = self.sides_of(targets).into_iter();
                    sides.filter(|side| Some(*side) != middle).collect()
                };
                both(&mut pairs, &without(left), &without(right));
            }
            Topology::MajoritiesRing => pairs = self.majorities_ring(),
        }
        pairs.sort_unstable();
        pairs.dedup();
        pairs
    }

    /// Each server receives packets only from a majority around it in the ring.
    fn majorities_ring(&self) -> Vec<(Side, Side)> {
        let ring = &self.servers;
        let count = ring.len();
        let others = count / 2;
        let mut pairs = Vec::new();
        for (index, server) in ring.iter().enumerate() {
            for distance in 1..count {
                // Neighbours count in this order: next, previous, second next, second previous, and
                // so on.
                let ahead = distance * 2 - 1;
                let behind = (count - distance) * 2;
                let is_near = ahead.min(behind) <= others;
                if let Some(other) = ring.get((index + distance) % count)
                    && !is_near
                {
                    pairs.push((Side::of(*other), Side::of(*server)));
                }
            }
        }
        pairs
    }

    fn sides_of(&self, targets: &[Target]) -> Vec<Side> {
        let sides: BTreeSet<Side> = targets
            .iter()
            .filter_map(|target| (self.resolve)(target))
            .collect();
        sides.into_iter().collect()
    }
}
