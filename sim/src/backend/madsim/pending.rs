//! The outputs that a process has decided and its runtime has not begun yet.

use doyen_core::output::Output;

/// The runtime begins everything within a millisecond, as 500 seeds showed: what waited longer than
/// this was forgotten.
const BEGUN_WITHIN_NANOS: u64 = 10_000_000;

/// Commits and reads that have not been sent, effects that have not been begun.
#[derive(Debug, Default)]
pub(super) struct Pending {
    /// Each with the time since which it waits, not counting pauses.
    outputs: Vec<(u64, Output)>,
    /// Since when the process is paused.
    paused: Option<u64>,
}

/// Why something was never begun.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Why {
    /// Its process ended first.
    Lost,
    /// Its runtime had the time and did not do it.
    Forgotten,
}

impl Pending {
    pub(super) fn push(&mut self, now: u64, output: Output) {
        self.outputs.push((now, output));
    }

    /// Removes the first matching output, which the runtime has begun.
    pub(super) fn begin(&mut self, is_it: impl Fn(&Output) -> bool) -> Option<Output> {
        let at = self.outputs.iter().position(|(_, output)| is_it(output))?;
        Some(self.outputs.remove(at).1)
    }

    pub(super) fn pause(&mut self, now: u64) {
        self.paused.get_or_insert(now);
    }

    pub(super) fn resume(&mut self, now: u64) {
        if let Some(paused) = self.paused.take() {
            for (since, _) in &mut self.outputs {
                *since = now.saturating_sub(paused.saturating_sub(*since));
            }
        }
    }

    /// The incarnation has ended: returns what its runtime never began.
    pub(super) fn close(&mut self, now: u64) -> Vec<(Output, Why)> {
        let ran_until = self.paused.unwrap_or(now);
        let why = |since| match ran_until.saturating_sub(since) > BEGUN_WITHIN_NANOS {
            true => Why::Forgotten,
            false => Why::Lost,
        };
        let wanted = self.outputs.drain(..);
        wanted.map(|(since, output)| (output, why(since))).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: u64 = 1_000_000_000;

    #[test]
    fn pause_is_not_waiting() {
        let fate = |stood: std::ops::Range<u64>, ends| {
            let mut pending = Pending::default();
            pending.push(
                SECOND,
                Output::Effect(doyen_core::output::Effect::StopEngine),
            );
            pending.pause(stood.start);
            pending.resume(stood.end);
            pending.close(ends).pop().map(|(_, why)| why)
        };
        let stood = SECOND..20 * SECOND;
        let soon = stood.end + BEGUN_WITHIN_NANOS;
        assert_eq!(fate(stood.clone(), soon), Some(Why::Lost));
        assert_eq!(fate(stood, soon + 1), Some(Why::Forgotten));
        // It was decided in the turn in which its process was paused.
        assert_eq!(fate(0..20 * SECOND, soon), Some(Why::Lost));
    }
}
