//! Placement and shutdown of drivers, and time limits of contexts.

use crate::checks::Context;
use crate::key::Kind::{Choice, DurationOr, Switch};
use crate::key::{KeyDoc, key};

/// The values of `doyen.placement`.
pub(crate) const PLACEMENTS: &[&str] = &["spread", "pack", "local"];

const STOP_DRIVERS: &str = "doyen.stop-drivers";
/// An image sets it, whatever file is mounted into it.
const STOP_DRIVERS_VARIABLE: &str = "DOYEN_STOP_DRIVERS";

pub(super) const KEYS: &[KeyDoc] = &[
    key(
        STOP_DRIVERS,
        Switch,
        "false",
        "Before a server exits, it stops the drivers that it launched, so that their contexts \
         restart elsewhere at once. For containers; the variable DOYEN_STOP_DRIVERS overrides it.",
    ),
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

pub(crate) fn stops_drivers(context: &mut Context<'_>) -> bool {
    let text = std::env::var(STOP_DRIVERS_VARIABLE).unwrap_or_default();
    match text.trim().to_ascii_lowercase().as_str() {
        "" => context.values.switch(STOP_DRIVERS),
        "1" => true,
        "0" => false,
        word => doyen_core::config::switch(word).unwrap_or_else(|| {
            let message =
                format!("the variable {STOP_DRIVERS_VARIABLE} is `{text}`: expected true or false");
            context.refuse(STOP_DRIVERS, message);
            false
        }),
    }
}
