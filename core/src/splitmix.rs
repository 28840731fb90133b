//! SplitMix64 (Steele, Lea, Flood 2014): equal seeds give equal numbers, in every release.

/// The increment of the state for each number.
const STEP: u64 = 0x9e37_79b9_7f4a_7c15;

/// The number that follows from a state: a bijection, so that only equal states give equal numbers.
#[must_use]
pub const fn mix(state: u64) -> u64 {
    let z = state.wrapping_add(STEP);
    let z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    z ^ (z >> 31)
}

/// A stream of numbers; it begins with its seed as its state.
#[derive(Clone, Debug)]
pub struct SplitMix64(pub u64);

impl SplitMix64 {
    /// The next number.
    pub const fn next(&mut self) -> u64 {
        let number = mix(self.0);
        self.0 = self.0.wrapping_add(STEP);
        number
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn matches_published_numbers() {
        let mut zero = SplitMix64(0);
        assert_eq!(zero.next(), 0xe220_a839_7b1d_cdaf);
        assert_eq!(zero.next(), 0x6e78_9e6a_a1b9_65f4);
        assert_eq!(zero.next(), 0x06c4_5d18_8009_454f);
        let mut other = SplitMix64(1_234_567);
        assert_eq!(other.next(), 6_457_827_717_110_365_317);
        assert_eq!(other.next(), 3_203_168_211_198_807_973);
    }
}
