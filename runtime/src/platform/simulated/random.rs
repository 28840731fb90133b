//! A value-stable stream of random numbers.

use doyen_core::splitmix::SplitMix64;

#[derive(Clone, Debug)]
pub(super) struct Random(SplitMix64);

impl Random {
    /// An independent stream for each purpose.
    pub(super) fn new(seed: u64, purpose: u64) -> Self {
        let mut mixed = SplitMix64(seed ^ purpose.wrapping_mul(0xd134_2543_de82_ef95));
        mixed.next();
        Self(mixed)
    }

    pub(super) fn next(&mut self) -> u64 {
        self.0.next()
    }

    /// A number in `low..high`, or `low` if that range is empty.
    pub(super) fn between(&mut self, low: u64, high: u64) -> u64 {
        let span = high.saturating_sub(low).max(1);
        low.saturating_add(self.next().checked_rem(span).unwrap_or(0))
    }
}
