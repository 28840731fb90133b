//! The default schedules of a comparison: faults that mean the same to every protocol.
//!
//! The cluster forms undisturbed, with `s1` as its oldest member and the others in order. Faults
//! name servers and not roles, so they hit the same servers whatever a variant decides.

use crate::env::random::Random;
use crate::schedule::fairness;
use crate::schedule::model::{
    At, Expect, FORMAT, Fault, FaultKind, Phases, RULES, Rest, Schedule, Server, Setting,
    StoreProfile, Target, Topology,
};
use crate::schedule::settings::MEMBERS_MAX;
use doyen_core::config::Limits;
use doyen_core::splitmix::mix;
use std::collections::BTreeMap;
use std::ops::RangeInclusive;

/// The number of servers, unless the user fixes it.
const SERVERS: RangeInclusive<u64> = 2..=5;
const FAULTS: RangeInclusive<u64> = 1..=3;
/// When a fault begins, in milliseconds after the cluster has formed.
const BEGINS_MS: RangeInclusive<u64> = 0..=40_000;
/// How long it lasts: on both sides of the default `stable-after`.
const LASTS_MS: RangeInclusive<u64> = 1_000..=90_000;
/// The seconds between two starts: enough to join, so that the order of age is certain.
const START_INTERVAL: u64 = 8;

/// The target that names the server at this index.
pub(super) fn server(index: usize) -> Target {
    Target::Named(format!("s{}", index + 1))
}

/// When a cluster of this size has formed and is quiet.
pub(super) const fn formed(servers: usize) -> At {
    At::from_secs(START_INTERVAL * (servers as u64 + 1))
}

/// A schedule without requests in which servers start one by one, and faults end at `heal`.
pub(super) fn schedule(
    name: String,
    seed: u64,
    servers: usize,
    faults: Vec<Fault>,
    heal: At,
) -> Schedule {
    let servers = (0..servers).map(|index| Server {
        name: server(index).to_string(),
        start: At::from_secs(START_INTERVAL * index as u64),
        seed_list: Vec::new(),
        settings: BTreeMap::new(),
        rest: Rest::new(),
    });
    let mut schedule = Schedule {
        format: FORMAT,
        rules: RULES,
        name,
        story: String::new(),
        expect: Expect::Pass,
        catches: Vec::new(),
        happens: Vec::new(),
        never: Vec::new(),
        seed,
        seeds: BTreeMap::new(),
        servers: servers.collect(),
        settings: BTreeMap::new(),
        store: StoreProfile::Zookeeper,
        phases: Phases {
            heal,
            ..Phases::default()
        },
        workload: Vec::new(),
        faults,
        rest: Rest::new(),
    };
    if schedule.servers.len() > Limits::default().members_max {
        let max = Setting::Number(schedule.servers.len() as u64);
        schedule.settings.insert(MEMBERS_MAX.to_owned(), max);
    }
    schedule.phases.end = fairness::end(&schedule);
    schedule
}

/// The schedule of a seed. `servers`, if given, is at least two.
pub(crate) fn generate(seed: u64, servers: Option<usize>) -> Schedule {
    let mut draw = Draw(Random::new(mix(seed)));
    let drawn = draw.count(SERVERS);
    let servers = servers.unwrap_or(drawn);
    let mut faults: Vec<Fault> = (0..draw.count(FAULTS))
        .map(|_| {
            let at = At(formed(servers).0 + draw.millis(BEGINS_MS).0);
            let until = At(at.0 + draw.millis(LASTS_MS).0);
            Fault::new(at, draw.kind(servers)).until(until)
        })
        .collect();
    faults.sort_by_key(|fault| fault.at);
    let heal = faults.iter().filter_map(|fault| fault.until).max();
    let name = format!("scenario-{seed}");
    schedule(name, seed, servers, faults, heal.unwrap_or_default())
}

/// Uniform draws.
struct Draw(Random);

impl Draw {
    fn number(&mut self, range: RangeInclusive<u64>) -> u64 {
        range.start() + self.0.below(range.end() - range.start() + 1)
    }

    fn count(&mut self, range: RangeInclusive<u64>) -> usize {
        usize::try_from(self.number(range)).unwrap_or_default()
    }

    fn millis(&mut self, range: RangeInclusive<u64>) -> At {
        At::from_millis(self.number(range))
    }

    /// One of ten kinds of fault, for servers chosen at random.
    fn kind(&mut self, servers: usize) -> FaultKind {
        let mut order: Vec<(u64, Target)> = (0..servers)
            .map(|index| (self.0.next(), server(index)))
            .collect();
        order.sort();
        let order: Vec<Target> = order.into_iter().map(|(_, target)| target).collect();
        let target = order[0].clone();
        let other = order[1].clone();
        let (left, right) = order.split_at(self.count(1..=servers as u64 - 1));
        let left = left.to_vec();
        let right = right.to_vec();
        let cut = |topology| FaultKind::Cut {
            topology,
            refuses: false,
        };
        let without_store = |targets| FaultKind::StoreAway {
            targets,
            refuses: false,
        };
        match self.number(0..=9) {
            0 => FaultKind::Crash { target },
            1 => FaultKind::Leave { target },
            2 => FaultKind::Pause { target },
            3 => cut(Topology::Sides(vec![left, right])),
            4 => cut(Topology::Sides(vec![
                left,
                [right, vec![Target::Store]].concat(),
            ])),
            5 => cut(Topology::OneWay(left, right)),
            6 => cut(Topology::Sides(vec![vec![target], vec![other]])),
            7 => {
                let cut = self.millis(1_000..=10_000);
                FaultKind::Flap {
                    topology: Topology::Isolate(vec![target]),
                    refuses: false,
                    period: At(cut.0 * 2),
                    cut,
                }
            }
            8 => without_store(vec![target]),
            _ => without_store(Vec::new()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::schedule::check::check;
    use std::collections::BTreeSet;

    #[test]
    fn cover_all_sizes_and_kinds() {
        let mut sizes = BTreeSet::new();
        let mut kinds = BTreeSet::new();
        for seed in 0..200 {
            let schedule = generate(seed, None);
            check(&schedule).unwrap();
            check(&generate(seed, Some(16))).unwrap();
            sizes.insert(schedule.servers.len());
            kinds.extend(schedule.faults.iter().map(|fault| fault.kind.name()));
        }
        check(&generate(0, Some(64))).unwrap();
        assert_eq!(Vec::from_iter(sizes), [2, 3, 4, 5]);
        let expected = ["crash", "cut", "flap", "leave", "pause", "store-away"];
        assert_eq!(Vec::from_iter(kinds), expected);
    }
}
