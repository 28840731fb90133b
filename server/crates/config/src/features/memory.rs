//! The memory budget of requests: its key and its default.

use crate::checks::Context;
use crate::key::Kind::Size;
use crate::key::{KeyDoc, key};
use doyen_support::memory_limit;

pub const REQUEST_MEMORY: &str = "doyen.request-memory";
/// The largest piece of a query's rows fits.
const BYTES_MIN: u64 = 40 << 20;
/// The drivers on a server's host share its memory.
const DEFAULT_BYTES_MAX: u64 = 512 << 20;

pub(super) const KEYS: &[KeyDoc] = &[key(
    REQUEST_MEMORY,
    Size,
    "0",
    "Memory for the bodies and responses of all requests at one server, at least 40m. With 0 it is \
     half of what the process may use, and at most 512m.",
)];

/// The configured budget, if there is one.
#[derive(Clone, Copy, Debug, Default)]
pub struct RequestMemory(Option<u64>);

impl RequestMemory {
    pub fn bytes(self) -> usize {
        let half = || memory_limit::bytes().unwrap_or(u64::MAX) / 2;
        let bytes = self
            .0
            .unwrap_or_else(|| half().clamp(BYTES_MIN, DEFAULT_BYTES_MAX));
        usize::try_from(bytes).unwrap_or(usize::MAX)
    }
}

pub(crate) fn read(context: &mut Context<'_>) -> RequestMemory {
    let bytes = context.values.size(REQUEST_MEMORY);
    if (1..BYTES_MIN).contains(&bytes) {
        context.refuse(
            REQUEST_MEMORY,
            format!("found {bytes} bytes, expected at least 40m, or 0"),
        );
    }
    RequestMemory((bytes > 0).then_some(bytes))
}
