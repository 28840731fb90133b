//! Whom a member monitors, and Akka's phi accrual failure detector in whole milliseconds.

use super::gossip::{Gossip, MemberId};
use super::settings::Settings;
use doyen_core::splitmix::mix;
use doyen_core::time::Time;
use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

/// Phi reaches spark-jobserver's threshold, 12, at this many thousandths of a standard deviation.
const THRESHOLD_DEVIATIONS: u128 = 6_292;
/// Akka's `min-std-deviation`.
const DEVIATION_MS_MIN: u128 = 100;
/// Akka's `max-sample-size`.
const SAMPLES_MAX: usize = 1_000;
/// Akka's `expected-response-after`: a member that never responds gets a first heartbeat this late.
const EXPECTED_RESPONSE_AFTER: Duration = Duration::from_secs(1);

/// The detectors of one member.
#[derive(Debug, Default)]
pub(super) struct Monitor {
    detectors: BTreeMap<MemberId, Detector>,
}

impl Monitor {
    /// The members that get a heartbeat now: those next in the ring, and former ones that are still
    /// suspected.
    pub(super) fn receivers(
        &mut self,
        now: Time,
        me: MemberId,
        gossip: &Gossip,
        settings: &Settings,
    ) -> Vec<MemberId> {
        let ring = next_in_ring(me, gossip, settings.monitored_by);
        self.detectors.retain(|id, detector| {
            ring.contains(id) || (gossip.members.contains_key(id) && detector.suspects(now))
        });
        for id in ring {
            let detector = || Detector::new(now, settings);
            self.detectors.entry(id).or_insert_with(detector);
        }
        self.detectors.keys().copied().collect()
    }

    pub(super) fn responded(&mut self, now: Time, member: MemberId) {
        if let Some(detector) = self.detectors.get_mut(&member) {
            detector.heartbeat(now);
        }
    }

    pub(super) fn suspects(&self, now: Time, member: MemberId) -> bool {
        let detector = self.detectors.get(&member);
        detector.is_some_and(|detector| detector.suspects(now))
    }
}

/// The next `count` reachable members in the ring, and the unreachable ones among the first `count`.
fn next_in_ring(me: MemberId, gossip: &Gossip, count: usize) -> Vec<MemberId> {
    let place = |id: &MemberId| mix((u64::from(id.node.0) << 32) | u64::from(id.incarnation));
    let others = gossip.members.keys().copied().filter(|id| *id != me);
    let mut ring: Vec<MemberId> = others.collect();
    if ring.len() <= count {
        return ring;
    }
    ring.sort_by_key(|id| place(id).wrapping_sub(place(&me)));
    let unreachable = gossip.unreachable(me);
    let mut taken = 0;
    let mut reachable = 0;
    ring.retain(|id| {
        let is_reachable = !unreachable.contains(id);
        let takes = reachable < count && (is_reachable || taken < count);
        taken += usize::from(takes);
        reachable += usize::from(takes && is_reachable);
        takes
    });
    ring
}

#[derive(Debug)]
struct Detector {
    last: Time,
    acceptable_pause_ms: u128,
    intervals_ms: VecDeque<u128>,
    sum: u128,
    sum_of_squares: u128,
}

impl Detector {
    fn new(now: Time, settings: &Settings) -> Self {
        let mut detector = Self {
            last: now.after(EXPECTED_RESPONSE_AFTER),
            acceptable_pause_ms: settings.acceptable_pause.as_millis(),
            intervals_ms: VecDeque::new(),
            sum: 0,
            sum_of_squares: 0,
        };
        let estimate = settings.heartbeat_interval.as_millis();
        detector.sample(estimate - estimate / 4);
        detector.sample(estimate + estimate / 4);
        detector
    }

    fn heartbeat(&mut self, now: Time) {
        // The first response has no interval, and an outage must not distort the statistics.
        if now >= self.last && !self.suspects(now) {
            self.sample(now.since(self.last).as_millis());
        }
        self.last = now;
    }

    fn sample(&mut self, interval_ms: u128) {
        if self.intervals_ms.len() == SAMPLES_MAX
            && let Some(oldest) = self.intervals_ms.pop_front()
        {
            self.sum -= oldest;
            self.sum_of_squares -= oldest * oldest;
        }
        self.intervals_ms.push_back(interval_ms);
        self.sum += interval_ms;
        self.sum_of_squares += interval_ms * interval_ms;
    }

    fn suspects(&self, now: Time) -> bool {
        let silence_ms = now.since(self.last).as_millis();
        silence_ms > self.acceptable_pause_ms && silence_ms >= self.silence_ms_max()
    }

    /// The silence at which phi reaches the threshold.
    fn silence_ms_max(&self) -> u128 {
        let count = self.intervals_ms.len() as u128;
        let deviation = (count * self.sum_of_squares - self.sum * self.sum).isqrt() / count;
        let margin = deviation.max(DEVIATION_MS_MIN) * THRESHOLD_DEVIATIONS / 1_000;
        self.sum / count + self.acceptable_pause_ms + margin
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::classic::gossip::Observation;
    use crate::classic::gossip::tests::id;
    use doyen_core::config::Config;
    use doyen_core::identity::Role;

    /// Phi as Akka computes it, with the default pause of 3 s.
    fn phi(silence: f64, mean: f64, deviation: f64) -> f64 {
        let y = (silence - mean - 3_000.0) / deviation;
        let e = (-y * (1.5976 + 0.070_566 * y * y)).exp();
        -(e / (1.0 + e)).log10()
    }

    #[test]
    fn suspects_at_phi_twelve() {
        let mut detector = Detector::new(Time::ZERO, &Settings::of(&Config::new(Vec::new())));
        assert_eq!(detector.silence_ms_max(), 5_573);
        assert!((phi(5_573.0, 1_000.0, 250.0) - 12.0).abs() < 0.05);
        for second in 0..2_000 {
            detector.heartbeat(Time::from_millis(second * 1_000));
        }
        assert_eq!(detector.silence_ms_max(), 4_629);
        assert!((phi(4_629.0, 1_000.0, 100.0) - 12.0).abs() < 0.05);
        assert!(detector.suspects(Time::from_millis(2_300_000)));
        detector.heartbeat(Time::from_millis(2_300_000));
        assert_eq!(detector.silence_ms_max(), 4_629, "an outage is no sample");
    }

    #[test]
    fn unreachable_neighbour_is_not_counted() {
        let mut gossip = Gossip::default();
        (0..8).for_each(|node| gossip.add(id(node), Role::Server));
        let before = next_in_ring(id(0), &gossip, 3);
        assert_eq!(before.len(), 3);
        gossip.observe(id(0), before[0], Some(Observation::Unreachable));
        let after = next_in_ring(id(0), &gossip, 3);
        assert_eq!((after.len(), &after[..3]), (4, &before[..]));
    }
}
