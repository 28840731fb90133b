//! Runs schedules with a user's service, and checks that the runs are deterministic.

use super::checks::UserCode;
use super::{Failure, Simulation};
use crate::availability::observer::Observer;
use crate::availability::timeline::Timeline;
use crate::backend::{self, Backend, HarnessFault, Ran};
use crate::env::process::MakeMember;
use crate::run::origin::Origin;
use crate::run::report::{Standing, standing};
use crate::run::runner::run_all;
use crate::run::trial::{Trial, alone, judged};
use crate::schedule::check::SEED_MAX;
use crate::schedule::model::Schedule;
use crate::trace::differ::{Scribe, Window, difference, window};
use crate::trace::observation::{Both, Sink};
use crate::trace::trail::Tracker;
use doyen_core::cluster::Service;
use std::collections::BTreeMap;
use std::num::NonZeroUsize;
use std::ops::Range;
use std::sync::Arc;

type RunFn = fn(&Schedule, Option<Arc<dyn MakeMember>>, &mut dyn Sink) -> Result<Ran, HarnessFault>;

/// A backend, with its entry for a user's service.
#[derive(Clone, Copy)]
pub(super) struct ServiceBackend {
    pub(super) plain: &'static (dyn Backend + Sync),
    run: RunFn,
}

/// The backends of this build.
pub(super) const BACKENDS: &[ServiceBackend] = &[
    ServiceBackend {
        plain: &backend::direct::Direct,
        run: backend::direct::run,
    },
    #[cfg(madsim)]
    ServiceBackend {
        plain: &backend::madsim::Madsim,
        run: backend::madsim::run,
    },
];

/// A backend with the members of one run.
struct WithMembers(ServiceBackend, Arc<dyn MakeMember>);

impl Backend for WithMembers {
    fn name(&self) -> &'static str {
        self.0.plain.name()
    }

    fn has_real_hosts(&self) -> bool {
        self.0.plain.has_real_hosts()
    }

    fn run(&self, schedule: &Schedule, sink: &mut dyn Sink) -> Result<Ran, HarnessFault> {
        (self.0.run)(schedule, Some(self.1.clone()), sink)
    }
}

/// When a schedule runs a second time, to compare the two runs.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Repeat {
    Always,
    IfItFails,
}

impl Repeat {
    /// The first schedule and every tenth run twice.
    pub(super) const fn sample(index: u64) -> Self {
        if index.is_multiple_of(10) {
            Self::Always
        } else {
            Self::IfItFails
        }
    }
}

/// Why a schedule did not pass.
pub(super) enum Problem {
    /// It fails in the same way each time.
    Run(Box<FailedRun>),
    Other(Failure),
}

impl From<Failure> for Problem {
    fn from(failure: Failure) -> Self {
        Self::Other(failure)
    }
}

pub(super) struct FailedRun {
    pub(super) backend: ServiceBackend,
    pub(super) schedule: Schedule,
    pub(super) result: Result<Trial, String>,
    pub(super) origin: Origin,
    pub(super) why: String,
}

