//! Placement of drivers and time limits of contexts: their keys.

use crate::config::key::KeyDoc;
use crate::config::key::Kind::{Choice, DurationOr};
use crate::config::keys::key;

/// The values of `doyen.placement`.
pub(crate) const PLACEMENTS: &[&str] = &["spread", "pack", "local"];

pub(super) const KEYS: &[KeyDoc] = &[
    key(
        "spark.context-settings.doyen.placement",
        Choice(PLACEMENTS),
        "spread",
        "Which server launches a driver in client mode: spread (the one with the fewest drivers), \
         pack (the one with the most) or local (the singleton holder).",
    ),
    key(
        "spark.context-settings.doyen.idle-timeout",
        DurationOr("off"),
        "off",
        "Stop a context that has had no job for this long.",
    ),
    key(
        "spark.context-settings.doyen.max-age",
        DurationOr("off"),
        "off",
        "Stop a context of this age as soon as it has no job.",
    ),
];
