//! The measures of several variants on the same schedules, as tables, CSV and JSON.

use super::statistics::{Difference, Distribution};
use super::table;
use super::variant::Run;
use crate::availability::measures::{Measures, Snapshot};
use crate::backend::HarnessFault;
use crate::judge::Verdict;
use serde_json::{Map, Value, json};
use std::collections::BTreeMap;
use std::time::Duration;

/// One number that is reported for every run. Lower is better.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Measure {
    /// Its column in CSV and its key in JSON.
    key: &'static str,
    pub(crate) title: &'static str,
    value: fn(&Measures) -> f64,
}

pub(super) const NO_SINGLETON: Measure = Measure {
    key: "no_singleton_s",
    title: "no singleton (s)",
    value: |measures| seconds(measures.no_singleton),
};
const TWO_BELIEVE: Measure = Measure {
    key: "two_believe_s",
    title: "two believe (s)",
    value: |measures| seconds(measures.two_believe),
};
pub(super) const TWO_WRITE: Measure = Measure {
    key: "two_write_s",
    title: "two write (s)",
    value: |measures| seconds(measures.two_write),
};
pub(super) const DOWNED: Measure = Measure {
    key: "downed",
    title: "members downed",
    value: |measures| measures.downed.len() as f64,
};
pub(super) const NEEDLESS: Measure = Measure {
    key: "downed_needlessly",
    title: "downed needlessly",
    value: |measures| f64::from(measures.needless),
};
pub(super) const CLUSTERS_LOST: Measure = Measure {
    key: "clusters_lost",
    title: "clusters lost",
    value: |measures| f64::from(measures.clusters_lost),
};
const NO_SERVER: Measure = Measure {
    key: "no_server_s",
    title: "no server or store (s)",
    value: |measures| seconds(measures.no_server),
};
/// All measures, in the order of the report.
pub(crate) const MEASURES: [Measure; 7] = [
    NO_SINGLETON,
    TWO_BELIEVE,
    TWO_WRITE,
    DOWNED,
    NEEDLESS,
    CLUSTERS_LOST,
    NO_SERVER,
];
/// The measures whose worst schedule is saved.
pub(crate) const WORST_OF: [Measure; 4] = [NO_SINGLETON, TWO_WRITE, NEEDLESS, CLUSTERS_LOST];

impl Measure {
    pub(crate) fn of(&self, measures: &Measures) -> f64 {
        (self.value)(measures)
    }
}

/// In whole milliseconds, so that the CSV file holds exactly what the summary is computed from.
fn seconds(duration: Duration) -> f64 {
    duration.as_millis() as f64 / 1_000.0
}

/// One schedule under one variant.
#[derive(Clone, Debug)]
pub(crate) struct Cell {
    /// `pass`, `undecided`, `violation`, `error`, or `unjudged` for the baseline.
    verdict: &'static str,
    /// Missing after an error, or a violation, which ends a run early.
    measures: Option<Measures>,
    /// The cluster was whole at the first fault.
    formed: bool,
}

impl Cell {
    pub(crate) fn of(result: &Result<Run, HarnessFault>) -> Self {
        let (verdict, run) = match result {
            Ok(run) => match run.verdict {
                None => ("unjudged", Some(run)),
                Some(Verdict::Pass) => ("pass", Some(run)),
                Some(Verdict::Undecided(_)) => ("undecided", Some(run)),
                Some(Verdict::Violation(_)) => ("violation", None),
            },
            Err(_) => ("error", None),
        };
        let timeline = run.map(|run| &run.timeline);
        Self {
            verdict,
            measures: timeline.map(Measures::of),
            formed: timeline
                .is_some_and(|timeline| Snapshot::before(timeline, timeline.from).whole),
        }
    }
}

/// One schedule under every variant.
#[derive(Clone, Debug)]
pub(crate) struct Row {
    pub(crate) schedule: String,
    pub(crate) servers: usize,
    pub(crate) cells: Vec<Cell>,
}

/// All rows, by the number of their schedule, so that nothing depends on the order of completion.
#[derive(Clone, Debug)]
pub(crate) struct Comparison {
    /// The first is the baseline of the differences.
    pub(crate) variants: Vec<String>,
    pub(crate) rows: BTreeMap<u64, Row>,
}

impl Comparison {
    /// The runs of a variant, with their numbers, on the schedules that every variant completed.
    fn paired(&self, variant: usize) -> impl Iterator<Item = (u64, &Measures)> {
        let rows = self.rows.iter();
        rows.filter(|(_, row)| row.cells.iter().all(|cell| cell.measures.is_some()))
            .filter_map(move |(number, row)| Some((*number, row.cells[variant].measures.as_ref()?)))
    }

    /// The number of schedules that every variant completed.
    pub(crate) fn compared(&self) -> usize {
        self.paired(0).count()
    }

