//! `doyen-sim corpus`: named schedules that are kept as regression tests.

use super::shrink::violation;
use super::{
    BackendName, Exit, Outcome, backend_of, note, remark, run::cores, say_json, schedule_of,
};
use crate::oracle::Violation;
use crate::run::report::{Standing, standing};
use crate::run::runner::run_all;
use crate::run::suite::{Suite, read_schedule, schedule_files, write_schedule};
use crate::run::trial::tried;
use crate::schedule::model::{Expect, Schedule};
use crate::shrink::shrink;
use anyhow::{Context as _, Error, Result, bail};
use clap::Subcommand;
use serde_json::json;
use std::path::{Path, PathBuf};

/// The repository's corpus.
const FOLDER: &str = "tests/corpus";

#[derive(Subcommand, Debug)]
pub(super) enum Verb {
    /// Add a schedule to the corpus, with a name and a story.
    Add {
        /// A schedule file, or a seed.
        #[arg(value_name = "FILE|SEED")]
        what: String,
        /// Its name: lower-case words joined by `-`.
        #[arg(long)]
        name: String,
        /// What happens and why it is kept. Default: the file's `story`.
        #[arg(long)]
        story: Option<String>,
        /// The corpus folder.
        #[arg(long, default_value = FOLDER)]
        folder: PathBuf,
    },
    /// Run every schedule and check that it ends as expected.
    Check {
        /// The corpus: folders and files.
        #[arg(default_value = FOLDER)]
        paths: Vec<PathBuf>,
        /// The simulator backend.
        #[arg(long = "backend", alias = "engine", value_name = "BACKEND")]
        #[arg(value_enum, default_value_t = BackendName::Direct)]
        backend: BackendName,
        /// Print the result as one line of JSON on standard output.
        #[arg(long)]
        json: bool,
    },
    /// Shrink, in place, the schedules that expect a violation.
    #[command(alias = "minimize")]
    Minimise {
        /// The corpus: folders and files.
        #[arg(default_value = FOLDER)]
        paths: Vec<PathBuf>,
        /// The maximum number of runs for each schedule.
        #[arg(long, value_name = "N", default_value_t = 2_000)]
        runs: u32,
    },
}

pub(super) fn run(verb: &Verb) -> Outcome {
    match verb {
        Verb::Add {
            what,
            name,
            story,
            folder,
        } => add(what, name, story.as_deref(), folder),
        Verb::Check {
            paths,
            backend,
            json,
        } => check(paths, *backend, *json),
        Verb::Minimise { paths, runs } => minimise(paths, *runs),
    }
}

fn add(what: &str, name: &str, story: Option<&str>, folder: &Path) -> Outcome {
    let plain = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-';
    if name.is_empty() || !name.chars().all(plain) {
        bail!("--name {name}: expected lower-case words joined by `-`");
    }
    let mut schedule = schedule_of(what, &Suite::default())?;
    name.clone_into(&mut schedule.name);
    if let Some(story) = story {
        story.clone_into(&mut schedule.story);
    }
    if schedule.story.is_empty() {
        bail!("the schedule has no story: say what happens and why it is kept with --story");
    }
    let backend = backend_of(BackendName::Direct)?;
    match standing(&schedule, &tried(&*backend, &schedule)) {
        Standing::AsExpected => {}
        Standing::Failed(why) | Standing::Undecided(why) => note(&format!(
            "`corpus check` fails on this schedule: {why}; fix the bug or the file's `expect`"
        )),
        Standing::Fault(why) => bail!(why),
    }
    let file = folder.join(format!("{name}.toml"));
    if file.exists() {
        bail!("{} already exists: choose another --name", file.display());
    }
    std::fs::create_dir_all(folder).with_context(|| folder.display().to_string())?;
    write_schedule(&file, &schedule).map_err(Error::msg)?;
    note(&format!("saved to {}", file.display()));
    Ok(Exit::Passed)
}

