//! `selfcheck --planted --finders`: for each check, the planted bugs that only it finds.

use super::Options;
use super::planted::chosen;
use super::search::Search;
use crate::cli::run::cores;
use crate::cli::{Exit, Outcome, note, say_json};
use crate::oracle::support::report::list;
use crate::run::finders::finders;
use crate::run::runner::run_all;
use crate::run::suite::Suite;
use crate::schedule::model::Schedule;
use crate::schedule::names::CHECKS;
use anyhow::Error;
use comfy_table::Table;
use doyen_core::planted::{Bug, plant};
use serde_json::json;
use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroUsize;

/// The checks that find each bug.
type Finders = BTreeMap<&'static str, BTreeSet<String>>;

pub(super) fn run(options: &Options) -> Outcome {
    let bugs = chosen(options)?;
    let search = Search::new(options)?;
    let suite = Suite {
        corpus: Vec::from_iter(options.corpus.clone()),
        ..Suite::default()
    };
    let corpus = suite.named().map_err(Error::msg)?;
    let work = |number: u64| {
        let bug = *bugs.get(usize::try_from(number).ok()?)?;
        Some((bug.name(), checks_that_find(bug, &corpus, &search)))
    };
    let jobs = options.jobs.map_or_else(cores, NonZeroUsize::get);
    let mut all = Finders::new();
    run_all(0..bugs.len() as u64, jobs, work, |_, result| {
        if let Some((bug, checks)) = result {
            let names = list(checks.iter().map(|check| CHECKS.clear(check)));
            note(&format!("{bug}: {names}"));
            all.insert(bug, checks);
        }
        true
    });
    let only = found_alone(&all);
    note(&table(&all, &only).to_string());
    let missed = all.iter().filter(|(_, checks)| checks.is_empty());
    let missed: Vec<_> = missed.map(|(bug, _)| bug).collect();
    note(&format!(
        "{} of {} found, {} by only one check; not found: {}",
        all.len() - missed.len(),
        all.len(),
        only.values().map(Vec::len).sum::<usize>(),
        list(&missed),
    ));
    if options.json {
        say_json(&json!({ "finders": all, "only": only }));
    }
    Ok(if missed.is_empty() {
        Exit::Passed
    } else {
        Exit::Violation
    })
}

fn checks_that_find(bug: Bug, corpus: &[Schedule], search: &Search) -> BTreeSet<String> {
    let catches = |schedule: &&Schedule| schedule.catches.iter().any(|name| name == bug.name());
    let mut schedules: Vec<_> = corpus.iter().filter(catches).cloned().collect();
    if schedules.is_empty() {
        schedules.extend(search.first_hit(bug).map(|hit| hit.schedule));
    }
    schedules.retain(|schedule| finders(schedule).is_empty());
    plant(Some(bug));
    let checks = schedules.iter().flat_map(finders).collect();
    plant(None);
    checks
}

/// For each check that finds any bug, those that no other check finds.
fn found_alone(all: &Finders) -> BTreeMap<&str, Vec<&str>> {
    let mut only: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for (bug, checks) in all {
        for check in checks {
            let bugs = only.entry(check.as_str()).or_default();
            bugs.extend((checks.len() == 1).then_some(*bug));
        }
    }
    only
}

fn table(all: &Finders, only: &BTreeMap<&str, Vec<&str>>) -> Table {
    let mut table = Table::new();
    table.load_style(comfy_table::presets::ASCII_MARKDOWN);
    table.set_header(["check", "finds", "only it finds"]);
    for (check, bugs) in only {
        let finds = all.values().filter(|checks| checks.contains(*check));
        let name = CHECKS.clear(check).to_owned();
        table.add_row([name, finds.count().to_string(), bugs.join(", ")]);
    }
    table
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn planted_bugs_with_two_finders_belong_to_neither() {
        let checks = |names: &[&str]| names.iter().map(ToString::to_string).collect();
        let all = Finders::from([
            ("lone", checks(&["a/x"])),
            ("missed", checks(&[])),
            ("shared", checks(&["a/x", "b/y"])),
        ]);
        let expected = [("a/x", vec!["lone"]), ("b/y", vec![])];
        assert_eq!(found_alone(&all), expected.into());
    }
}
