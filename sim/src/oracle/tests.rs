//! Tests of the oracles' names.

use super::support::report::violation;
use super::*;
use crate::backend::direct::Direct;
use crate::judge::Verdict;
use crate::run::report::{Standing, standing};
use crate::run::trial::trial;
use crate::schedule::format;

/// The names of the oracles in release 0.1.0.
const RELEASED: [&str; 37] = [
    "no_panic",
    "host",
    "sane_records",
    "single_effective_singleton",
    "one_cluster",
    "one_survivor",
    "no_resurrection",
    "owed",
    "hearing",
    "splits",
    "listing",
    "rightful_moves",
    "rightful_endings",
    "rightful_exits",
    "someone_survives",
    "agreement",
    "keys",
    "no_stale_effect",
    "no_double_run",
    "clocks",
    "slots",
    "no_lost_call",
    "no_lost_job",
    "read_your_writes",
    "alone",
    "fenced_drivers",
    "leaving",
    "failover",
    "taken_up",
    "prompt",
    "calm",
    "bounded",
    "newcomers",
    "says",
    "patience",
    "proof",
    "converges",
];

#[test]
fn oracles_are_named_after_modules() {
    let oracles = Oracles::default();
    let names: Vec<_> = oracles.each().map(Oracle::name).collect();
    assert_eq!(names, NAMES);
}

#[test]
fn released_names_still_resolve() {
    for name in RELEASED {
        assert!(current_names(name).next().is_some(), "{name}");
    }
    assert_eq!(current_names("no_such_oracle").next(), None);
}

#[test]
fn violation_matches_both_names_only() {
    let found = |oracle| violation(oracle, Time::ZERO, "rule", String::new());
    let downing = found("justified_downing");
    assert!(downing.is_of("justified_downing") && downing.is_of("splits"));
    assert!(!downing.is_of("no_split_brain") && !downing.is_of("one_survivor"));
    for oracle in ["guarded_writes", "guarded_decisions", "valid_records"] {
        assert!(found(oracle).is_of("sane_records"), "{oracle}");
    }
}

#[test]
fn schedule_may_expect_former_name() {
    let expecting = |oracle: &str| {
        let text = "format = 1\nrules = 1\nseed = 1\nservers = [{ name = \"s1\" }]\n";
        format::read(
            "a.toml",
            &format!("{text}expect.violation = \"{oracle}\"\n"),
        )
        .unwrap()
    };
    let mut run = trial(&Direct, &expecting("splits")).unwrap();
    let found = violation("justified_downing", Time::ZERO, "hasty", String::new());
    run.verdict = Verdict::Violation(found);
    let run = Ok(run);
    for (name, is_expected) in [
        ("splits", true),
        ("justified_downing", true),
        ("calm", false),
    ] {
        let standing = standing(&expecting(name), &run);
        assert_eq!(standing == Standing::AsExpected, is_expected, "{name}");
    }
}
