//! The outcome of every reachability graph under every variant, as tables, CSV and JSON.

use super::graph::Graph;
use super::table;
use super::variant::Run;
use crate::availability::measures::{Measures, Snapshot};
use crate::availability::timeline::Timeline;
use crate::backend::HarnessFault;
use crate::judge::Verdict;
use crate::schedule::model::Schedule;
use doyen_core::time::Time;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};

/// What became of a cluster, from harmless to bad. A run has the worst outcome that applies.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Outcome {
    NobodyDowned,
    FewestDowned,
    NeedlessDowning,
    DownedTwice,
    Unresolved,
    NoSingleton,
    ClusterLost,
    NotRecovered,
    SplitBrain,
    Violation,
    Error,
}

impl Outcome {
    pub(crate) fn of(schedule: &Schedule, result: &Result<Run, HarnessFault>) -> Self {
        match result {
            Err(_) => Self::Error,
            Ok(run) if matches!(run.verdict, Some(Verdict::Violation(_))) => Self::Violation,
            Ok(run) => Self::of_timeline(
                &run.timeline,
                Time::ZERO.after(schedule.phases.heal.duration()),
            ),
        }
    }

    pub(crate) fn of_timeline(timeline: &Timeline, heal: Time) -> Self {
        let measures = Measures::of(timeline);
        let held = Snapshot::before(timeline, heal);
        let downed: BTreeSet<_> = measures.downed.iter().collect();
        let worst_first = [
            (Self::SplitBrain, !measures.two_write.is_zero()),
            (Self::NotRecovered, !measures.recovered),
            (Self::ClusterLost, measures.clusters_lost > 0),
            (Self::NoSingleton, !held.serves),
            (Self::Unresolved, !held.connected),
            (Self::DownedTwice, downed.len() < measures.downed.len()),
            (Self::NeedlessDowning, measures.needless > 0),
            (Self::FewestDowned, !downed.is_empty()),
        ];
        let worst = worst_first.into_iter().find(|(_, applies)| *applies);
        worst.map_or(Self::NobodyDowned, |(outcome, _)| outcome)
    }

    /// Its name in tables, files and JSON.
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::NobodyDowned => "nobody-downed",
            Self::FewestDowned => "fewest-downed",
            Self::NeedlessDowning => "needless-downing",
            Self::DownedTwice => "downed-twice",
            Self::Unresolved => "unresolved",
            Self::NoSingleton => "no-singleton",
            Self::ClusterLost => "cluster-lost",
            Self::NotRecovered => "not-recovered",
            Self::SplitBrain => "split-brain",
            Self::Violation => "violation",
            Self::Error => "error",
        }
    }
}

/// The outcomes of each graph, one for each variant. Smaller graphs have lower numbers.
#[derive(Clone, Debug)]
pub(crate) struct Exploration {
    pub(crate) variants: Vec<String>,
    pub(crate) rows: BTreeMap<u64, (Graph, Vec<Outcome>)>,
}

impl Exploration {
    /// How many graphs of each size had each outcome, by variant.
    fn counts(&self) -> BTreeMap<usize, BTreeMap<Outcome, Vec<usize>>> {
        let mut counts: BTreeMap<_, BTreeMap<_, _>> = BTreeMap::new();
        for (graph, outcomes) in self.rows.values() {
            for (variant, outcome) in outcomes.iter().enumerate() {
                let line = counts.entry(graph.servers).or_default().entry(*outcome);
                line.or_insert_with(|| vec![0; outcomes.len()])[variant] += 1;
            }
        }
        counts
    }

    /// The smallest graph of each outcome that a variant had.
    pub(crate) fn smallest(&self, variant: usize) -> BTreeMap<Outcome, Graph> {
        let mut smallest = BTreeMap::new();
        for (graph, outcomes) in self.rows.values() {
            smallest.entry(outcomes[variant]).or_insert(*graph);
        }
        smallest
    }

    /// The counts, with a total for each size.
    pub(crate) fn table(&self) -> String {
        let mut lines = Vec::new();
        for (servers, outcomes) in self.counts() {
            let mut totals = vec![0; self.variants.len()];
            let line = |title: &str, counts: &[usize]| {
                let first = [servers.to_string(), title.to_owned()].into_iter();
                first.chain(counts.iter().map(usize::to_string)).collect()
            };
            for (outcome, counts) in outcomes {
                lines.push(line(outcome.name(), &counts));
                totals
                    .iter_mut()
                    .zip(counts)
                    .for_each(|(total, count)| *total += count);
            }
            lines.push(line("total", &totals));
        }
        let header = ["servers", "outcome"].map(str::to_owned);
        table([&header[..], &self.variants].concat(), lines)
    }

    /// One row for each graph and variant.
    pub(crate) fn csv(&self) -> anyhow::Result<Vec<u8>> {
        let mut writer = csv::Writer::from_writer(Vec::new());
        let mut write = |record: [&str; 5]| writer.write_record(record);
        write(["graph", "servers", "broken_links", "variant", "outcome"])?;
        for (graph, outcomes) in self.rows.values() {
            let name = graph.name();
            let servers = graph.servers.to_string();
            let links = graph.broken_links();
            for (variant, outcome) in self.variants.iter().zip(outcomes) {
                write([&name, &servers, &links, variant, outcome.name()])?;
            }
        }
        Ok(writer.into_inner()?)
    }

    /// The content of the table, for programs.
    pub(crate) fn summary(&self) -> Value {
        let mut outcomes = Vec::new();
        for (servers, counts) in self.counts() {
            for (outcome, counts) in counts {
                let counts = self
                    .variants
                    .iter()
                    .zip(counts)
                    .filter(|(_, count)| *count > 0);
                outcomes.extend(counts.map(|(variant, count)| {
                    json!({ "servers": servers, "variant": variant, "outcome": outcome.name(), "graphs": count })
                }));
            }
        }
        json!({ "graphs": self.rows.len(), "outcomes": outcomes })
    }
}
