//! How far away a schedule's store is. Distance delays every operation, and uses no capacity. It is
//! kept in [`Schedule::rest`].

use super::check::{InvalidValue, wrong};
use super::model::{At, Schedule};
use super::path::Path;
use super::settings::config_of;
use super::tagged::is_default;
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// A list of distances to the store, each of which delays store operations.
pub(crate) const DISTANCE: &str = "store-distance";
/// The admission seats that a site must use for a distant store: half of one server's maximum (A1).
const SEATS: u32 = 128;
/// The maximum number of round trips for which a request holds its seat, and a short job its slot
/// (A2).
const ROUND_TRIPS: u32 = 8;

/// A distance delays store operations and uses no capacity. It holds until the next one, or the
/// heal. An operation, a response and a notification each take half of `round-trip`, and up to half
/// of `jitter` more.
///
/// Unlike `store-slow`, distance is not a fault, so the oracles of a load keep judging, except
/// `goodput_recovery`. They allow a request twelve round trips, and servers 12 s to learn a longer
/// distance. In one round trip they expect at most 16 requests, and one job for every eight slots
/// of a context. All other oracles treat distance like `store-slow`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
pub(crate) struct Distance {
    /// When the distance begins to apply.
    pub(crate) at: At,
    /// The time of a round trip. With `jitter` it may be at most 7/8 of `store-timeout`.
    pub(crate) round_trip: At,
    /// The maximum random addition to a round trip.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) jitter: At,
}

impl Distance {
    fn longest(&self) -> Duration {
        self.round_trip.duration() + self.jitter.duration()
    }
}

impl Schedule {
    pub(crate) fn distances(&self) -> Vec<Distance> {
        self.section(DISTANCE).ok().flatten().unwrap_or_default()
    }

    /// The maximum delay that distance adds to a store operation.
    pub(crate) fn longest_round_trip(&self) -> Duration {
        let longest = self.distances().iter().map(Distance::longest).max();
        longest.unwrap_or_default()
    }

    /// The times at which the shortest or the longest round trip grows.
    pub(crate) fn distance_increases(&self) -> Vec<Duration> {
        let mut previous = Distance::default();
        let mut increases = Vec::new();
        for distance in self.distances() {
            if distance.round_trip > previous.round_trip || distance.longest() > previous.longest()
            {
                increases.push(distance.at.duration());
            }
            previous = distance;
        }
        increases
    }

    /// The longest round trip that leaves the store an eighth of every server's `store-timeout`.
    pub(super) fn round_trip_max(&self) -> Duration {
        let servers = self.servers.iter();
        let configs = servers.filter_map(|server| config_of(self, Some(server)).ok());
        let timeout = configs.map(|config| config.times().store_timeout()).min();
        timeout.unwrap_or_default() / 8 * 7
    }
}

/// The requests per second that this many seats or job slots can serve at this round trip.
pub(crate) fn rate_through(places: u32, round_trip: Duration) -> u64 {
    let held = round_trip.as_micros() * u128::from(ROUND_TRIPS);
    let rate = (u128::from(places) * 1_000_000).checked_div(held);
    rate.and_then(|rate| u64::try_from(rate).ok())
        .unwrap_or(u64::MAX)
}

/// The requests per second that a site must serve at this round trip, if its store has the
/// capacity.
pub(crate) fn promised_rate(round_trip: Duration) -> u64 {
    rate_through(SEATS, round_trip)
}

pub(super) fn check(schedule: &Schedule) -> Result<(), InvalidValue> {
    let distances: Vec<Distance> = schedule.section(DISTANCE)?.unwrap_or_default();
    let mut previous = None;
    for (index, distance) in distances.iter().enumerate() {
        let path = |key| Path::element(DISTANCE, index, key);
        if previous >= Some(distance.at) || distance.at >= schedule.phases.heal {
            let what = "expected a time after the previous element's, and before `phases.heal`";
            return wrong(path("at"), what);
        }
        previous = Some(distance.at);
        let max = schedule.round_trip_max();
        if distance.longest() > max {
            let what = format!(
                "expected at most {max:?} with `jitter`, which is 7/8 of `store-timeout`; \
                 use the fault `store-slow` for a longer delay"
            );
            return wrong(path("round-trip"), what);
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use crate::schedule::format::read;

    #[test]
    fn errors_name_their_place() {
        let golden = include_str!("../../tests/golden/format-1-distance.toml");
        for (old, new, key) in [
            ("at = \"20s\"", "at = \"10s\"", "store-distance[1].at"),
            ("at = \"20s\"", "at = \"30s\"", "store-distance[1].at"),
            ("600ms", "601ms", "store-distance[1].round-trip"),
            ("jitter", "jiter", "store-distance"),
        ] {
            let error = read("a.toml", &golden.replace(old, new)).expect_err(new);
            assert_eq!(error.key, key, "{error}");
        }
    }
}
