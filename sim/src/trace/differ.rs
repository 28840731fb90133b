//! Finds the first observation in which two runs that should be equal differ.
//!
//! Checkpoints narrow it to a window. Both runs are then repeated, and only that window is
//! recorded.

use super::observation::{Observation, Sink};
use super::trail::Trail;
use doyen_core::time::Time;

/// The observations from one checkpoint to the next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Window {
    /// The number of its first observation, counted from 0.
    pub from: u64,
    /// The number of the first observation after it.
    pub to: u64,
}

/// The first observation that differs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Difference {
    /// Its number, counted from 0.
    pub number: u64,
    /// The first run's observation; `None` if that run had ended.
    pub one: Option<String>,
    /// The second run's observation; `None` if that run had ended.
    pub other: Option<String>,
}

/// The first window in which two trails differ; `None` if they are equal.
#[must_use]
pub fn window(first: &Trail, other: &Trail) -> Option<Window> {
    let pairs = first.checkpoints.iter().zip(&other.checkpoints);
    let equal = pairs.take_while(|(a, b)| a == b).count();
    if equal == first.checkpoints.len() && equal == other.checkpoints.len() {
        return None;
    }
    let before = equal
        .checked_sub(1)
        .and_then(|last| first.checkpoints.get(last));
    let ends = [first, other].map(|trail| {
        trail
            .checkpoints
            .get(equal)
            .map(|checkpoint| checkpoint.length)
    });
    let from = before.map_or(0, |last| last.length);
    let to = ends.into_iter().flatten().max().unwrap_or(from);
    Some(Window { from, to })
}

/// Records one window of a run as text.
#[derive(Clone, Debug)]
pub struct Scribe {
    window: Window,
    length: u64,
    /// The observations of the window, one per line.
    pub lines: Vec<String>,
}

impl Window {
    /// The window that covers a whole run.
    pub const ALL: Self = Self {
        from: 0,
        to: u64::MAX,
    };
}

impl Scribe {
    /// A recorder for this window.
    #[must_use]
    pub const fn new(window: Window) -> Self {
        Self {
            window,
            length: 0,
            lines: Vec::new(),
        }
    }
}

impl Sink for Scribe {
    fn seen(&mut self, at: Time, observation: &Observation<'_>) {
        if (self.window.from..self.window.to).contains(&self.length) {
            self.lines.push(line(at, observation));
        }
        self.length += 1;
    }

    fn is_settled(&self) -> bool {
        false
    }
}

/// Formats an observation as one line.
#[must_use]
pub fn line(at: Time, observation: &Observation<'_>) -> String {
    match observation {
        // The store's content is omitted: the changed keys are enough.
        Observation::Store(written) => format!(
            "{at} Store {{ by: {}, outcome: {:?}, told: {}, stamp: {:?}, {:?} }}",
            written.by, written.outcome, written.told, written.stamp, written.transaction
        ),
        other => format!("{at} {other:?}"),
    }
}

/// The first line in which two recordings of a window differ.
#[must_use]
pub fn difference(window: Window, first: &[String], other: &[String]) -> Option<Difference> {
    let equal = first.iter().zip(other).take_while(|(a, b)| a == b).count();
    let left = first.get(equal).cloned();
    let right = other.get(equal).cloned();
    (left.is_some() || right.is_some()).then(|| Difference {
        number: window.from.saturating_add(equal as u64),
        one: left,
        other: right,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::trace::observation::NodeId;
    use crate::trace::trail::Tracker;
    use doyen_core::input::Input;

    /// A run of `length` observations, of which the one at `odd` is changed.
    fn run(length: u64, odd: u64, sink: &mut dyn FnMut(Time, &Observation<'_>)) {
        for number in 0..length {
            let observation = Observation::Input {
                node: NodeId(1),
                clock: Time::from_millis(number + u64::from(number == odd)),
                input: &Input::Timeout,
            };
            sink(Time::from_millis(number), &observation);
        }
    }

    fn compare(first: (u64, u64), other: (u64, u64)) -> Option<Difference> {
        let trail = |(length, odd)| {
            let mut tracker = Tracker::default();
            run(length, odd, &mut |at, observation| {
                tracker.seen(at, observation);
            });
            tracker.trail()
        };
        let window = window(&trail(first), &trail(other))?;
        let lines = |(length, odd)| {
            let mut scribe = Scribe::new(window);
            run(length, odd, &mut |at, observation| {
                scribe.seen(at, observation);
            });
            scribe.lines
        };
        difference(window, &lines(first), &lines(other))
    }

    #[test]
    fn names_first_differing_observation() {
        assert_eq!(compare((3_000, 9_999), (3_000, 9_999)), None);
        for odd in [0, 999, 1_000, 2_500] {
            let found = compare((3_000, 9_999), (3_000, odd)).unwrap();
            assert_eq!(found.number, odd);
            assert_ne!(found.one, found.other);
        }
    }

    #[test]
    fn shorter_run_differs_at_its_end() {
        for (short, long) in [(2_500, 2_600), (2_000, 3_000), (0, 1)] {
            let found = compare((short, 9_999), (long, 9_999)).unwrap();
            assert_eq!((found.number, found.one), (short, None));
        }
    }
}
