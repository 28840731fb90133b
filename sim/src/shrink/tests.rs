//! Shrinking against made-up failures, whose smallest schedule is known.

use super::*;
use crate::coverage::CoveragePoint;
use crate::schedule::generate::generate;
use crate::schedule::generate::profile::ValidProfile;
use crate::schedule::model::{Fault, FaultKind};

fn crashes(schedule: &Schedule) -> usize {
    let is_crash = |fault: &&Fault| matches!(fault.kind, FaultKind::Crash { .. });
    schedule.faults.iter().filter(is_crash).count()
}

/// A generated schedule with at least so many crashes.
fn with_crashes(count: usize) -> Schedule {
    (0..)
        .map(|seed| generate(seed, &ValidProfile::default()))
        .find(|schedule| crashes(schedule) >= count && schedule.servers.len() >= 3)
        .expect("the generator makes crashes")
}

#[test]
fn keeps_only_relevant_faults() {
    let shrunk = shrink(&with_crashes(1), 10_000, &mut |schedule| {
        crashes(schedule) > 0
    });
    let schedule = shrunk.schedule;
    assert_eq!(schedule.faults.len(), 1);
    assert_eq!(schedule.faults[0].at.0 % 10_000_000, 0, "at a round time");
    assert_eq!(schedule.faults[0].until, None);
    // A driver that crashes needs its context.
    assert!(schedule.workload.len() <= 1, "{schedule:?}");
    assert_eq!(schedule.servers.len(), 1);
    assert!(schedule.settings.is_empty());
    assert!(!shrunk.ended_early);
}

#[test]
fn what_the_failure_needs_is_kept() {
    let needs = |schedule: &Schedule| crashes(schedule) > 0 && schedule.servers.len() > 1;
    let shrunk = shrink(&with_crashes(1), 10_000, &mut |schedule| needs(schedule));
    assert!(needs(&shrunk.schedule));
    assert_eq!(shrunk.schedule.servers.len(), 2);
}

#[test]
fn drops_needless_targets() {
    let text = r#"format = 1
        rules = 1
        seed = 1
        servers = [{ name = "s1", seed-list = ["s1", "s4"] }, { name = "s2" }, { name = "s3" }, { name = "s4" }]
        workload = [{ at = "0s", of = "s4", ask = "create-context", context = "c1" }]
        faults = [{ at = "10s", kind = "cut", topology.sides = [["s1", "s3", "driver-of(c1)"], ["s2", "s4"]] }]"#;
    let schedule = crate::schedule::format::read("named", text).unwrap();
    let needs = |schedule: &Schedule| !schedule.faults.is_empty() && !schedule.workload.is_empty();
    let mut shrunk = shrink(&schedule, 10_000, &mut |schedule| needs(schedule)).schedule;
    let names: Vec<_> = shrunk
        .servers
        .iter()
        .map(|server| server.name.as_str())
        .collect();
    assert!(names.len() <= 2, "{names:?}");
    let sides = shrunk.faults[0].kind.lists_mut();
    assert!(sides.iter().all(|side| side.len() == 1), "{sides:?}");
}

#[test]
fn drops_expected_coverage() {
    let mut schedule = with_crashes(1);
    schedule.happens = vec![CoveragePoint::Replaced];
    schedule.never = vec![CoveragePoint::LeftOut];
    let shrunk = shrink(&schedule, 10, &mut |schedule| crashes(schedule) > 0).schedule;
    assert!(shrunk.happens.is_empty() && shrunk.never.is_empty());
}

#[test]
fn respects_run_limit() {
    let mut runs = 0;
    let shrunk = shrink(&with_crashes(1), 7, &mut |schedule| {
        runs += 1;
        crashes(schedule) > 0
    });
    assert_eq!((runs, shrunk.runs, shrunk.ended_early), (7, 7, true));
    assert!(crashes(&shrunk.schedule) > 0);
}
