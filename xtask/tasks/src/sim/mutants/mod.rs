//! `cargo xtask sim mutants`: how many random bugs in `core` the default suite finds.

mod mutation;
mod search;
mod workspace;

use crate::{Verdict, say};
use clap::Parser;
use doyen_tests::{Outcome, trouble};
use futures_util::{StreamExt, TryStreamExt, stream};
use mutation::Mutation;
use search::{Fate, Run};
use serde::Serialize;
use serde_json::json;
use std::collections::BTreeMap;
use std::fmt;
use std::num::NonZeroUsize;
use std::path::Path;
use workspace::Workspace;

/// Measure how many random bugs in `core` the simulator's default suite finds.
///
/// A mutant has one condition negated or forgotten, or one statement deleted. The sample is compiled
/// into a temporary copy, so one build serves all. A mutant is found if a seed fails with it and
/// passes without it. A survivor takes up to a minute of one core.
#[derive(Parser, Debug)]
#[command(bin_name = "cargo xtask sim mutants", after_help = EXIT_CODES)]
pub(super) struct Options {
    /// How many mutants to draw.
    #[arg(long, value_name = "N", default_value = "200")]
    sample: NonZeroUsize,
    /// Selects the sample. Mutants of unchanged code keep their order in it.
    #[arg(long, value_name = "S", default_value_t = 0)]
    seed: u64,
    /// Give each mutant the default suite's first N seeds.
    #[arg(long, value_name = "N", default_value_t = 2_500, value_parser = clap::value_parser!(u64).range(1..=100_000))]
    max_seeds: u64,
    /// Draw only from this folder, file or FILE:LINE, such as core/src/jobs/quota. Repeatable.
    #[arg(long, value_name = "PLACE")]
    only: Vec<String>,
    /// How many simulators run at once [default: one for each core].
    #[arg(long, value_name = "N")]
    jobs: Option<NonZeroUsize>,
    /// End with a JSON summary on one line.
    #[arg(long)]
    json: bool,
}

const EXIT_CODES: &str = "Exit codes:
  0  the sample was measured, however many survived
  1  a seed fails without any mutant; it was left out
  3  an error in the command or the build";

#[derive(Serialize)]
struct Mutant<'a> {
    #[serde(flatten)]
    mutation: &'a Mutation,
    #[serde(flatten)]
    fate: Fate,
}

impl fmt::Display for Mutant<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Mutation {
            file, line, code, ..
        } = self.mutation;
        let change: &str = self.mutation.change.into();
        write!(f, "{file}:{line}: {change} `{code:.100}`: ")?;
        match &self.fate {
            Fate::Found { seed, by, .. } => write!(f, "found by {by} at seed {seed}"),
            Fate::Survived { reached: 0, .. } => write!(f, "survived, never reached"),
            Fate::Survived { reached, changed } => {
                write!(
                    f,
                    "survived, reached in {reached} seeds, changed {changed} traces"
                )
            }
        }
    }
}

pub(super) async fn run(options: Options) -> Outcome<Verdict> {
    let jobs = (options.jobs).map_or_else(std::thread::available_parallelism, Ok)?;
    let mut workspace = Workspace::copy().await?;
    let mut candidates = select(workspace.mutations()?, &options.only)?;
    candidates.sort_by_cached_key(|mutation| mutation.rank(options.seed));
    let possible = candidates.len();
    let count = options.sample.get().min(possible);
    let build = workspace.build(candidates, count);
    let sample = say::step(
        format!("compile {count} of {possible} mutants, for several minutes"),
        build,
    )
    .await?;
    let simulator = &workspace.simulator();
    let baseline = baseline(simulator, options.max_seeds, jobs);
    let baseline = &say::step("run the seeds without a mutant", baseline).await?;
    let failed = baseline.iter().filter(|run| run.failure.is_some());
    let failing_seeds: Vec<_> = failed.map(|run| run.seed).collect();
    for seed in &failing_seeds {
        say::note(format!(
            "seed {seed} fails without a mutant, and is left out: cargo xtask sim replay {seed}"
        ));
    }

    let searches = stream::iter(sample.iter().enumerate()).map(|(number, mutation)| async move {
        let fate = search::search(simulator, number, baseline).await;
        fate.map(|fate| Mutant { mutation, fate })
    });
    let mut searches = searches.buffer_unordered(jobs.get());
    let mut mutants = Vec::new();
    while let Some(mutant) = searches.try_next().await? {
        say::note(format!("{}/{} {mutant}", mutants.len() + 1, sample.len()));
        mutants.push(mutant);
    }

    mutants.sort_by_cached_key(|it| (it.mutation.file.clone(), it.mutation.line, it.to_string()));
    let (finds, survivors): (Vec<_>, Vec<_>) =
        (mutants.iter()).partition(|it| matches!(it.fate, Fate::Found { .. }));
    for survivor in &survivors {
        say::line(survivor.to_string());
    }
    say::line(format!(
        "found {} of {}: {}",
        finds.len(),
        sample.len(),
        by_finder(&finds)
    ));
    if options.json {
        say::json(&json!({
            "seed": options.seed,
            "max_seeds": options.max_seeds,
            "possible": possible,
            "sampled": sample.len(),
            "found": finds.len(),
            "failing_seeds": failing_seeds,
            "survivors": survivors,
            "finds": finds,
        }));
    }
    Ok(Verdict::of(failing_seeds.is_empty()))
}

/// How many each oracle has found, and how many only broke the run.
fn by_finder(finds: &[&Mutant<'_>]) -> String {
    let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
    for mutant in finds {
        if let Fate::Found { by, .. } = &mutant.fate {
            *counts.entry(by).or_default() += 1;
        }
    }
    let counts = counts.iter().map(|(by, count)| format!("{by} {count}"));
    counts.collect::<Vec<_>>().join(", ")
}

/// The mutations at any of these places; all, if none is named.
fn select(mut all: Vec<Mutation>, places: &[String]) -> Outcome<Vec<Mutation>> {
    let is_at = |mutation: &Mutation, place: &str| {
        let place = place.trim_start_matches("./");
        Path::new(&mutation.file).starts_with(place)
            || place == format!("{}:{}", mutation.file, mutation.line)
    };
    if let Some(place) = (places.iter()).find(|place| !all.iter().any(|it| is_at(it, place))) {
        return Err(trouble(format!(
            "--only {place}: nothing there is mutated; name a folder, a .rs file or FILE:LINE as in \
             core/src/jobs/quota. LINE is where a condition or statement begins. Tests, recordings, \
             the wire codec and the store's model have no mutants"
        )));
    }
    all.retain(|it| places.is_empty() || places.iter().any(|place| is_at(it, place)));
    Ok(all)
}

async fn baseline(simulator: &Path, count: u64, jobs: NonZeroUsize) -> Outcome<Vec<Run>> {
    let seeds: Vec<u64> = (0..count).collect();
    let batches = stream::iter(seeds.chunks(search::BATCH));
    let runs = batches.map(|seeds| search::run(simulator, None, seeds));
    runs.buffered(jobs.get()).try_concat().await
}