impl<S: Service<Tag: Send> + Send + 'static> Simulation<S> {
    /// One run, with new oracles.
    pub(super) fn trial(
        &self,
        backend: ServiceBackend,
        schedule: &Schedule,
        recorder: Option<&mut (dyn Sink + Send)>,
    ) -> Result<Trial, String> {
        alone(backend.plain, || {
            let recorder = recorder.map(|recorder| recorder as &mut dyn Sink);
            self.trial_on_this_thread(backend, schedule, recorder)
        })
    }

    fn trial_on_this_thread(
        &self,
        backend: ServiceBackend,
        schedule: &Schedule,
        recorder: Option<&mut dyn Sink>,
    ) -> Result<Trial, String> {
        let user = Arc::new(UserCode::new(self, schedule));
        let backend = WithMembers(backend, user.clone());
        judged(&backend, schedule, Some(&*user), recorder).map_err(|fault| fault.0)
    }

    /// Identifies a run on the named backend, or on the direct one if this build has no such backend.
    pub(super) fn origin(&self, backend: &str, schedule: &Schedule) -> Origin {
        let named = BACKENDS.iter().find(|known| known.plain.name() == backend);
        let backend = *named.unwrap_or(&BACKENDS[0]);
        let mut tracker = Tracker::default();
        let result = self.trial(backend, schedule, Some(&mut tracker));
        let trace = Some(tracker.trail().hash());
        Origin::new(backend.plain.name(), schedule, &result, trace)
    }

    /// Runs a schedule that should pass on every backend.
    pub(super) fn pass_everywhere(
        &self,
        schedule: &Schedule,
        repeat: Repeat,
    ) -> Result<(), Problem> {
        for backend in BACKENDS {
            self.pass(*backend, schedule, repeat)?;
        }
        Ok(())
    }

    /// Runs a schedule that should pass.
    pub(super) fn pass(
        &self,
        backend: ServiceBackend,
        schedule: &Schedule,
        repeat: Repeat,
    ) -> Result<Timeline, Problem> {
        let mut first = Tracker::default();
        let (result, timeline) = alone(backend.plain, || {
            let mut both = Both(&mut first, Observer::new(schedule));
            let result = self.trial_on_this_thread(backend, schedule, Some(&mut both));
            (result, both.1.into_timeline())
        });
        let why = why_failed(schedule, &result);
        if why.is_none() && repeat == Repeat::IfItFails {
            return Ok(timeline);
        }
        let mut second = Tracker::default();
        let again = why_failed(schedule, &self.trial(backend, schedule, Some(&mut second)));
        let differing = window(&first.trail(), &second.trail());
        if differing.is_some() || again != why {
            let evidence = differing.filter(|_| again == why);
            let evidence = evidence.map_or_else(
                || Some([why, again].map(|why| why.unwrap_or_else(|| "pass".to_owned()))),
                |window| self.first_difference(backend, schedule, window),
            );
            return Err(nondeterministic(&schedule.name, evidence).into());
        }
        let Some(why) = why else { return Ok(timeline) };
        let trace = Some(first.trail().hash());
        Err(Problem::Run(Box::new(FailedRun {
            backend,
            schedule: schedule.clone(),
            origin: Origin::new(backend.plain.name(), schedule, &result, trace),
            result,
            why,
        })))
    }

    /// The first observation in which two more runs differ, if they do so within this window.
    fn first_difference(
        &self,
        backend: ServiceBackend,
        schedule: &Schedule,
        window: Window,
    ) -> Option<[String; 2]> {
        let lines = || {
            let mut scribe = Scribe::new(window);
            self.trial(backend, schedule, Some(&mut scribe)).ok()?;
            Some(scribe.lines)
        };
        let found = difference(window, &lines()?, &lines()?)?;
        Some([found.one, found.other].map(|line| line.unwrap_or_else(|| "the end".to_owned())))
    }
}

fn why_failed(schedule: &Schedule, result: &Result<Trial, String>) -> Option<String> {
    match standing(schedule, result) {
        Standing::AsExpected => None,
        Standing::Undecided(why) => Some(format!("undecided: {why}")),
        Standing::Failed(why) | Standing::Fault(why) => Some(why),
    }
}

pub(super) fn nondeterministic(schedule: &str, evidence: Option<[String; 2]>) -> Failure {
    let evidence = evidence
        .map(|[first, second]| format!("\n  one run: {first:.1000}\n  another: {second:.1000}"));
    Failure::new(format!(
        "two runs of {schedule} differ, so the service, its rule or an oracle is not deterministic: take \
         the time from `Handle::now`, use `BTreeMap` for `HashMap`, and remove random numbers, threads \
         and shared state{}",
        evidence.unwrap_or_default()
    ))
}

/// Runs seeds on all cores, up to the lowest one with a problem.
pub(super) fn in_order<T: Send>(
    seeds: Range<u64>,
    run: impl Fn(u64) -> Result<T, Problem> + Sync,
) -> Result<Vec<T>, Problem> {
    if seeds.is_empty() || seeds.end - 1 > SEED_MAX {
        let why = format!("seeds {seeds:?}: expected at least one, and none above {SEED_MAX}");
        return Err(Failure::new(why).into());
    }
    let threads = std::thread::available_parallelism().map_or(1, NonZeroUsize::get);
    let mut next = seeds.start;
    let mut early = BTreeMap::new();
    let mut values = Vec::new();
    let mut first_problem = None;
    run_all(seeds, threads, run, |seed, result| {
        early.insert(seed, result);
        while first_problem.is_none()
            && let Some(result) = early.remove(&next)
        {
            next += 1;
            match result {
                Ok(value) => values.push(value),
                Err(problem) => first_problem = Some(problem),
            }
        }
        first_problem.is_none()
    });
    first_problem.map_or(Ok(values), Err)
}
