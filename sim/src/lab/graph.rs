//! Directed reachability graphs of a small cluster, and the schedule that holds and heals one.

use super::scenarios::{self, server};
use crate::schedule::model::{At, Fault, FaultKind, Schedule, Topology};
use std::fmt;

/// Which one-way links between servers are broken. Servers differ by age, so no two are the same.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Graph {
    pub(crate) servers: usize,
    /// One bit for each of [`Self::links`], set if it is broken.
    broken: u32,
}

impl Graph {
    /// Every graph on this many servers (at most five), those with fewer broken links first.
    pub(crate) fn all(servers: usize) -> Vec<Self> {
        let masks = 0..1 << (servers * (servers - 1));
        let mut graphs: Vec<Self> = masks.map(|broken| Self { servers, broken }).collect();
        graphs.sort_by_key(|graph| graph.broken.count_ones());
        graphs
    }

    /// The graph in which every link works.
    pub(crate) const fn intact(servers: usize) -> Self {
        Self { servers, broken: 0 }
    }

    /// The broken links, by sender and then by receiver.
    fn links(self) -> impl Iterator<Item = (usize, usize)> {
        let servers = 0..self.servers;
        let pairs = servers
            .clone()
            .flat_map(move |from| servers.clone().map(move |to| (from, to)));
        let links = pairs.filter(|(from, to)| from != to).enumerate();
        links.filter_map(move |(bit, link)| (self.broken >> bit & 1 == 1).then_some(link))
    }

    /// The broken links in words: `s1->s2 s3->s1`.
    pub(super) fn broken_links(self) -> String {
        let link = |(from, to)| format!("{}->{}", server(from), server(to));
        self.links().map(link).collect::<Vec<_>>().join(" ")
    }

    pub(crate) fn name(self) -> String {
        format!("graph-{}-{}", self.servers, self.broken)
    }

    /// The cluster forms, these links break at the same moment, and all are repaired after `hold`.
    pub(crate) fn schedule(self, hold: At) -> Schedule {
        let at = scenarios::formed(self.servers);
        let faults = (0..self.servers).filter_map(|sender| {
            let links = self.links().filter(|(from, _)| *from == sender);
            let receivers: Vec<_> = links.map(|(_, to)| server(to)).collect();
            (!receivers.is_empty()).then(|| {
                let topology = Topology::OneWay(vec![server(sender)], receivers);
                let refuses = false;
                Fault::new(at, FaultKind::Cut { topology, refuses })
            })
        });
        let heal = At(at.0.saturating_add(hold.0));
        let seed = u64::from(self.broken);
        let mut schedule =
            scenarios::schedule(self.name(), seed, self.servers, faults.collect(), heal);
        schedule.story = format!("{self}. The links are repaired after {hold}.");
        schedule
    }
}

impl fmt::Display for Graph {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.broken == 0 {
            return write!(f, "{} servers, no link broken", self.servers);
        }
        write!(
            f,
            "{} servers, broken: {}",
            self.servers,
            self.broken_links()
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    #[test]
    fn graphs_have_distinct_faults() {
        for (servers, count) in [(2, 4), (3, 64), (4, 4096)] {
            let faults = |graph: Graph| format!("{:?}", graph.schedule(At(1)).faults);
            let distinct: BTreeSet<_> = Graph::all(servers).into_iter().map(faults).collect();
            assert_eq!(distinct.len(), count);
        }
        let last = Graph::all(2)[3];
        assert_eq!(last.to_string(), "2 servers, broken: s1->s2 s2->s1");
    }
}
