//! Value-stable streams of random numbers, one for each purpose and node: a seed means the same in
//! every release and on every machine.
//!
//! The generator is SplitMix64.

use crate::fnv::fnv;
use doyen_core::splitmix::{SplitMix64, mix};
use std::collections::BTreeMap;
use std::time::Duration;

/// The purpose of a stream. An extra draw for one purpose changes no other purpose's numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Purpose {
    /// The ids of incarnations, context operations, jobs and clusters.
    Identity,
    /// The latency of packets on each link.
    Latency,
    /// Which packets are lost, duplicated or reordered on each link.
    Loss,
    /// The delays of a process's outputs and timers.
    Host,
    /// The initial values of clocks.
    Clock,
    /// The store's latency, and the fate of its responses.
    Store,
    /// The duration and the failures of launches.
    Launch,
    /// The delays of engines and their jobs.
    Engine,
    /// The latency of clients' requests.
    Client,
    /// The random choices within faults.
    Fault,
}

impl Purpose {
    /// Its name in a schedule's `seeds`.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Identity => "identity",
            Self::Latency => "latency",
            Self::Loss => "loss",
            Self::Host => "host",
            Self::Clock => "clock",
            Self::Store => "store",
            Self::Launch => "launch",
            Self::Engine => "engine",
            Self::Client => "client",
            Self::Fault => "fault",
        }
    }
}

/// Every purpose, in the order of its declaration.
pub const PURPOSES: [Purpose; 10] = [
    Purpose::Identity,
    Purpose::Latency,
    Purpose::Loss,
    Purpose::Host,
    Purpose::Clock,
    Purpose::Store,
    Purpose::Launch,
    Purpose::Engine,
    Purpose::Client,
    Purpose::Fault,
];

/// The root seeds of a run's streams.
#[derive(Clone, Debug)]
pub struct Streams {
    roots: [u64; PURPOSES.len()],
}

impl Streams {
    /// The streams of this seed; `seeds` replaces it for single purposes, by name.
    #[must_use]
    pub fn new(seed: u64, seeds: &BTreeMap<String, u64>) -> Self {
        let of = |purpose: Purpose| {
            let root = seeds.get(purpose.name()).copied().unwrap_or(seed);
            mix(root ^ fnv(purpose.name()))
        };
        Self {
            roots: PURPOSES.map(of),
        }
    }

    /// The stream of a purpose for one node, or one link: `of` and `to` are its ends.
    #[must_use]
    pub fn stream(&self, purpose: Purpose, of: u64, to: u64) -> Random {
        let index = PURPOSES.iter().position(|other| *other == purpose);
        let root = index.map_or(0, |index| self.roots[index]);
        Random::new(mix(mix(root.wrapping_add(of)).wrapping_add(to)))
    }
}

/// One stream.
#[derive(Clone, Debug)]
pub struct Random(SplitMix64);

impl Random {
    /// The stream that begins with this seed.
    #[must_use]
    pub const fn new(seed: u64) -> Self {
        Self(SplitMix64(seed))
    }

    /// The next number.
    pub const fn next(&mut self) -> u64 {
        self.0.next()
    }

    /// A number below `limit`, or 0 if that is 0.
    pub fn below(&mut self, limit: u64) -> u64 {
        // The high half of a 128-bit product: nearly even, without a division.
        let product = u128::from(self.next()) * u128::from(limit);
        u64::try_from(product >> 64).unwrap_or(0)
    }

    /// A duration of at least `low` and less than `high` microseconds, in whole nanoseconds.
    pub fn micros(&mut self, low: u64, high: u64) -> Duration {
        let span = high.saturating_sub(low).saturating_mul(1_000);
        Duration::from_nanos(low.saturating_mul(1_000).saturating_add(self.below(span)))
    }

    /// A duration below this one.
    pub fn up_to(&mut self, limit: Duration) -> Duration {
        let nanos = u64::try_from(limit.as_nanos()).unwrap_or(u64::MAX);
        Duration::from_nanos(self.below(nanos))
    }

    /// True with this probability per thousand.
    pub fn permille(&mut self, of_thousand: u32) -> bool {
        self.below(1_000) < u64::from(of_thousand)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn streams_are_distinct_and_stable() {
        let streams = Streams::new(42, &BTreeMap::new());
        let mut seen = Vec::new();
        for purpose in PURPOSES {
            for node in 0..3 {
                seen.push(streams.stream(purpose, node, 0).next());
            }
        }
        let first = seen.clone();
        seen.sort_unstable();
        seen.dedup();
        assert_eq!(seen.len(), first.len(), "no two streams begin alike");
        assert_eq!(streams.stream(Purpose::Store, 1, 2).next(), VECTOR);
    }

    const VECTOR: u64 = 10_797_502_879_645_084_629;

    #[test]
    fn seed_override_affects_one_purpose() {
        let plain = Streams::new(42, &BTreeMap::new());
        let other = Streams::new(42, &BTreeMap::from([("store".to_owned(), 7)]));
        for purpose in PURPOSES {
            let same = plain.stream(purpose, 1, 0).next() == other.stream(purpose, 1, 0).next();
            assert_eq!(same, purpose != Purpose::Store, "{}", purpose.name());
        }
    }

    #[test]
    fn numbers_stay_below_limit() {
        let mut random = Random::new(1);
        for limit in [0, 1, 2, 7, 1_000, u64::MAX] {
            for _ in 0..1_000 {
                let number = random.below(limit);
                assert!(number < limit.max(1), "{number} of {limit}");
            }
        }
    }
}
