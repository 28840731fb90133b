//! `doyen-sim replay` of a schedule that is for the baseline, or that expects measures: prints what
//! happened to whom and when, and then the measures.

use super::{Outcome, ended, note, say, say_json};
use crate::backend::Backend;
use crate::classic;
use crate::judge::Verdict;
use crate::run::measured::{MeasuredTrial, amount, measured};
use crate::run::report::{Standing, standing};
use crate::run::reproduction::Reproduction;
use crate::run::trial::alone;
use crate::schedule::measures::{Amount, Measure};
use crate::schedule::model::Schedule;
use anyhow::anyhow;
use serde_json::{Map, Value, json};

pub(super) fn replay(
    backend: &(dyn Backend + Sync),
    schedule: &Schedule,
    reproduction: Option<&Reproduction>,
    json: bool,
) -> Outcome {
    let run = alone(backend, || measured(backend, schedule, None))?;
    let standing = standing(schedule, &Ok(run.trial.clone()));
    let verdict = match &run.trial.verdict {
        Verdict::Pass => "pass".to_owned(),
        Verdict::Violation(violation) => format!("violation of {}", violation.oracle),
        Verdict::Undecided(why) => format!("undecided: {why}"),
    };
    if json {
        let measures = Measure::ALL.map(|measure| {
            let key = measure.name().replace('-', "_");
            match amount(&run.measures, measure) {
                Amount::Time(time) => (format!("{key}_s"), json!(time.0 as f64 / 1e6)),
                Amount::Count(count) => (key, json!(count)),
            }
        });
        say_json(&json!({
            "name": schedule.name,
            "verdict": verdict,
            "as_expected": standing == Standing::AsExpected,
            "events": run.trial.events,
            "measures": Value::Object(Map::from_iter(measures)),
            "reproduction": reproduction,
        }));
    } else {
        print_history(schedule, &run);
        print_measures(schedule, &run);
    }
    note(&format!(
        "{}: {verdict}\n{} events, {:.1} simulated seconds",
        schedule.name,
        run.trial.events,
        run.trial.simulated.as_secs_f64(),
    ));
    ended(standing)
}

/// Warns of the parts of a schedule for the baseline that have no effect on it.
pub(super) fn note_ignored(file: &str, schedule: &Schedule) {
    if !schedule.is_classic() {
        return;
    }
    let ignored = Vec::from_iter(classic::ignored(schedule));
    if !ignored.is_empty() {
        note(&format!("{file}: classic ignores: {}", ignored.join(", ")));
    }
}

/// The error of a command that cannot work with such a schedule.
pub(super) fn only_replayed(schedule: &Schedule, why: &str) -> anyhow::Error {
    let name = &schedule.name;
    anyhow!("{name}: {why}; `doyen-sim replay` prints what happened in it")
}

/// Ends with an empty line.
fn print_history(schedule: &Schedule, run: &MeasuredTrial) {
    if let Some(log) = &run.log {
        return say(&log.to_string());
    }
    for (at, change) in &run.timeline.changes {
        let at = at.to_string();
        say(&format!("{at:>9}  {}", change.describe(schedule)));
    }
    say("");
}

fn print_measures(schedule: &Schedule, run: &MeasuredTrial) {
    let expected = schedule.expected_measures().unwrap_or_default();
    for measure in Measure::ALL {
        let range = expected.iter().find(|range| range.measure == measure);
        let range = range.map(|range| format!("  (expected: {range})"));
        let name = measure.name();
        let found = amount(&run.measures, measure).to_string();
        say(&format!(
            "{name:<18}{found:>9}{}",
            range.unwrap_or_default()
        ));
    }
}
