//! The periods of the cleanup: keys and settings.

use crate::checks::Context;
use crate::key::{KeyDoc, Kind, key};
use crate::units::show_duration;
use doyen_core::config::CleanupTimes;
use std::time::Duration;

const INTERVAL: &str = "doyen.times.cleanup-interval";
const GRACE: &str = "doyen.times.cleanup-grace";

pub(super) const KEYS: &[KeyDoc] = &[
    key(
        INTERVAL,
        Kind::Duration,
        "1h",
        "How often expired history and logs are deleted, 10s to 1h. Lower it only in a test.",
    ),
    key(
        GRACE,
        Kind::Duration,
        "24h",
        "How long idempotency keys and unreferenced objects stay, 30s to 24h. Lower it only in a \
         test.",
    ),
];

pub(crate) fn read(context: &mut Context<'_>) -> CleanupTimes {
    let mut times = CleanupTimes::default();
    let risk = "a request that takes longer can lose a binary that is deleted meanwhile";
    times.interval = shortened(context, INTERVAL, 10, times.interval, risk);
    let risk = "a request that is repeated later runs again, and an application's files expire";
    times.grace = shortened(context, GRACE, 30, times.grace, risk);
    times
}

fn shortened(
    context: &mut Context<'_>,
    key: &str,
    seconds_min: u64,
    usual: Duration,
    risk: &str,
) -> Duration {
    let time = context.values.time(key);
    if !(Duration::from_secs(seconds_min)..=usual).contains(&time) {
        let found = show_duration(time);
        let max = show_duration(usual);
        context.refuse(
            key,
            format!("found {found}, expected {seconds_min}s to {max}"),
        );
        return usual;
    }
    if time < usual {
        context.note(key, &format!("this value is for tests: {risk}"));
    }
    time
}
