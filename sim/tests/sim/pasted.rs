//! Schedules of the corpus as tests of their own, as `doyen-sim shrink` prints them for pasting.

use crate::common;

#[test]
fn schedule_lifecycle_03_two_servers_die() {
    // The schedule is in tests/corpus/lifecycle-03-two-servers-die.toml with its story.
    common::check_schedule("lifecycle-03-two-servers-die");
}

#[test]
fn schedule_singleton_h02_loser_stops_late() {
    // The schedule is in tests/corpus/singleton-h02-loser-stops-late.toml with its story.
    common::check_schedule("singleton-h02-loser-stops-late");
}

#[test]
#[should_panic(expected = "tests/corpus/never-found.toml")]
fn missing_schedule_is_named() {
    common::check_schedule("never-found");
}
