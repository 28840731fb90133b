//! The corpus: named schedules in `tests/corpus`, each with its story. All are in canonical form,
//! and those that are not waiting end as expected.

use doyen_sim::backend::direct::Direct;
use doyen_sim::run::report::{Standing, standing};
use doyen_sim::run::trial::trial;
use doyen_sim::schedule::fairness;
use doyen_sim::schedule::format::{read, write};
use doyen_sim::schedule::model::{self, Expect, Schedule};
use std::collections::BTreeSet;
use std::fs;

const FOLDER: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../tests/corpus");

/// Rules of the protocol that must have a schedule, by the start of its name.
const RULES: [&str; 15] = [
    "rule-w3-",
    "rule-f2-joiner-",
    "rule-f2-an-",
    "rule-f4-",
    "rule-r3-",
    "rule-r4-",
    "rule-r5-",
    "rule-s2-",
    "rule-s5-",
    "rule-c4-",
    "rule-e2-",
    "rule-e3-",
    "rule-e4-",
    "rule-e7-",
    "rule-e8-",
];

fn corpus() -> Vec<(String, String, Schedule)> {
    let mut all: Vec<_> = fs::read_dir(FOLDER)
        .unwrap()
        .map(|entry| entry.unwrap().path())
        .filter(|path| path.extension().is_some_and(|end| end == "toml"))
        .map(|path| {
            let text = fs::read_to_string(&path).unwrap();
            let schedule = read(&path.display().to_string(), &text).unwrap();
            let stem = path.file_stem().unwrap().to_string_lossy().into_owned();
            (stem, text, schedule)
        })
        .collect();
    all.sort_by(|(first, ..), (other, ..)| first.cmp(other));
    all
}

#[test]
fn name_story_and_canonical_form() {
    for (stem, text, schedule) in corpus() {
        assert_eq!(schedule.name, stem);
        assert_eq!(
            write(&schedule).unwrap(),
            text,
            "{stem} is not in canonical form"
        );
        // Each is run again under today's rules, so it may name older ones.
        assert!(schedule.rules <= model::RULES, "{stem}");
        assert!(!schedule.story.is_empty(), "{stem} has no story");
        if let Expect::Waiting(reason) = &schedule.expect {
            assert!(!reason.is_empty(), "{stem}");
        }
        if is_of_a_family(&stem) {
            let compared = if stem.starts_with("rule-") {
                "Without the rule: "
            } else {
                "Reference: "
            };
            for word in [compared, "\nOurs: "] {
                assert!(schedule.story.contains(word), "{stem}: no `{word}`");
            }
            assert_eq!(
                schedule.phases.end,
                fairness::end(&schedule),
                "{stem}: its end is unfair"
            );
        }
    }
}

fn is_of_a_family(stem: &str) -> bool {
    ["lifecycle-", "seed-join-", "sbr-", "singleton-", "rule-"]
        .iter()
        .any(|family| stem.starts_with(family))
}

/// A story is prose. `happens`, `never` and `catches` check that the run follows it.
#[test]
fn stories_state_their_coverage() {
    for (stem, _, schedule) in corpus() {
        let waits = schedule.waits();
        let says = !schedule.happens.is_empty() || !schedule.never.is_empty();
        assert!(
            says || waits || !is_of_a_family(&stem),
            "{stem} names nothing that happens"
        );
        let catches = !schedule.catches.is_empty() || !stem.starts_with("rule-");
        assert!(
            catches || waits,
            "{stem}: no planted bug shows what happens without the rule"
        );
    }
}

#[test]
fn every_required_case_has_a_schedule() {
    let names: BTreeSet<String> = corpus().into_iter().map(|(stem, ..)| stem).collect();
    let numbered = |family: &'static str, count: u32| {
        (1..=count).map(move |number| format!("{family}{number:02}-"))
    };
    let wanted = numbered("lifecycle-", 32)
        .chain(numbered("seed-join-", 39))
        .chain(numbered("sbr-s", 12))
        .chain(numbered("singleton-h", 17))
        .chain(RULES.iter().map(|rule| (*rule).to_owned()));
    for prefix in wanted {
        let has = names.iter().any(|name| name.starts_with(&prefix));
        assert!(has, "no schedule is called {prefix}…");
    }
}

#[test]
fn schedules_end_as_expected() {
    let failed: Vec<String> = corpus()
        .into_iter()
        .filter(|(_, _, schedule)| !schedule.waits())
        .filter_map(|(stem, _, schedule)| ended_otherwise(&stem, &schedule))
        .collect();
    assert!(
        failed.is_empty(),
        "{} failed:\n{}",
        failed.len(),
        failed.join("\n")
    );
}

fn ended_otherwise(stem: &str, schedule: &Schedule) -> Option<String> {
    let result = trial(&Direct, schedule).map_err(|fault| fault.0);
    let standing = standing(schedule, &result);
    (standing != Standing::AsExpected).then(|| format!("{stem}: {standing:?}"))
}
