//! The samples of a run. They are written as they come, and drawn also after an interruption.

use super::account::Account;
use super::plot;
use super::trend::{self, Noise, Trend};
use crate::say;
use anyhow::Result;
use serde_json::{Map, Value, json};
use std::collections::BTreeMap;
use std::fmt;
use std::fs::File;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::time::Duration;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Measure {
    Memory,
    Heap,
    Metaspace,
    Descriptors,
    Threads,
    Processes,
    Size,
    Files,
    Folders,
    Records,
    Objects,
}

impl Measure {
    const fn name(self) -> &'static str {
        match self {
            Self::Memory => "memory_kib",
            Self::Heap => "heap_kib",
            Self::Metaspace => "metaspace_kib",
            Self::Descriptors => "descriptors",
            Self::Threads => "threads",
            Self::Processes => "processes",
            Self::Size => "size_kib",
            Self::Files => "files",
            Self::Folders => "folders",
            Self::Records => "records",
            Self::Objects => "objects",
        }
    }

    const fn is_stored(self) -> bool {
        matches!(
            self,
            Self::Size | Self::Files | Self::Folders | Self::Records | Self::Objects
        )
    }

    /// What is stored varies with the throughput. Unbounded growth adds about 40% in a window.
    const fn noise(self) -> Noise {
        let (absolute, share) = match self {
            Self::Memory => (1_024.0, 0.05),
            Self::Heap => (2_048.0, 0.03),
            Self::Metaspace => (2_048.0, 0.02),
            Self::Descriptors => (5.0, 0.0),
            Self::Threads => (5.0, 0.1),
            Self::Processes => (2.0, 0.1),
            Self::Size => (128.0, 0.1),
            Self::Files | Self::Folders | Self::Records | Self::Objects => (4.0, 0.1),
        };
        Noise { absolute, share }
    }
}

/// Names a series.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Key {
    pub(super) subject: String,
    pub(super) measure: Measure,
    /// What limits it, if a run is too short to reach that limit.
    pub(super) bound: Option<&'static str>,
}

impl fmt::Display for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.subject, self.measure.name())
    }
}

/// The values at one time.
#[derive(Debug, Default)]
pub(super) struct Sample(BTreeMap<Key, u64>);

impl Sample {
    pub(super) fn add(&mut self, subject: &str, measure: Measure, value: u64) {
        self.add_bounded(subject, measure, value, None);
    }

    pub(super) fn add_bounded(
        &mut self,
        subject: &str,
        measure: Measure,
        value: u64,
        bound: Option<&'static str>,
    ) {
        let subject = subject.to_owned();
        *self
            .0
            .entry(Key {
                subject,
                measure,
                bound,
            })
            .or_default() += value;
    }
}

pub(super) struct Samples {
    /// Minutes and values.
    series: BTreeMap<Key, Vec<(f64, f64)>>,
    pub(super) faults: Vec<f64>,
    /// The minute of the last sample.
    pub(super) end: f64,
    times: Vec<f64>,
    file: File,
    drawing: PathBuf,
}

impl Samples {
    pub(super) fn create(folder: &Path) -> Result<Self> {
        Ok(Self {
            series: BTreeMap::new(),
            faults: Vec::new(),
            end: 0.0,
            times: Vec::new(),
            file: File::create(folder.join("samples.jsonl"))?,
            drawing: folder.join("soak.svg"),
        })
    }

    pub(super) fn add(&mut self, at: Duration, mut sample: Sample) -> Result<()> {
        let mut line = json!({"seconds": at.as_secs()});
        self.end = at.as_secs_f64() / 60.0;
        // A kind of record or a folder may be absent for a while. A process may not.
        for key in self.series.keys().filter(|key| key.measure.is_stored()) {
            sample.0.entry(key.clone()).or_default();
        }
        for (key, value) in sample.0 {
            line[key.to_string()] = value.into();
            let points = self.series.entry(key).or_insert_with_key(|key| {
                let earlier = self.times.iter().filter(|_| key.measure.is_stored());
                earlier.map(|at| (*at, 0.0)).collect()
            });
            points.push((self.end, value as f64));
        }
        self.times.push(self.end);
        if self.times.len().is_multiple_of(10) {
            self.draw();
        }
        self.file.write_all(format!("{line}\n").as_bytes())?;
        Ok(())
    }

    pub(super) fn mark_fault(&mut self, at: Duration) {
        self.faults.push(at.as_secs_f64() / 60.0);
    }

    pub(super) fn trends(&self) -> impl Iterator<Item = (&Key, &[(f64, f64)], Trend)> {
        self.series.iter().map(|(key, points)| {
            (
                key,
                &points[..],
                trend::of(points, self.end, key.measure.noise()),
            )
        })
    }

    pub(super) fn report(&self, account: &Account, result: &mut Map<String, Value>) {
        let mut growing = Vec::new();
        let mut bounded = Vec::new();
        let mut unjudged = Vec::new();
        for (key, _, trend) in self.trends() {
            let series = key.to_string();
            match (trend, key.bound) {
                (Trend::Level, _) => {}
                (Trend::TooFewSamples, _) => unjudged.push(series),
                (Trend::Growing(levels), None) => {
                    growing.push(json!({"series": series, "levels": levels}));
                }
                (Trend::Growing(levels), Some(bound)) => {
                    bounded.push(json!({"series": series, "levels": levels, "bound": bound}));
                }
            }
        }
        if self.series.is_empty() {
            account.wrong("no sample was taken".to_owned());
        }
        if let Some(first) = unjudged.first() {
            account.wrong(format!(
                "{} series have too few samples, such as {first}",
                unjudged.len()
            ));
        }
        result.insert("growing".to_owned(), growing.into());
        result.insert("bounded".to_owned(), bounded.into());
        result.insert("series".to_owned(), self.series.len().into());
        result.insert("samples".to_owned(), self.times.len().into());
        result.insert("faults".to_owned(), self.faults.len().into());
    }

    fn draw(&self) {
        if self.times.len() > 1
            && let Err(error) = plot::draw(&self.drawing, self)
        {
            say::note(format!("cannot draw {}: {error:#}", self.drawing.display()));
        }
    }
}

impl Drop for Samples {
    fn drop(&mut self) {
        self.draw();
    }
}
