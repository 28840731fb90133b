//! Logs, progress and events: keys and settings.

use crate::checks::Context;
use crate::key::Kind::{Size, Whole};
use crate::key::{KeyDoc, key};
use std::ops::RangeInclusive;

const LOG_SIZE: &str = "doyen.max-log-size";
const FOLLOWERS: &str = "doyen.max-followers";

/// A log's record lists its segments, and a record has a size limit.
const LOG_SIZES: RangeInclusive<u64> = 1 << 20..=256 << 20;

pub(super) const KEYS: &[KeyDoc] = &[
    key(
        LOG_SIZE,
        Size,
        "16m",
        "How much of the end of each job's and context's log the shared stores keep: 1m to 256m, \
         or 0 to store no logs.",
    ),
    key(
        FOLLOWERS,
        Whole(0, 1_000),
        "512",
        "Clients that may follow logs and events at one server, 0 to 1000. Further ones get 503.",
    ),
];

#[derive(Clone, Debug, Default)]
pub struct ObserveSettings {
    pub log_bytes_max: u64,
    pub followers_max: usize,
}

pub(crate) fn read(context: &mut Context<'_>) -> ObserveSettings {
    let log_bytes_max = context.values.size(LOG_SIZE);
    if log_bytes_max != 0 && !LOG_SIZES.contains(&log_bytes_max) {
        let message = format!("found {log_bytes_max} bytes, expected 1m to 256m, or 0");
        context.refuse(LOG_SIZE, message);
    }
    ObserveSettings {
        log_bytes_max,
        followers_max: usize::try_from(context.values.whole(FOLLOWERS)).unwrap_or(0),
    }
}
