//! The time that calls, responses and notifications travel between a distant store and its clients.

use crate::env::random::Random;
use crate::schedule::distance::Distance;
use crate::schedule::model::{At, Schedule};
use doyen_core::time::Time;
use std::time::Duration;

#[derive(Debug)]
pub(crate) struct StoreDistance {
    /// In order of time.
    steps: Vec<Distance>,
    heal: At,
}

impl StoreDistance {
    pub(crate) fn new(schedule: &Schedule) -> Self {
        Self {
            steps: schedule.distances(),
            heal: schedule.phases.heal,
        }
    }

    /// The delay of a message that is sent now. Without a distance, no random number is drawn.
    pub(super) fn one_way(&self, now: Time, random: &mut Random) -> Duration {
        let has_come = |at: At| Time::ZERO.after(at.duration()) <= now;
        match self.steps.iter().rfind(|step| has_come(step.at)) {
            Some(step) if !has_come(self.heal) => {
                (step.round_trip.duration() + random.up_to(step.jitter.duration())) / 2
            }
            _ => Duration::ZERO,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::schedule::format::read;

    #[test]
    fn follows_schedule_until_heal() {
        let golden = include_str!("../../../tests/golden/format-1-distance.toml");
        let distance = StoreDistance::new(&read("a.toml", golden).unwrap());
        let mut random = Random::new(1);
        for (second, min, max) in [(9, 0, 0), (10, 85, 85), (20, 300, 349), (30, 0, 0)] {
            let now = Time::from_millis(second * 1_000);
            let draw = |_| distance.one_way(now, &mut random).as_millis();
            let mut delays: Vec<_> = (0..1_000).map(draw).collect();
            delays.sort_unstable();
            assert_eq!((delays[0], delays[999]), (min, max), "at {second} s");
        }
    }
}
