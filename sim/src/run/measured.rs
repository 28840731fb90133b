//! A trial of a schedule that is for the baseline, or that expects measures.

use super::expectation::UnmetExpectation;
use super::trial::{Trial, recorded};
use crate::availability::measures::Measures;
use crate::availability::observer::Observer;
use crate::availability::timeline::{Change, Timeline};
use crate::backend::{Backend, HarnessFault};
use crate::classic;
use crate::coverage::Counters;
use crate::judge::Verdict;
use crate::oracle::support::report::list;
use crate::panics::caught;
use crate::schedule::measures::{Amount, Expected, Measure};
use crate::schedule::model::{At, Schedule};
use crate::trace::observation::{Both, Sink};
use doyen_core::time::Time;
use std::time::Duration;

/// A trial, and what it was judged by.
#[derive(Debug)]
pub(crate) struct MeasuredTrial {
    pub(crate) trial: Trial,
    pub(crate) timeline: Timeline,
    pub(crate) measures: Measures,
    /// Only the baseline has one.
    pub(crate) log: Option<classic::Log>,
}

/// Runs a schedule on the baseline, or on Doyen with this backend. If no oracle objects, a measure
/// that is not as expected is a violation of `measures`. `recorder` listens to a run of Doyen.
pub(crate) fn measured(
    backend: &dyn Backend,
    schedule: &Schedule,
    recorder: Option<&mut dyn Sink>,
) -> Result<MeasuredTrial, HarnessFault> {
    let expected = schedule.expected_measures();
    let expected = expected.map_err(|wrong| HarnessFault(wrong.to_string()))?;
    let (mut trial, timeline, log) = if schedule.is_classic() {
        let run = caught(|| classic::simulate(schedule))
            .map_err(|panic| HarnessFault(format!("the simulator panicked: {panic}")))??;
        let trial = Trial {
            engine: "classic",
            verdict: Verdict::Pass,
            sometimes: Counters::default(),
            events: run.events,
            simulated: run.simulated,
        };
        (trial, run.timeline, Some(run.log))
    } else {
        let mut observer = Observer::new(schedule);
        let trial = match recorder {
            Some(recorder) => recorded(backend, schedule, &mut Both(&mut observer, recorder))?,
            None => recorded(backend, schedule, &mut observer)?,
        };
        (trial, observer.into_timeline(), None)
    };
    let measures = Measures::of(&timeline);
    let mut expected = expected.iter();
    let missed = expected.find(|expected| !expected.allows(amount(&measures, expected.measure)));
    if let (Some(expected), Verdict::Pass) = (missed, &trial.verdict) {
        let name = expected.measure.name();
        let found = amount(&measures, expected.measure);
        let what = format!("`{name}` is {found}, and the schedule expects {expected}");
        trial.verdict = Verdict::Violation(if expected.is_exceeded_by(found) {
            let at = exceeded_at(expected, &timeline);
            UnmetExpectation::TooHigh(expected.measure)
                .violation(at, what + &last_changes(&timeline, at, schedule))
        } else {
            let end = timeline.until.min(Time::ZERO.after(trial.simulated));
            UnmetExpectation::TooLow(expected.measure).violation(end, what)
        });
    }
    Ok(MeasuredTrial {
        trial,
        timeline,
        measures,
        log,
    })
}

/// The first moment at which a measure was above its maximum. No measure ever decreases.
fn exceeded_at(expected: &Expected, timeline: &Timeline) -> Time {
    let mut part = timeline.clone();
    let mut min = timeline.from.as_nanos();
    let mut max = timeline.until.as_nanos();
    while min < max {
        let middle = min.midpoint(max);
        part.until = Time::from_nanos(middle);
        if expected.is_exceeded_by(amount(&Measures::of(&part), expected.measure)) {
            max = middle;
        } else {
            min = middle + 1;
        }
    }
    Time::from_nanos(max)
}

/// What last happened to servers up to this time, as a clause. `explain` starts at those servers.
fn last_changes(timeline: &Timeline, until: Time, schedule: &Schedule) -> String {
    let changes = timeline.changes.iter();
    let changes =
        changes.filter(|(at, change)| *at <= until && !matches!(change, Change::Link { .. }));
    let Some((last, _)) = changes.clone().next_back() else {
        return String::new();
    };
    let latest = changes.filter(|(at, _)| at == last);
    let latest = list(latest.map(|(_, change)| change.describe(schedule)));
    format!("; at {last} {latest}")
}

/// The value of one measure; a time in whole milliseconds, as `compare` reports it.
pub(crate) fn amount(measures: &Measures, measure: Measure) -> Amount {
    let time = |duration: Duration| {
        let millis = u64::try_from(duration.as_millis()).unwrap_or(u64::MAX);
        Amount::Time(At::from_millis(millis))
    };
    match measure {
        Measure::NoSingleton => time(measures.no_singleton),
        Measure::TwoBelieve => time(measures.two_believe),
        Measure::TwoWrite => time(measures.two_write),
        Measure::Downed => Amount::Count(measures.downed.len() as u64),
        Measure::DownedNeedlessly => Amount::Count(measures.needless.into()),
        Measure::ClustersLost => Amount::Count(measures.clusters_lost.into()),
        Measure::NoServer => time(measures.no_server),
    }
}
