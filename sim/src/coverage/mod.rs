//! Coverage points: situations that a run can reach, and how often it did. A suite that never
//! reaches one does not test it.

pub(crate) mod checks;
mod restarts;
mod tracker;

pub use crate::schedule::coverage_point::CoveragePoint;
pub use tracker::Tracker;

#[doc(hidden)]
pub use crate::compat::in_coverage::*;

/// How often each coverage point was reached, in one run or many.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Counters {
    counts: Vec<u64>,
    /// How often each check of the oracles was judged and excused.
    pub(crate) checks: checks::Checks,
}

impl Default for Counters {
    fn default() -> Self {
        Self {
            counts: vec![0; CoveragePoint::ALL.len()],
            checks: checks::Checks::default(),
        }
    }
}

impl Counters {
    /// How often this point was reached.
    #[must_use]
    pub fn of(&self, point: CoveragePoint) -> u64 {
        self.counts.get(point as usize).copied().unwrap_or_default()
    }

    /// Counts this point once.
    pub fn note(&mut self, point: CoveragePoint) {
        self.add(point, 1);
    }

    /// Counts this point several times.
    pub(crate) fn add(&mut self, point: CoveragePoint, times: u64) {
        if let Some(count) = self.counts.get_mut(point as usize) {
            *count = count.saturating_add(times);
        }
    }

    /// Adds the counts of another run.
    pub fn merge(&mut self, other: &Self) {
        self.checks.merge(&other.checks);
        for (count, more) in self.counts.iter_mut().zip(&other.counts) {
            *count = count.saturating_add(*more);
        }
    }

    /// The points that were never reached.
    pub fn never(&self) -> impl Iterator<Item = CoveragePoint> + '_ {
        CoveragePoint::ALL
            .iter()
            .copied()
            .filter(|point| self.of(*point) == 0)
    }

    /// All counts, by name.
    pub fn iter(&self) -> impl Iterator<Item = (&'static str, u64)> + '_ {
        CoveragePoint::ALL
            .iter()
            .map(|point| (point.word(), self.of(*point)))
    }
}

#[cfg(test)]
mod tests;
