//! `doyen-sim shrink`: the smallest schedule with the same failure, as file, as test, as story.

use super::subject::Subject;
use super::{Exit, Outcome, ended, note, say, say_json};
use crate::engine::Engine;
use crate::judge::Verdict;
use crate::oracle::Violation;
use crate::report::{plain, standing};
use crate::schedule::fairness;
use crate::schedule::model::{Expect, Schedule};
use crate::shrink::shrink;
use crate::story;
use crate::suite::write_schedule;
use crate::trial::tried;
use clap::Args;
use indicatif::ProgressBar;
use serde_json::json;
use std::path::PathBuf;
use std::time::{Duration, Instant};

#[derive(Args, Clone, Debug)]
pub(super) struct Options {
    #[command(flatten)]
    subject: Subject,
    /// Where the smallest schedule goes. Default: NAME-shrunk.toml here.
    #[arg(long, short, value_name = "FILE")]
    output: Option<PathBuf>,
    /// At most so many runs.
    #[arg(long, value_name = "N", default_value_t = 2_000)]
    runs: u32,
    /// End with one JSON object on one line of standard output.
    #[arg(long)]
    json: bool,
}

pub(super) fn run(options: &Options) -> Outcome {
    let (suite, schedule) = options.subject.read()?;
    let engine = options.subject.engine(&suite)?;
    let Some(violation) = violation(&*engine, &schedule)? else {
        let name = &schedule.name;
        note(&format!(
            "{name} violates no oracle: there is nothing to shrink"
        ));
        return ended(standing(&schedule, &tried(&*engine, &schedule)));
    };
    let bar = ProgressBar::new_spinner();
    bar.enable_steady_tick(Duration::from_millis(200));
    let started = Instant::now();
    let mut runs = 0_u64;
    let shrunk = shrink(&schedule, options.runs, &mut |candidate| {
        runs = runs.saturating_add(1);
        bar.set_message(format!(
            "run {runs}: {} faults, {} asks, {} servers",
            candidate.faults.len(),
            candidate.workload.len(),
            candidate.servers.len()
        ));
        let found = self::violation(&*engine, candidate).ok().flatten();
        found.is_some_and(|found| found.fingerprint == violation.fingerprint)
    });
    bar.finish_and_clear();
    let file = options
        .output
        .clone()
        .unwrap_or_else(|| PathBuf::from(format!("{}-shrunk.toml", plain(&schedule.name))));
    let mut smallest = with_room(shrunk.schedule, &*engine, &violation);
    smallest.name = file.file_stem().unwrap_or_default().display().to_string();
    // Once the bug is mended it passes, and stays as a test of that.
    smallest.expect = Expect::Pass;
    let found = self::violation(&*engine, &smallest)?.ok_or("the shrunk schedule passes")?;
    smallest.story = story::tell(&smallest, &found);
    write_schedule(&file, &smallest)?;
    say(&story::test(&smallest));
    note(&format!(
        "{}\n{} runs in {:.1} s: faults {} → {}, asks {} → {}, servers {} → {}{}\nkept in {}",
        smallest.story,
        shrunk.runs,
        started.elapsed().as_secs_f64(),
        schedule.faults.len(),
        smallest.faults.len(),
        schedule.workload.len(),
        smallest.workload.len(),
        schedule.servers.len(),
        smallest.servers.len(),
        if shrunk.ended_early {
            " (ended by --runs)"
        } else {
            ""
        },
        file.display()
    ));
    if options.json {
        say_json(&json!({
            "oracle": violation.oracle,
            "runs": shrunk.runs,
            "faults_before": schedule.faults.len(),
            "faults": smallest.faults.len(),
            "asks": smallest.workload.len(),
            "servers": smallest.servers.len(),
            "file": file.display().to_string(),
        }));
    }
    Ok(Exit::Violation)
}

/// The schedule with all the time that a sound cluster may take to come to rest, if it fails all the
/// same: shrinking has left just enough for the failure.
fn with_room(smallest: Schedule, engine: &(dyn Engine + Sync), first: &Violation) -> Schedule {
    let mut longer = smallest.clone();
    longer.phases.end = fairness::end(&longer);
    let found = violation(engine, &longer).ok().flatten();
    match found {
        Some(found) if found.fingerprint == first.fingerprint => longer,
        _ => smallest,
    }
}

/// The violation that a schedule leads to.
pub(super) fn violation(
    engine: &(dyn Engine + Sync),
    schedule: &Schedule,
) -> Result<Option<Violation>, String> {
    Ok(match tried(engine, schedule)?.verdict {
        Verdict::Violation(violation) => Some(violation),
        Verdict::Pass | Verdict::Undecided(_) => None,
    })
}
