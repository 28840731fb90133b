//! Gives a run a distant store and a load, before its other requests and its faults. Most of these
//! stores have spare capacity; the others are small and flooded.

use super::overload::{load, make_room, reset_limits, set_section};
use super::profile::Profile;
use super::stream::Stream;
use crate::schedule::distance::{DISTANCE, Distance, promised_rate};
use crate::schedule::load::{CAPACITY, Capacity, LOAD, Load};
use crate::schedule::model::{At, Schedule, Setting};
use std::time::Duration;

/// The contexts are running by then, at any distance.
const LOAD_BEGINS: At = At::from_secs(40);
const CHANGES_END: At = At::from_secs(52);
/// Goodput is judged again by then, after the last change.
const LOAD_ENDS: At = At::from_secs(78);
const CLIENT_TIMEOUT: At = At::from_secs(30);
/// Longer round trips would need more than the times above.
const ROUND_TRIP_MAX: Duration = Duration::from_millis(700);
/// A higher rate would only make the simulation slower.
const RATE_MAX: u64 = 60;

pub(super) fn add(schedule: &mut Schedule, profile: &Profile, stream: &mut Stream) {
    reset_limits(schedule, profile);
    if profile.leaves_open("jobs-per-context") {
        let slots = Setting::Number(128);
        schedule
            .settings
            .insert("jobs-per-context".to_owned(), slots);
    }
    make_room(schedule, At(LOAD_ENDS.0 + CLIENT_TIMEOUT.0));
    let max = schedule.round_trip_max().min(ROUND_TRIP_MAX);
    let has_room = stream.percent(75);
    let (capacity, users) = if has_room {
        set_section(schedule, DISTANCE, distances(max, stream));
        let capacity = capacity(At(stream.between(100, 500)));
        let room = promised_rate(schedule.longest_round_trip()).min(RATE_MAX);
        let rate = stream.between(room / 2, room);
        let part = stream.between(1, rate / 2);
        (capacity, [("ann", rate - part), ("bob", part)])
    } else {
        // The store's queue needs the other half of the timeout.
        set_section(schedule, DISTANCE, distances(max / 2, stream));
        let capacity = capacity(At(stream.between(2_000, 5_000)));
        let promised = capacity.promised_rate();
        let flood = promised * stream.between(3, 10);
        (capacity, [("flood", flood), ("modest", promised / 6)])
    };
    let mut loads = users.map(|(user, rate)| Load {
        at: LOAD_BEGINS,
        timeout: CLIENT_TIMEOUT,
        ..load(schedule, user, rate, LOAD_ENDS, stream)
    });
    if has_room && stream.percent(50) {
        // One user sends both loads, and the clients of the smaller one hang up early.
        loads[1] = Load {
            rate: loads[1].rate,
            timeout: At::from_millis(stream.between(100, 4_000)),
            ..loads[0].clone()
        };
    }
    set_section(schedule, CAPACITY, capacity);
    set_section(schedule, LOAD, loads);
}

const fn capacity(request: At) -> Capacity {
    Capacity {
        request,
        record: At(20),
    }
}

/// A distance from the start, and up to two changes under load.
fn distances(max: Duration, stream: &mut Stream) -> Vec<Distance> {
    let max = u64::try_from(max.as_millis()).unwrap_or_default();
    let mut times = vec![At(0)];
    for _ in 0..stream.below(3) {
        times.push(stream.time(LOAD_BEGINS, CHANGES_END));
    }
    times.sort_unstable();
    times.dedup();
    let draw = |at| {
        let longest = match stream.below(6) {
            0 => max / 100,
            1 => max,
            _ => stream.between(max / 10, max),
        };
        let jitter = if stream.percent(60) {
            stream.below(longest / 2)
        } else {
            0
        };
        Distance {
            at,
            round_trip: At::from_millis(longest - jitter),
            jitter: At::from_millis(jitter),
        }
    };
    times.into_iter().map(draw).collect()
}
