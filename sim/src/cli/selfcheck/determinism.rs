//! Equal seeds give equal runs, also in another process.

use super::Options;
use crate::cli::arguments::parse_seeds;
use crate::cli::run::cores;
use crate::cli::{BackendName, Exit, Outcome, backend_of, note, say, say_json};
use crate::run::runner::run_all;
use crate::run::trial::{alone, recorded};
use crate::schedule::generate::generate;
use crate::schedule::generate::profile::ValidProfile;
use crate::trace::differ::{Scribe, Window, difference};
use crate::trace::trail::Tracker;
use anyhow::{Context as _, Result, bail};
use clap::Args;
use serde_json::json;
use std::collections::BTreeMap;
use std::num::NonZeroUsize;
use std::ops::Range;
use std::process::{Child, Command, Stdio};

/// How many mismatches are printed, each with their first differing event.
const PRINTED_MAX: usize = 5;

/// The options of the child process that `selfcheck` starts.
#[derive(Args, Clone, Debug)]
pub(crate) struct DigestOptions {
    #[arg(long, value_parser = parse_seeds)]
    seeds: Range<u64>,
    #[arg(long, alias = "engine", value_enum)]
    backend: BackendName,
    #[arg(long)]
    jobs: NonZeroUsize,
    /// Print every observation instead of their hash.
    #[arg(long)]
    events: bool,
}

/// Prints a line for each seed, `SEED HASH LENGTH`, or every observation of it.
pub(crate) fn digests(options: &DigestOptions) -> Outcome {
    let backend = backend_of(options.backend)?;
    let mut fault = None;
    run_all(
        options.seeds.clone(),
        options.jobs.get(),
        |seed| {
            let schedule = generate(seed, &ValidProfile::default());
            if options.events {
                let mut scribe = Scribe::new(Window::ALL);
                recorded(&*backend, &schedule, &mut scribe)?;
                return Ok(scribe.lines.join("\n"));
            }
            let mut tracker = Tracker::default();
            alone(&*backend, || recorded(&*backend, &schedule, &mut tracker))?;
            let trail = tracker.trail();
            Ok(format!("{seed} {:016x} {}", trail.hash(), trail.length()))
        },
        |_, line: Result<String, crate::backend::HarnessFault>| match line {
            Ok(line) => {
                say(&line);
                true
            }
            Err(error) => {
                fault = Some(error.into());
                false
            }
        },
    );
    fault.map_or(Ok(Exit::Passed), Err)
}

/// Runs every seed in two processes and compares.
pub(super) fn check(options: &Options) -> Outcome {
    let seeds = &options.seeds();
    note(&format!(
        "seeds {}..{} in two processes",
        seeds.start, seeds.end
    ));
    let half = options
        .jobs
        .map_or_else(cores, NonZeroUsize::get)
        .div_ceil(2);
    // The second one uses another number of threads, so that order of work differs too.
    let first = start(options, seeds, half, false)?;
    let second = start(options, seeds, half.saturating_add(1), false)?;
    let first = by_seed(&output(first)?)?;
    let second = by_seed(&output(second)?)?;
    let checked = first.len();
    let expected = usize::try_from(seeds.end.saturating_sub(seeds.start)).unwrap_or(usize::MAX);
    if checked != expected || second.len() != expected {
        bail!(
            "expected {expected} seeds, but the two processes reported {checked} and {}",
            second.len()
        );
    }
    let differing: Vec<u64> = first
        .iter()
        .filter(|(seed, digest)| second.get(seed) != Some(digest))
        .map(|(seed, _)| *seed)
        .collect();
    for seed in differing.iter().take(PRINTED_MAX) {
        note(&first_difference(options, *seed)?);
    }
    note(&format!("{checked} seeds, {} mismatches", differing.len()));
    if options.json {
        say_json(&json!({ "checked": checked, "mismatches": differing.len() }));
    }
    Ok(if differing.is_empty() {
        Exit::Passed
    } else {
        Exit::Violation
    })
}

fn first_difference(options: &Options, seed: u64) -> Result<String> {
    let seeds = seed..seed.saturating_add(1);
    let first = output(start(options, &seeds, 1, true)?)?;
    let second = output(start(options, &seeds, 1, true)?)?;
    let lines = |output: &str| output.lines().map(str::to_owned).collect::<Vec<_>>();
    let Some(found) = difference(Window::ALL, &lines(&first), &lines(&second)) else {
        return Ok(format!(
            "seed {seed} differed, but not when run again alone"
        ));
    };
    let shown = |line: Option<String>| line.unwrap_or_else(|| "(the run had ended)".to_owned());
    Ok(format!(
        "seed {seed} differs first at observation {}:\n  {}\n  {}",
        found.number,
        shown(found.one),
        shown(found.other)
    ))
}

fn start(options: &Options, seeds: &Range<u64>, jobs: usize, events: bool) -> Result<Child> {
    let program = std::env::current_exe()?;
    let backend = match options.backend {
        BackendName::Direct => "direct",
        BackendName::Madsim => "madsim",
    };
    let mut command = Command::new(&program);
    command
        .args(["digests", "--backend", backend])
        .args(["--seeds", &format!("{}..{}", seeds.start, seeds.end)])
        .args(["--jobs", &jobs.to_string()])
        .stdin(Stdio::null())
        .stdout(Stdio::piped());
    if events {
        command.arg("--events");
    }
    command
        .spawn()
        .with_context(|| program.display().to_string())
}

fn output(child: Child) -> Result<String> {
    let output = child.wait_with_output()?;
    if !output.status.success() {
        bail!("a child process ended with {}", output.status);
    }
    Ok(String::from_utf8(output.stdout)?)
}

fn by_seed(text: &str) -> Result<BTreeMap<u64, String>> {
    let line = |line: &str| {
        let (seed, digest) = line.split_once(' ')?;
        Some((seed.parse().ok()?, digest.to_owned()))
    };
    let lines = text
        .lines()
        .map(|text| line(text).with_context(|| format!("a child process printed `{text}`")));
    lines.collect()
}