fn read(paths: &[PathBuf]) -> Result<Vec<(PathBuf, Schedule)>> {
    let mut found = Vec::new();
    for path in paths {
        for file in schedule_files(path).map_err(Error::msg)? {
            let schedule = read_schedule(&file).map_err(Error::msg)?;
            remark(&file.display().to_string(), &schedule);
            found.push((file, schedule));
        }
    }
    if found.is_empty() {
        let paths: Vec<_> = paths
            .iter()
            .map(|path| path.display().to_string())
            .collect();
        bail!("no schedule (`*.toml`) found in {}", paths.join(", "));
    }
    Ok(found)
}

fn check(paths: &[PathBuf], backend: BackendName, json: bool) -> Outcome {
    let backend = backend_of(backend)?;
    let all = read(paths)?;
    let (waiting, ready): (Vec<_>, Vec<_>) =
        all.into_iter().partition(|(_, schedule)| schedule.waits());
    let mut failed = 0_u32;
    let mut undecided = 0_u32;
    let mut fault = None;
    let length = u64::try_from(ready.len()).unwrap_or(u64::MAX);
    let run_one = |number: u64| {
        let (_, schedule) = ready.get(usize::try_from(number).ok()?)?;
        Some(standing(schedule, &tried(&*backend, schedule)))
    };
    run_all(0..length, cores(), run_one, |number, standing| {
        let file = usize::try_from(number)
            .ok()
            .and_then(|index| ready.get(index));
        let name = file
            .map(|(file, _)| file.display().to_string())
            .unwrap_or_default();
        match standing {
            None | Some(Standing::AsExpected) => {}
            Some(Standing::Failed(why)) => {
                failed = failed.saturating_add(1);
                note(&format!("{name}: {why}"));
            }
            Some(Standing::Undecided(why)) => {
                undecided = undecided.saturating_add(1);
                note(&format!("{name}: undecided: {why}"));
            }
            Some(Standing::Fault(why)) => fault = Some(format!("{name}: {why}")),
        }
        fault.is_none()
    });
    if let Some(fault) = fault {
        bail!(fault);
    }
    note(&format!(
        "{length} schedules: {failed} failed, {undecided} undecided; {} skipped, waiting for a \
         feature",
        waiting.len()
    ));
    if json {
        say_json(&json!({
            "checked": length, "failed": failed, "undecided": undecided, "waiting": waiting.len(),
        }));
    }
    Ok(match (failed, undecided) {
        (0, 0) => Exit::Passed,
        (0, _) => Exit::Undecided,
        _ => Exit::Violation,
    })
}

fn minimise(paths: &[PathBuf], runs: u32) -> Outcome {
    let backend = backend_of(BackendName::Direct)?;
    let expected =
        |(_, schedule): &(PathBuf, Schedule)| matches!(schedule.expect, Expect::Violation(_));
    let (fail, pass): (Vec<_>, Vec<_>) = read(paths)?.into_iter().partition(expected);
    if !pass.is_empty() {
        let count = pass.len();
        note(&format!(
            "{count} schedules skipped: only those that expect a violation are shrunk"
        ));
    }
    for (file, schedule) in fail {
        let found = violation(&*backend, &schedule)?;
        let expects = |found: &Violation| match &schedule.expect {
            Expect::Violation(oracle) => found.is_of(oracle),
            _ => false,
        };
        let Some(first) = found.as_ref().filter(|violation| expects(violation)) else {
            note(&format!(
                "{}: skipped: the violation that it expects did not occur (found: {})",
                file.display(),
                found.map_or("none", |found| found.oracle)
            ));
            continue;
        };
        let shrunk = shrink(&schedule, runs, &mut |candidate| {
            let found = violation(&*backend, candidate).ok().flatten();
            found.is_some_and(|found| found.fingerprint == first.fingerprint)
        });
        let mut smallest = shrunk.schedule;
        smallest.expect = schedule.expect.clone();
        write_schedule(&file, &smallest).map_err(Error::msg)?;
        note(&format!(
            "{}: faults {} → {}, requests {} → {}",
            file.display(),
            schedule.faults.len(),
            smallest.faults.len(),
            schedule.workload.len(),
            smallest.workload.len()
        ));
    }
    Ok(Exit::Passed)
}
