//! A trial of a schedule that is for the baseline, or that expects measures.

use super::trial::{Trial, recorded};
use crate::availability::measures::Measures;
use crate::availability::observer::Observer;
use crate::availability::timeline::Timeline;
use crate::backend::{Backend, HarnessFault};
use crate::classic;
use crate::coverage::Counters;
use crate::judge::Verdict;
use crate::oracle::support::report::violation;
use crate::panics::caught;
use crate::schedule::measures::{Amount, MEASURES, Measure};
use crate::schedule::model::{At, Schedule};
use std::time::Duration;

/// A trial, and what it was judged by.
#[derive(Debug)]
pub(crate) struct Measured {
    pub(crate) trial: Trial,
    pub(crate) timeline: Timeline,
    pub(crate) measures: Measures,
    /// Only the baseline has one.
    pub(crate) log: Option<classic::Log>,
}

/// Runs a schedule on the baseline, or on Doyen with this backend. If no oracle objects, a measure
/// that is not as expected is a violation of `measures`.
pub(crate) fn measured(
    engine: &dyn Backend,
    schedule: &Schedule,
) -> Result<Measured, HarnessFault> {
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
        let trial = recorded(engine, schedule, &mut observer)?;
        (trial, observer.into_timeline(), None)
    };
    let measures = Measures::of(&timeline);
    let mut expected = expected.iter();
    let missed = expected.find(|expected| !expected.allows(amount(&measures, expected.measure)));
    if let (Some(expected), Verdict::Pass) = (missed, &trial.verdict) {
        let (name, found) = (expected.measure.name(), amount(&measures, expected.measure));
        let what = format!("`{name}` is {found}, and the schedule expects {expected}");
        trial.verdict = Verdict::Violation(violation(MEASURES, timeline.until, name, what));
    }
    Ok(Measured {
        trial,
        timeline,
        measures,
        log,
    })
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
