//! One schedule, run by one backend and checked by the oracles.

use super::expectation::{UnmetExpectation, happened};
use super::measured::measured;
use crate::backend::direct::Direct;
use crate::backend::{Backend, HarnessFault};
use crate::coverage::Counters;
use crate::judge::{Judge, Verdict};
use crate::oracle::support::tally::counting;
use crate::panics::caught;
use crate::schedule::model::{Expect, Schedule};
use crate::schedule::settings::config_of;
use crate::service::checks::ServiceChecks;
use crate::trace::observation::Sink;
use doyen_core::config::Config;
use doyen_core::time::Time;
use std::time::Duration;

/// The result of running and judging a schedule.
#[derive(Clone, Debug)]
pub struct Trial {
    /// The backend that ran it.
    pub engine: &'static str,
    /// The oracles' verdict.
    pub verdict: Verdict,
    /// How often each coverage point was reached.
    pub sometimes: Counters,
    /// The number of events handled.
    pub events: u64,
    /// Simulated time.
    pub simulated: Duration,
}

/// Runs a schedule and judges it by every oracle, and by the measures that it expects. A
/// schedule for the baseline runs on the baseline, whatever the backend.
///
/// # Errors
/// The schedule cannot be run.
pub fn trial(backend: &dyn Backend, schedule: &Schedule) -> Result<Trial, HarnessFault> {
    if schedule.is_measured() {
        return measured(backend, schedule, None).map(|run| run.trial);
    }
    judged(backend, schedule, None, None)
}

/// The same, on a thread of its own if the backend needs one.
///
/// # Errors
/// The schedule cannot be run.
pub fn tried(backend: &(dyn Backend + Sync), schedule: &Schedule) -> Result<Trial, String> {
    alone(backend, || trial(backend, schedule)).map_err(|fault| fault.0)
}

/// Runs Doyen and judges it by the oracles and its `never`, while `recorder` listens to the run.
///
/// # Errors
/// The schedule cannot be run.
pub fn recorded(
    backend: &dyn Backend,
    schedule: &Schedule,
    recorder: &mut dyn Sink,
) -> Result<Trial, HarnessFault> {
    judged(backend, schedule, None, Some(recorder))
}

/// The same, also by the oracles of a user's service if the backend runs one.
pub(crate) fn judged(
    backend: &dyn Backend,
    schedule: &Schedule,
    service: Option<&dyn ServiceChecks>,
    recorder: Option<&mut dyn Sink>,
) -> Result<Trial, HarnessFault> {
    let (trial, checks) = counting(|| run(backend, schedule, service, recorder));
    let mut trial = trial?;
    trial.sometimes.checks = checks;
    Ok(trial)
}

fn run(
    backend: &dyn Backend,
    schedule: &Schedule,
    service: Option<&dyn ServiceChecks>,
    recorder: Option<&mut dyn Sink>,
) -> Result<Trial, HarnessFault> {
    let config = common_config(schedule)?;
    let mut judge = Judge::new(schedule, &config);
    if backend.has_real_hosts() {
        judge = judge.of_real_hosts();
    }
    if let Some(service) = service {
        judge = judge.with_service(service);
    }
    if let Some(recorder) = recorder {
        judge = judge.recorded_by(recorder);
    }
    let ended = caught(|| backend.run(schedule, &mut judge));
    // Other backends have other latencies, so a fault meets another moment there.
    let forbidden = judge
        .forbidden()
        .filter(|_| backend.name() == Direct.name());
    let (mut judged, events, simulated) = match ended {
        Ok(ran) => {
            let ran = ran?;
            (judge.judge(&ran), ran.events, ran.simulated)
        }
        Err(panic) if is_of_program(&panic.to_string()) => {
            let at = judge.at();
            (judge.panicked(&panic.to_string()), 0, at.since(Time::ZERO))
        }
        Err(panic) => {
            return Err(HarnessFault(format!("the simulator panicked: {panic}")));
        }
    };
    let has_no_other_failure = match (&judged.verdict, &schedule.expect) {
        (Verdict::Violation(violation), Expect::Violation(oracle)) => violation.is_of(oracle),
        (verdict, _) => matches!(verdict, Verdict::Pass),
    };
    if let Some((point, at)) = forbidden.filter(|_| has_no_other_failure) {
        let what = happened(point, judged.counters.of(point));
        judged.verdict = Verdict::Violation(UnmetExpectation::Never(point).violation(at, what));
    }
    Ok(Trial {
        engine: backend.name(),
        verdict: judged.verdict,
        sometimes: judged.counters,
        events,
        simulated,
    })
}

/// Whether a panic's location is in the simulated code.
fn is_of_program(panic: &str) -> bool {
    let place = panic.rsplit_once(" at ").map_or("", |(_, place)| place);
    ["core/", "runtime/"]
        .iter()
        .any(|folder| place.starts_with(folder))
}

/// The configuration that all processes of a schedule share.
fn common_config(schedule: &Schedule) -> Result<Config, HarnessFault> {
    let config = config_of(schedule, None).map_err(|error| HarnessFault(error.to_string()))?;
    Ok(config.get().clone())
}

/// Runs `work`, on a thread of its own if the backend needs one.
pub fn alone<T: Send>(backend: &dyn Backend, work: impl FnOnce() -> T + Send) -> T {
    if !backend.needs_thread() {
        return work();
    }
    std::thread::scope(|scope| match scope.spawn(work).join() {
        Ok(result) => result,
        Err(panic) => std::panic::resume_unwind(panic),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::backend::Ran;
    use crate::schedule::generate::generate;
    use crate::schedule::generate::profile::ValidProfile;

    struct Broken;

    impl Backend for Broken {
        fn name(&self) -> &'static str {
            "broken"
        }

        fn run(&self, _: &Schedule, _: &mut dyn Sink) -> Result<Ran, HarnessFault> {
            panic!("not thought of");
        }
    }

    /// A panic of the simulator is an error, and one of the simulated program a violation.
    #[test]
    fn panics_are_classified_by_location() {
        let schedule = generate(1, &ValidProfile::default());
        let fault = tried(&Broken, &schedule).unwrap_err();
        assert!(
            fault.contains("not thought of at sim/src/run/trial.rs:"),
            "{fault}"
        );
        assert!(is_of_program("index 3 at core/src/outbox.rs:7:1"));
        assert!(!is_of_program("index 3 at sim/src/env/lifecycle.rs:7:1"));
    }
}