    /// The number of schedules in which some variant's cluster had not formed at the first fault.
    pub(crate) fn unformed(&self) -> usize {
        let rows = self.paired(0).map(|(number, _)| &self.rows[&number]);
        rows.filter(|row| row.cells.iter().any(|cell| !cell.formed))
            .count()
    }

    pub(super) fn values(&self, variant: usize, measure: &Measure) -> Vec<f64> {
        self.paired(variant)
            .map(|(_, measures)| measure.of(measures))
            .collect()
    }

    /// The first schedule with the highest value, and that value, unless it is zero.
    pub(crate) fn worst(&self, variant: usize, measure: &Measure) -> Option<(u64, f64)> {
        let values = self
            .paired(variant)
            .map(|(number, measures)| (number, measure.of(measures)));
        let worst = values.reduce(|worst, next| if next.1 > worst.1 { next } else { worst });
        worst.filter(|(_, value)| *value > 0.0)
    }

    fn difference(&self, variant: usize, measure: &Measure) -> Option<Difference> {
        let difference =
            || Difference::of(&self.values(variant, measure), &self.values(0, measure));
        (variant > 0).then(difference)
    }

    fn unrecovered(&self, variant: usize) -> usize {
        self.paired(variant)
            .filter(|(_, measures)| !measures.recovered)
            .count()
    }

    /// One line for each measure and variant: its distribution, and its difference from the first.
    pub(crate) fn table(&self) -> String {
        let header = [
            "measure",
            "variant",
            "runs > 0",
            "mean",
            "p50",
            "p90",
            "p99",
            "max",
            "difference [95% CI]",
        ];
        let mut lines = Vec::new();
        for measure in &MEASURES {
            for (variant, name) in self.variants.iter().enumerate() {
                let found = Distribution::of(&self.values(variant, measure));
                let title = if variant == 0 { measure.title } else { "" };
                let mut line = vec![title.to_owned(), name.clone(), found.nonzero.to_string()];
                line.push(format!("{:.3}", found.mean));
                let decimals = usize::from(measure.key.ends_with("_s"));
                let quantiles = [found.p50, found.p90, found.p99, found.max];
                line.extend(quantiles.map(|value| format!("{value:.decimals$}")));
                line.push(
                    self.difference(variant, measure)
                        .map(difference_text)
                        .unwrap_or_default(),
                );
                lines.push(line);
            }
        }
        table(header.map(str::to_owned).into(), lines)
    }

    /// The variants that did not recover in some runs, with the number of those runs.
    pub(crate) fn not_recovered(&self) -> impl Iterator<Item = (&str, usize)> {
        let variants = self.variants.iter().enumerate();
        let counts = variants.map(|(variant, name)| (name.as_str(), self.unrecovered(variant)));
        counts.filter(|(_, count)| *count > 0)
    }

    /// One row for each schedule and variant.
    pub(crate) fn csv(&self) -> anyhow::Result<Vec<u8>> {
        let mut writer = csv::Writer::from_writer(Vec::new());
        let header = ["schedule", "servers", "variant", "verdict"].into_iter();
        let header = header
            .chain(MEASURES.map(|measure| measure.key))
            .chain(["recovered"]);
        writer.write_record(header)?;
        for row in self.rows.values() {
            for (name, cell) in self.variants.iter().zip(&row.cells) {
                let mut record = vec![
                    row.schedule.clone(),
                    row.servers.to_string(),
                    name.clone(),
                    cell.verdict.to_owned(),
                ];
                let field = |text: &dyn Fn(&Measures) -> String| {
                    cell.measures.as_ref().map(text).unwrap_or_default()
                };
                record.extend(
                    MEASURES.map(|measure| field(&|measures| measure.of(measures).to_string())),
                );
                record.push(field(&|measures| measures.recovered.to_string()));
                writer.write_record(record)?;
            }
        }
        Ok(writer.into_inner()?)
    }

    /// The content of the table, for programs.
    pub(crate) fn summary(&self) -> Value {
        let variants = self.variants.iter().enumerate().map(|(variant, name)| {
            let measures = MEASURES.iter().map(|measure| {
                let mut summary = json!(Distribution::of(&self.values(variant, measure)));
                summary["difference"] = json!(self.difference(variant, measure));
                let worst = self.worst(variant, measure);
                summary["worst"] = json!(worst.map(|(number, _)| &self.rows[&number].schedule));
                (measure.key.to_owned(), summary)
            });
            json!({
                "name": name,
                "not_recovered": self.unrecovered(variant),
                "measures": measures.collect::<Map<_, _>>(),
            })
        });
        json!({
            "schedules": self.rows.len(),
            "compared": self.compared(),
            "variants": variants.collect::<Vec<_>>(),
        })
    }
}

fn difference_text(difference: Difference) -> String {
    let mean = difference.mean;
    match difference.interval {
        _ if difference.lower + difference.higher == 0 => "none".to_owned(),
        Some((low, high)) => format!("{mean:+.3} [{low:+.3}, {high:+.3}]"),
        None => format!("{mean:+.3}"),
    }
}
