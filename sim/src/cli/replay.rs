//! `doyen-sim replay`: runs one schedule again, or flight recordings.

use super::measured;
use super::recordings::{self, Listing};
use super::subject::Subject;
use super::{Exit, Outcome, ended, note, say_json};
use crate::backend::Backend;
use crate::env::process::SERVICE;
use crate::judge::Verdict;
use crate::run::origin::Origin;
use crate::run::report::{Standing, counted, standing};
use crate::run::reproduction::Reproduction;
use crate::run::trial::{Trial, alone, recorded};
use crate::schedule::format;
use crate::schedule::model::Schedule;
use crate::trace::observation::{Observation, Sink, TaskObservation};
use crate::trace::trail::{Tracker, Trail};
use anyhow::bail;
use clap::Args;
use doyen_core::time::Time;
use serde_json::json;
use std::io::{self, BufWriter, StdoutLock, Write};

#[derive(Args, Clone, Debug)]
#[command(after_long_help = super::help::REPLAY)]
pub(super) struct Options {
    #[command(flatten)]
    subject: Subject,
    #[command(flatten)]
    recordings: recordings::Options,
    /// Print the schedule, or the settings of a recorded server, without running it.
    #[arg(long)]
    print: bool,
    /// Run it on the baseline `classic`, a model of spark-jobserver's cluster, instead of Doyen.
    #[arg(long, conflicts_with_all = ["trace", "backend", "bug"])]
    classic: bool,
    /// Print every observation of the run with its time, one on each line.
    #[arg(long, conflicts_with = "json")]
    trace: bool,
    /// Print the result as one line of JSON on standard output.
    #[arg(long)]
    json: bool,
}

impl Options {
    const fn listing(&self) -> Listing {
        match (self.print, self.trace, self.json) {
            (true, ..) => Listing::Settings,
            (_, true, _) => Listing::Trace,
            (.., true) => Listing::Json,
            _ => Listing::Decisions,
        }
    }
}

/// Hashes the run, and prints each observation if asked to.
struct Tracer {
    tracker: Tracker,
    lines: Option<BufWriter<StdoutLock<'static>>>,
}

impl Sink for Tracer {
    fn seen(&mut self, at: Time, observation: &Observation<'_>) {
        self.tracker.seen(at, observation);
        if let Some(lines) = &mut self.lines {
            // A reader that goes away (`| head`) has seen enough.
            let _ = writeln!(lines, "{at} {observation:?}");
        }
    }

    fn task_seen(&mut self, at: Time, observation: &TaskObservation<'_>) {
        if let Some(lines) = &mut self.lines {
            let _ = writeln!(lines, "{at} {observation:?}");
        }
    }

    fn is_settled(&self) -> bool {
        true
    }
}

pub(super) fn run(options: &Options) -> Outcome {
    if let Some(recordings) = options.recordings.open(&options.subject)? {
        if options.classic {
            bail!("`--classic` takes a schedule or a seed, not a recording");
        }
        return recordings.replay(options.listing());
    }
    let (suite, mut schedule, mut header) = options.subject.read()?;
    if options.classic && !schedule.is_classic() {
        schedule.set_classic();
        measured::note_ignored(&schedule.name, &schedule);
    }
    if options.print {
        super::say(&format::write(&schedule)?);
        return Ok(Exit::Passed);
    }
    let backend = options.subject.backend(&suite)?;
    if schedule.rest.contains_key(SERVICE) {
        // The backend refuses it in every build, so there is no run to compare.
        header = None;
    }
    // `--trace` is for Doyen, and ignores measures. The saved run did not, so it gets a run of its own.
    let mut reproduction = header
        .take_if(|_| schedule.is_measured())
        .map(|header| Reproduction::new(header, Origin::record(&*backend, &schedule)));
    let outcome = if schedule.is_classic() || (schedule.is_measured() && !options.trace) {
        measured::replay(&*backend, &schedule, reproduction.as_ref(), options.json)
    } else {
        alone(&*backend, || {
            let (result, trail) = traced(options, &*backend, &schedule);
            if let Some(header) = header {
                let origin = Origin::new(backend.name(), &schedule, &result, Some(trail.hash()));
                reproduction = Some(Reproduction::new(header, origin));
            }
            report(options, &schedule, &result, &trail, reproduction.as_ref())
        })
    };
    if let Some(reproduction) = reproduction {
        note(&reproduction.to_string());
    }
    outcome
}

fn traced(
    options: &Options,
    backend: &dyn Backend,
    schedule: &Schedule,
) -> (Result<Trial, String>, Trail) {
    let lines = || BufWriter::new(io::stdout().lock());
    let mut tracer = Tracer {
        tracker: Tracker::default(),
        lines: options.trace.then(lines),
    };
    let result = recorded(backend, schedule, &mut tracer);
    (result.map_err(|fault| fault.0), tracer.tracker.trail())
}

fn report(
    options: &Options,
    schedule: &Schedule,
    result: &Result<Trial, String>,
    trail: &Trail,
    reproduction: Option<&Reproduction>,
) -> Outcome {
    let standing = standing(schedule, result);
    if let Ok(trial) = result {
        let verdict = match &trial.verdict {
            Verdict::Pass => "pass".to_owned(),
            Verdict::Violation(violation) => format!(
                "violation of {} at {}: {}",
                violation.oracle, violation.at, violation.what
            ),
            Verdict::Undecided(why) => format!("undecided: {why}"),
        };
        note(&format!(
            "{}: {verdict}\n{} events, {:.1} simulated seconds, trace {:016x} of {} observations",
            schedule.name,
            trial.events,
            trial.simulated.as_secs_f64(),
            trail.hash(),
            trail.length()
        ));
        if options.json {
            say_json(&json!({
                "name": schedule.name,
                "verdict": verdict,
                "as_expected": standing == Standing::AsExpected,
                "events": trial.events,
                "trace": format!("{:016x}", trail.hash()),
                "observations": trail.length(),
                "sometimes": counted(&trial.sometimes),
                "reproduction": reproduction,
            }));
        }
    }
    ended(standing)
}
