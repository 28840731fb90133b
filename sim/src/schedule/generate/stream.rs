//! The generator's random streams, whose values are the same in every release. Each purpose has its
//! own stream, so an extra draw for one purpose does not shift the others.

use crate::fnv::fnv;
use crate::schedule::model::At;
use doyen_core::splitmix::{SplitMix64, mix};

/// A stream of random numbers.
#[derive(Clone, Debug)]
pub(super) struct Stream(SplitMix64);

impl Stream {
    /// The stream of a purpose, for a seed.
    pub(super) fn of(seed: u64, purpose: &str) -> Self {
        // Mixing makes the streams of adjacent seeds unrelated.
        Self(SplitMix64(mix(seed ^ fnv(purpose))))
    }

    pub(super) fn next(&mut self) -> u64 {
        self.0.next()
    }

    /// A number below `limit`; 0 if `limit` is 0.
    pub(super) fn below(&mut self, limit: u64) -> u64 {
        let wide = u128::from(self.next()).wrapping_mul(u128::from(limit)) >> 64;
        u64::try_from(wide).unwrap_or_default()
    }

    /// An index below `len`; 0 if `len` is 0.
    pub(super) fn index(&mut self, len: usize) -> usize {
        let limit = u64::try_from(len).unwrap_or(u64::MAX);
        usize::try_from(self.below(limit)).unwrap_or_default()
    }

    /// A number from `min` to `max`, inclusive.
    pub(super) fn between(&mut self, min: u64, max: u64) -> u64 {
        let span = max.saturating_sub(min).saturating_add(1);
        min.saturating_add(self.below(span))
    }

    /// As [`Self::between`].
    pub(super) fn between_u32(&mut self, min: u32, max: u32) -> u32 {
        let number = self.between(u64::from(min), u64::from(max));
        u32::try_from(number).unwrap_or(max)
    }

    /// True with this probability, in percent.
    pub(super) fn percent(&mut self, percent: u64) -> bool {
        self.below(100) < percent
    }

    /// A random element; `None` if there is none.
    pub(super) fn pick<'a, T>(&mut self, all: &'a [T]) -> Option<&'a T> {
        let index = self.index(all.len());
        all.get(index)
    }

    /// A random element, chosen by weight; `None` if all weights are 0.
    pub(super) fn weighted<T: Copy>(&mut self, all: &[(T, u32)]) -> Option<T> {
        let total: u64 = all.iter().map(|(_, weight)| u64::from(*weight)).sum();
        let mut left = self.below(total);
        for (item, weight) in all {
            let weight = u64::from(*weight);
            if left < weight {
                return Some(*item);
            }
            left = left.saturating_sub(weight);
        }
        None
    }

    /// A time from `min` to `max`, in whole milliseconds.
    pub(super) fn time(&mut self, min: At, max: At) -> At {
        let millis = self.between(min.0 / 1_000, max.0 / 1_000);
        At::from_millis(millis)
    }

    /// A duration from `min` to `max` with a log-uniform distribution: 100 to 200 ms is as
    /// likely as 10 to 20 s.
    pub(super) fn span(&mut self, min: At, max: At) -> At {
        let low = (min.0 / 1_000).max(1);
        let high = (max.0 / 1_000).max(low);
        let octaves = high.checked_div(low).unwrap_or(1).max(1).ilog2();
        let octave = self.between_u32(0, octaves);
        let base = low.saturating_mul(1_u64 << octave.min(40));
        At::from_millis(base.saturating_add(self.below(base)).min(high))
    }

    /// Shuffles the elements (Fisher–Yates).
    pub(super) fn shuffle<T>(&mut self, all: &mut [T]) {
        for last in (1..all.len()).rev() {
            let other = self.index(last.saturating_add(1));
            all.swap(last, other);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn draws_cover_exactly_their_range() {
        let mut stream = Stream::of(7, "test");
        let mut seen = [0_u32; 3];
        for _ in 0..1_000 {
            seen[stream.index(3)] += 1;
            let span = stream.span(At::from_millis(100), At::from_secs(30));
            assert!(span >= At::from_millis(100) && span <= At::from_secs(30));
            assert_eq!(
                stream.weighted(&[("never", 0), ("always", 2)]),
                Some("always")
            );
        }
        assert!(seen.iter().all(|count| *count > 250), "{seen:?}");
        assert_eq!(stream.weighted(&[("never", 0)]), None);
        assert_eq!((stream.below(0), stream.pick::<u8>(&[])), (0, None));
    }
}
