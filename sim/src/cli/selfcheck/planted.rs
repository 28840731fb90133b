//! Every known bug is planted and must be found.

use super::Options;
use super::search::{Search, fingerprint, passes_without_it};
use crate::cli::run::cores;
use crate::cli::{Exit, Outcome, note, say_json};
use crate::oracle::current_names;
use crate::run::runner::run_all;
use crate::run::suite::{read_schedule, schedule_files};
use crate::schedule::model::Schedule;
use crate::shrink::shrink;
use anyhow::{Context as _, Error, Result, bail};
use comfy_table::Table;
use doyen_core::planted::{Bug, plant};
use serde_json::json;
use std::num::NonZeroUsize;
use std::path::Path;

/// Runs for shrinking one finding.
const SHRINK_RUNS_MAX: u32 = 600;

/// How a bug was found.
#[derive(Clone, Debug)]
struct Finding {
    /// The number of seeds run, including the one that found it.
    seeds: u64,
    /// The CPU seconds until it was found.
    core_seconds: f64,
    oracle: &'static str,
    /// Faults of the smallest schedule.
    faults: usize,
    /// Requests of the smallest schedule.
    requests: usize,
    /// The smallest schedule, run once more, fails in the same way, and passes without the bug.
    reproduces: bool,
}

pub(super) fn check(options: &Options) -> Outcome {
    let bugs = chosen(options)?;
    let jobs = options.jobs.map_or_else(cores, NonZeroUsize::get);
    let length = u64::try_from(bugs.len()).unwrap_or(u64::MAX);
    let search = Search::new(options)?;
    let mut rows = Vec::new();
    let run_one = |number: u64| {
        let bug = bugs.get(usize::try_from(number).ok()?)?;
        Some((*bug, find(*bug, &search)))
    };
    run_all(0..length, jobs, run_one, |_, row| {
        if let Some((bug, found)) = row {
            let how = found.as_ref().map_or("NOT FOUND", |found| found.oracle);
            note(&format!("{}: {how}", bug.name()));
            rows.push((bug, found));
        }
        true
    });
    note(&table(&rows).to_string());
    let found: Vec<&Finding> = rows
        .iter()
        .filter_map(|(_, found)| found.as_ref())
        .collect();
    // A bug that was not found counts as the slowest.
    let seconds = |(_, found): &(Bug, Option<Finding>)| {
        found
            .as_ref()
            .map_or(f64::INFINITY, |found| found.core_seconds)
    };
    let mut seconds: Vec<f64> = rows.iter().map(seconds).collect();
    seconds.sort_by(f64::total_cmp);
    let median = seconds.get(seconds.len() / 2).copied();
    let median = median.filter(|median| median.is_finite());
    let mut events: Vec<usize> = found.iter().map(|found| found.faults).collect();
    events.sort_unstable();
    let median_faults = events.get(events.len() / 2).copied();
    let reproduced = found.iter().filter(|found| found.reproduces).count();
    let number = |median: Option<String>| median.unwrap_or_else(|| "no".to_owned());
    note(&format!(
        "{} of {} found, median {} core-seconds, median {} faults after shrinking, {reproduced} \
         shrunk schedules reproduce",
        found.len(),
        rows.len(),
        number(median.map(|median| format!("{median:.2}"))),
        number(median_faults.map(|median| median.to_string())),
    ));
    if options.json {
        say_json(&json!({
            "planted": rows.len(),
            "found": found.len(),
            "median_core_seconds": median,
            "median_faults": median_faults,
            "reproduced": reproduced,
        }));
    }
    let all = found.len() == rows.len() && reproduced == found.len();
    Ok(if all { Exit::Passed } else { Exit::Violation })
}

