//! Whether shards add up to one whole run: the same work, all of it finished, every seed once.

use super::shard::Shard;
use crate::run::build_id::BuildId;
use crate::run::manifest::Stop;
use serde_json::{Map, Value};
use std::collections::BTreeSet;
use std::ops::Range;

/// What is wrong with shards that are sorted by their seeds, each with its remedy.
pub(super) fn problems(shards: &[Shard]) -> Vec<String> {
    let [first, others @ ..] = shards else {
        return Vec::new();
    };
    let mut problems: Vec<_> = shards.iter().filter_map(unfinished).collect();
    problems.extend(others.iter().filter_map(|shard| difference(shard, first)));
    problems.extend(gaps_and_overlaps(shards));
    problems
}

/// The seeds that the shards were to run together.
pub(super) fn all_seeds(shards: &[Shard]) -> Range<u64> {
    let ranges = shards.iter().map(|shard| shard.run.all_seeds.clone());
    let all = ranges.reduce(|a, b| a.start.min(b.start)..a.end.max(b.end));
    all.unwrap_or_default()
}

fn unfinished(shard: &Shard) -> Option<String> {
    let (cause, remedy) = match shard.run.stopped? {
        Stop::Signal => ("was interrupted by a signal", "run it again"),
        Stop::TimeLimit => (
            "was cut short by its time limit",
            "run it again with a longer --for, or use more shards",
        ),
        Stop::TooManyFailures => (
            "was cut short by too many failures",
            "fix those in its own report, and run it again",
        ),
    };
    let done = shard.run.generated.schedules;
    let seeds = &shard.run.seeds;
    Some(format!(
        "{shard} {cause}, after {done} of the seeds {seeds:?}: {remedy}"
    ))
}

fn difference(shard: &Shard, first: &Shard) -> Option<String> {
    let own = &shard.run;
    let other = &first.run;
    let are_finished = own.stopped.is_none() && other.stopped.is_none();
    let (what, remedy) = if shard.backend != first.backend {
        let what = format!("backend ({}, not {})", shard.backend, first.backend);
        (what, "--backend")
    } else if let Some(builds) = build_difference(own.build.as_ref(), other.build.as_ref()) {
        (format!("build ({builds})"), "doyen-sim")
    } else if own.config != other.config {
        let values = config_difference(own.config.as_ref(), other.config.as_ref());
        (format!("configuration ({values})"), "--config")
    } else if own.suite != other.suite {
        let what = format!("suite (\"{}\", not \"{}\")", own.suite, other.suite);
        (what, "--suite")
    } else if own.suite_hash != other.suite_hash {
        let what = "suite (the same name, but another profile, corpus or coverage)";
        (what.to_owned(), "--suite and corpus")
    } else if are_finished && !own.named.ran_like(&other.named) {
        let what = "build (the same named schedules ran differently)";
        (what.to_owned(), "doyen-sim")
    } else {
        return None;
    };
    Some(format!(
        "{shard} has another {what} than {first}: run all shards with the same {remedy}"
    ))
}

/// Builds with unknown sources merge only with their like.
fn build_difference(own: Option<&BuildId>, other: Option<&BuildId>) -> Option<String> {
    let same = own.zip(other).and_then(|(own, other)| own.same_as(other));
    let shown =
        |build: Option<&BuildId>| build.map_or("an unnamed one".to_owned(), BuildId::to_string);
    (!same.unwrap_or(own == other)).then(|| format!("{}; not {}", shown(own), shown(other)))
}

fn config_difference(
    own: Option<&Map<String, Value>>,
    other: Option<&Map<String, Value>>,
) -> String {
    let (Some(own), Some(other)) = (own, other) else {
        return "only one of them ran with --config".to_owned();
    };
    let shown = |value: Option<&Value>| value.map_or("the default".to_owned(), Value::to_string);
    let names: BTreeSet<_> = own.keys().chain(other.keys()).collect();
    let values = names.into_iter().filter_map(|name| {
        let own = own.get(name);
        let other = other.get(name);
        (own != other).then(|| format!("{name} is {}, not {}", shown(own), shown(other)))
    });
    values.collect::<Vec<_>>().join("; ")
}

fn gaps_and_overlaps(shards: &[Shard]) -> Vec<String> {
    let all = all_seeds(shards);
    let mut problems = Vec::new();
    // The shard that reaches furthest so far. With more shards than seeds, some have none.
    let mut previous: Option<&Shard> = None;
    for shard in shards.iter().filter(|shard| !shard.run.seeds.is_empty()) {
        let seeds = &shard.run.seeds;
        let covered = previous.map_or(all.start, |previous| previous.run.seeds.end);
        if seeds.start > covered {
            problems.push(gap(&(covered..seeds.start), shards));
        } else if let Some(previous) = previous.filter(|_| seeds.start < covered) {
            let both = seeds.start..seeds.end.min(covered);
            problems.push(format!(
                "{previous} and {shard} overlap in the seeds {both:?}: name each shard once, and \
                 run all with the same --seeds and the same number of shards"
            ));
        }
        if seeds.end > covered {
            previous = Some(shard);
        }
    }
    let covered = previous.map_or(all.start, |previous| previous.run.seeds.end);
    if covered < all.end {
        problems.push(gap(&(covered..all.end), shards));
    }
    problems
}

fn gap(seeds: &Range<u64>, shards: &[Shard]) -> String {
    let missing = match missing_shards(seeds, shards) {
        Some((first, last, count)) if first == last => format!("shard {first}/{count} is missing"),
        Some((first, last, count)) => {
            format!("shards {first}/{count} to {last}/{count} are missing")
        }
        None => "a shard is missing".to_owned(),
    };
    format!("{missing}: no report has the seeds {seeds:?}; run them, or add the report's folder")
}

/// The first and last index of the shards that have these seeds, and the number of shards. `None`
/// unless all reports come from one split of one range.
fn missing_shards(seeds: &Range<u64>, shards: &[Shard]) -> Option<(u64, u64, u64)> {
    let model = &shards.first()?.run;
    let (_, count) = model.shard?;
    let mut first = 1;
    let mut last = count;
    for Shard { run, .. } in shards {
        let (index, of) = run.shard?;
        if of != count || run.all_seeds != model.all_seeds {
            return None;
        }
        if run.seeds.end <= seeds.start {
            first = first.max(index.saturating_add(1));
        } else if run.seeds.start >= seeds.end {
            last = last.min(index.saturating_sub(1));
        }
    }
    Some((first, last, count))
}
