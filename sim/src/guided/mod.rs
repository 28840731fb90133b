//! Guided search: mutates the schedules that reached rare behaviour, at the moment they reached it.
//!
//! [`features`] abstracts a run into a set of features. A [`Search`] counts the runs that had each
//! feature and keeps the simplest as an example. To make a schedule it draws a feature, the rarer the
//! likelier, and mutates the example around the time of that feature. A run is deterministic, so
//! the mutant mostly reaches the same rare state and continues from it in another way.
//!
//! Schedules are made in batches whose sizes depend only on how many came before, and their results
//! are learned in order. So the number of threads does not affect the search.

mod features;

pub(crate) use features::Features;

use crate::backend::direct::Direct;
use crate::judge::Verdict;
use crate::run::trial::{Trial, recorded};
use crate::schedule::generate::generate;
use crate::schedule::generate::mutate::{Moment, Parent, mutate};
use crate::schedule::generate::profile::ValidProfile;
use crate::schedule::generate::stream::Stream;
use crate::schedule::model::Schedule;
use features::{Class, Feature, Recorder};
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

/// The first schedules are all generated, to learn which features are common.
const WARM_UP: u64 = 64;
/// The percentage of later schedules that are generated. Only they bring new clusters and settings.
const GENERATED_PERCENT: u64 = 40;
/// The smallest and the largest batch. Small batches learn sooner; large ones keep more cores busy.
const BATCH: (u64, u64) = (8, 512);
/// Added to each feature's visits, so that the features of a single run do not get most mutants.
const VISITS_PRIOR: u64 = 4;
/// Keeps weights whole numbers.
const WEIGHT_SCALE: u64 = 1 << 40;

/// What the search knows of one feature.
#[derive(Debug)]
struct Entry {
    /// The runs that had it, and the mutants that were aimed at it.
    visits: u64,
    example: Arc<Schedule>,
    /// When the example first had it.
    moment: Moment,
    /// The example's [`complexity`] at that moment.
    complexity: u64,
}

/// The state of a guided search.
#[derive(Debug)]
pub(crate) struct Search {
    profile: ValidProfile,
    /// The unused seeds. Each one generates a schedule or draws a mutation.
    seeds: Range<u64>,
    entries: BTreeMap<Feature, Entry>,
    /// How many runs were learned.
    runs: u64,
    /// Draws which run is a feature's example.
    examples: Stream,
}

/// Runs a schedule with all oracles, and records its features.
pub(crate) fn observe(schedule: &Schedule) -> (Result<Trial, String>, Features) {
    let mut recorder = Recorder::default();
    let result = recorded(&Direct, schedule, &mut recorder).map_err(|fault| fault.0);
    // The mutants of a failure would mostly report that failure again.
    let passed = matches!(&result, Ok(trial) if trial.verdict == Verdict::Pass);
    let features = passed.then(|| recorder.finish());
    (result, features.unwrap_or_default())
}

impl Search {
    /// A search that makes one schedule for each seed.
    pub(crate) fn new(profile: ValidProfile, seeds: Range<u64>) -> Self {
        Self {
            profile,
            examples: Stream::of(seeds.start, "examples"),
            seeds,
            entries: BTreeMap::new(),
            runs: 0,
        }
    }

    /// The number of distinct features so far.
    pub(crate) fn features(&self) -> usize {
        self.entries.len()
    }

    /// The next schedules, to be learned in this order. Empty when the seeds are used up.
    pub(crate) fn next_batch(&mut self) -> Vec<Schedule> {
        let size = (self.runs / 32).clamp(BATCH.0, BATCH.1);
        let end = self.seeds.start.saturating_add(size).min(self.seeds.end);
        let seeds = self.seeds.start..end;
        self.seeds.start = end;
        let lottery = Lottery::new(&self.entries);
        let schedule = |seed| {
            let mutant = self.mutant(seed, &lottery);
            mutant.unwrap_or_else(|| generate(seed, &self.profile))
        };
        seeds.map(schedule).collect()
    }

    /// Learns the features of a run. True if one of them is new.
    pub(crate) fn learn(&mut self, schedule: &Schedule, features: Features) -> bool {
        self.runs += 1;
        let (example, known) = (Arc::new(schedule.clone()), self.entries.len());
        for (feature, moment) in features {
            let complexity = complexity(schedule, &moment);
            let entry = self.entries.entry(feature).or_insert_with(|| Entry {
                visits: 0,
                example: example.clone(),
                moment: moment.clone(),
                complexity,
            });
            entry.visits += 1;
            // Equally simple runs take turns as the example.
            if complexity < entry.complexity
                || (complexity == entry.complexity && self.examples.percent(50))
            {
                (entry.example, entry.moment) = (example.clone(), moment);
                entry.complexity = complexity;
            }
        }
        self.entries.len() > known
    }

    /// The mutant of a seed; `None` if the seed is to generate a schedule instead.
    fn mutant(&mut self, seed: u64, lottery: &Lottery) -> Option<Schedule> {
        let mut stream = Stream::of(seed, "search");
        if self.runs < WARM_UP || stream.percent(GENERATED_PERCENT) {
            return None;
        }
        let (feature, other) = (lottery.draw(&mut stream)?, lottery.draw(&mut stream)?);
        self.entries.get_mut(&feature)?.visits += 1;
        let parent = |feature| {
            self.entries.get(&feature).map(|entry| Parent {
                schedule: &entry.example,
                moment: &entry.moment,
            })
        };
        mutate(parent(feature)?, parent(other)?, seed, &self.profile)
    }
}

/// How disturbed a run is up to a moment. The search prefers simple runs, because every fault
/// suspends the checks that assume its absence, as do settings that differ between servers.
fn complexity(schedule: &Schedule, moment: &Moment) -> u64 {
    let faults = schedule.faults.iter().filter(|fault| fault.at <= moment.at);
    let mixed = schedule
        .servers
        .iter()
        .filter(|server| !server.settings.is_empty());
    (2 + faults.count() + 2 * mixed.count()) as u64
}

/// Draws features: first a class, so that a class with many features does not crowd out the others,
/// then a feature of it in inverse proportion to its visits and its complexity.
#[derive(Debug)]
struct Lottery {
    /// For each class, its features with the running sum of their weights.
    classes: Vec<Vec<(u64, Feature)>>,
}

impl Lottery {
    fn new(entries: &BTreeMap<Feature, Entry>) -> Self {
        let mut classes: BTreeMap<Class, Vec<(u64, Feature)>> = BTreeMap::new();
        for (feature, entry) in entries {
            let class = classes.entry(feature.class).or_default();
            let sum = class.last().map_or(0, |(sum, _)| *sum);
            let weight = WEIGHT_SCALE / (entry.visits + VISITS_PRIOR) / entry.complexity;
            class.push((sum.saturating_add(weight), *feature));
        }
        let classes = classes.into_values().collect();
        Self { classes }
    }

    fn draw(&self, stream: &mut Stream) -> Option<Feature> {
        let class = stream.pick(&self.classes)?;
        let ticket = stream.below(class.last()?.0);
        let index = class.partition_point(|(sum, _)| *sum <= ticket);
        class.get(index).map(|(_, feature)| *feature)
    }
}