/// The bugs that were asked for.
pub(super) fn chosen(options: &Options) -> Result<Vec<Bug>> {
    let Some(names) = &options.bug else {
        return Ok(Bug::ALL.to_vec());
    };
    let named = |name: &str| {
        let bug = Bug::ALL.iter().find(|bug| bug.name() == name);
        bug.copied().with_context(|| {
            let names: Vec<_> = Bug::ALL.iter().map(|bug| bug.name()).collect();
            let names = names.join(", ");
            format!("--bug: unknown bug `{name}`; expected one of {names}")
        })
    };
    names.split(',').map(named).collect()
}

/// The result for each bug. An unexpected oracle is marked "other".
fn table(rows: &[(Bug, Option<Finding>)]) -> Table {
    let mut table = Table::new();
    table.load_style(comfy_table::presets::ASCII_MARKDOWN);
    table.set_header([
        "bug",
        "found by",
        "expected",
        "seeds",
        "core-seconds",
        "faults",
        "requests",
    ]);
    for (bug, found) in rows {
        let expected = bug.oracles().iter().flat_map(|name| current_names(name));
        let expected: Vec<_> = expected.collect();
        let mut row = vec![bug.name().to_owned()];
        row.push(match found {
            None => "NOT FOUND".to_owned(),
            Some(found) if expected.contains(&found.oracle) => found.oracle.to_owned(),
            Some(found) => format!("other: {}", found.oracle),
        });
        row.push(expected.join(", "));
        if let Some(found) = found {
            row.push(found.seeds.to_string());
            row.push(format!("{:.2}", found.core_seconds));
            row.push(found.faults.to_string());
            row.push(found.requests.to_string());
        }
        table.add_row(row);
    }
    table
}

/// Every schedule of a corpus fails with each bug that it says it catches, and passes without.
pub(super) fn check_catches(folder: &Path, json: bool) -> Outcome {
    let mut checked = 0_u32;
    let mut broken = 0_u32;
    for file in schedule_files(folder).map_err(Error::msg)? {
        let schedule = read_schedule(&file).map_err(Error::msg)?;
        if schedule.catches.is_empty() {
            continue;
        }
        let passes = fingerprint(&schedule).is_none();
        for name in &schedule.catches {
            checked = checked.saturating_add(1);
            let bug = Bug::ALL.iter().find(|bug| bug.name() == name);
            let why = bug.map_or(Some("there is no such bug"), |bug| {
                plant(Some(*bug));
                let fails = fingerprint(&schedule).is_some();
                plant(None);
                match (passes, fails) {
                    (false, _) => Some("it does not pass without the bug"),
                    (true, false) => Some("it passes with the bug"),
                    (true, true) => None,
                }
            });
            if let Some(why) = why {
                broken = broken.saturating_add(1);
                note(&format!("{}: catches {name}: {why}", file.display()));
            }
        }
    }
    note(&format!("{checked} catches checked, {broken} do not hold"));
    if json {
        say_json(&json!({ "catches": checked, "broken": broken }));
    }
    if checked == 0 {
        let folder = folder.display();
        bail!("--corpus: no schedule in {folder} names a bug that it catches");
    }
    Ok(if broken == 0 {
        Exit::Passed
    } else {
        Exit::Violation
    })
}

/// Plants a bug, searches for it, and shrinks the schedule that shows it.
fn find(bug: Bug, search: &Search) -> Option<Finding> {
    let hit = search.first_hit(bug)?;
    let fails_alike =
        |schedule: &Schedule| fingerprint(schedule).as_ref() == Some(&hit.violation.fingerprint);
    plant(Some(bug));
    let shrunk = shrink(&hit.schedule, SHRINK_RUNS_MAX, &mut |it| fails_alike(it)).schedule;
    let reproduces = fails_alike(&shrunk) && passes_without_it(&shrunk, bug);
    plant(None);
    Some(Finding {
        reproduces,
        seeds: hit.seeds,
        core_seconds: hit.core_time.as_secs_f64(),
        oracle: hit.violation.oracle,
        faults: shrunk.faults.len(),
        requests: shrunk.workload.len(),
    })
}
