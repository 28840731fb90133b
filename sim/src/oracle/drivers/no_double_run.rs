//! `no_double_run`: a context with restart policy `never` runs at most one attempt, and a job's
//! code runs at most once. An ad-hoc context may start again if its host could not prepare its job (E10).
//! So may a spare whose engine has ended before it ran a job (P6).
//!
//! A job that ran is never recorded by its driver as not run, since its client would submit it
//! again. A job that did not start is never recorded as run, unless an attempt of it was numbered.
//!
//! With a policy or supervision, an asynchronous job may run again, each time under another number,
//! but not after it has finished.
//! Two engines of one context never run at once, nor do the executors of two attempts,
//! unless the later attempt warns of it.
//!
//! The last three checks assume accurate clocks, and excuse a machine while it is suspended. The others
//! assume nothing. Rules E2, E4, E7, E8, E14, J5, J6.

use super::broken_hosts_avoided::host_error;
use super::executors::LiveExecutors;
use crate::oracle::support::facts::Facts;
use crate::oracle::support::records::Change;
use crate::oracle::support::report::ensure;
use crate::oracle::support::{envelope, kinds};
use crate::oracle::{CheckResult, Oracle};
use crate::schedule::model::FaultKind;
use crate::trace::observation::{NodeId, Observation, PerformedEffect, TaskObservation};
use doyen_core::identity::{ContextId, Identity, Incarnation, JobId, Role};
use doyen_core::input::{EffectReport, Input};
use doyen_core::output::{Effect, Output};
use doyen_core::records::job::JobState;
use doyen_core::time::Time;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

const NAME: &str = "no_double_run";
/// How long a keeper may take to kill its engine after a suspend.
const RESUMED: Duration = Duration::from_secs(1);

/// The oracle `no_double_run`.
#[derive(Debug, Default)]
pub(crate) struct NoDoubleRun {
    engines: BTreeMap<ContextId, Incarnation>,
    jobs: BTreeMap<JobId, Incarnation>,
    /// Jobs that were reported to their driver as running.
    ran: BTreeSet<JobId>,
    /// Contexts with a restart policy.
    restartable: BTreeSet<ContextId>,
    /// The engines that run now.
    running: BTreeMap<Incarnation, ContextId>,
    /// The attempt number that a driver gave a job which may run again.
    attempts: BTreeMap<(JobId, Incarnation), Option<u32>>,
    /// The numbers under which jobs have run.
    numbers: BTreeSet<(JobId, Option<u32>)>,
    executors: LiveExecutors,
    /// Drivers whose host could not prepare a job.
    on_broken_host: BTreeSet<Incarnation>,
    /// Drivers that started their engine as a spare's.
    of_spares: BTreeSet<Incarnation>,
}

/// Whether all clocks run true, and no machine is suspended or has just resumed.
fn are_leases_sound(at: Time, facts: &Facts) -> bool {
    // A suspended machine keeps its time, and has another class too.
    let distorts = |fault: &FaultKind| fault.classes() == envelope::CLOCK;
    facts.envelope.free_of(at, RESUMED, envelope::CLOCK) && !facts.faults.iter().any(distorts)
}

impl Oracle for NoDoubleRun {
    fn name(&self) -> &'static str {
        NAME
    }

    fn listens(&self) -> u32 {
        kinds::PERFORMED | kinds::REPORT | kinds::STORE | kinds::EFFECT | kinds::VIEWS
    }

    fn seen(&mut self, at: Time, observation: &Observation<'_>, facts: &Facts) -> CheckResult {
        let performed = match observation {
            Observation::Deed {
                deed: performed, ..
            } => performed,
            Observation::Input {
                input: Input::EffectReport(EffectReport::JobRunning { job }),
                ..
            } => {
                self.ran.insert(job.clone());
                return Ok(());
            }
            Observation::Output {
                node,
                output: Output::Effect(effect),
            } => {
                self.ordered(*node, effect, facts);
                return Ok(());
            }
            Observation::Input {
                node,
                input: Input::EffectReport(report @ EffectReport::JobRefused { .. }),
                ..
            } if host_error(report).is_some() => {
                let process = facts.last_at_node(*node);
                self.on_broken_host
                    .extend(process.map(|process| process.identity.incarnation));
                return Ok(());
            }
            Observation::Views { .. } => return self.one_engine_each(at, facts),
            Observation::Store(written) => return self.ended(at, written.by, facts),
            _ => return Ok(()),
        };
        match performed {
            PerformedEffect::EngineStarted { context, driver } => {
                self.engine(at, context, *driver, facts)
            }
            PerformedEffect::JobStarted { job, driver } => self.job(at, job, *driver, facts),
            PerformedEffect::EngineEnded { driver, .. } => {
                self.running.remove(driver);
                Ok(())
            }
            PerformedEffect::DriverStarted { .. }
            | PerformedEffect::JobEnded { .. }
            | PerformedEffect::Killed { .. }
            | PerformedEffect::Verified { .. } => Ok(()),
        }
    }

    fn task_seen(
        &mut self,
        at: Time,
        observation: &TaskObservation<'_>,
        facts: &Facts,
    ) -> CheckResult {
        if let Some((context, [earlier, later])) = self.executors.overlap(observation, facts) {
            ensure!(
                NAME,
                at,
                !are_leases_sound(at, facts),
                "executors",
                "the executors of {later} started for context {context} without a warning, while \
                 those of {earlier} still run"
            );
        }
        Ok(())
    }
}

impl NoDoubleRun {
    fn ordered(&mut self, node: NodeId, effect: &Effect, facts: &Facts) {
        match (effect, facts.last_at_node(node)) {
            (Effect::StartEngine { context } | Effect::Adopt { context }, _)
                if context.restart_policy().is_some() =>
            {
                self.restartable.insert(context.id.clone());
            }
            (Effect::StartEngine { context }, Some(process)) if context.is_spare() => {
                self.of_spares.insert(process.identity.incarnation);
            }
            (Effect::StartJob { job }, Some(process))
                if (!job.sync && self.restartable.contains(&job.context))
                    || job.supervision().is_some() =>
            {
                let run = (job.id.clone(), process.identity.incarnation);
                self.attempts.insert(run, job.attempt());
            }
            _ => {}
        }
    }

    fn engine(
        &mut self,
        at: Time,
        context: &ContextId,
        driver: Incarnation,
        facts: &Facts,
    ) -> CheckResult {
        let earlier = self.engines.insert(context.clone(), driver);
        let is_adhoc = facts
            .records
            .contexts
            .get(context)
            .is_none_or(|it| it.value.adhoc);
        let earlier = earlier.filter(|earlier| {
            let may_start_again = (is_adhoc && self.on_broken_host.contains(earlier))
                || (self.of_spares.contains(earlier) && !self.of_spares.contains(&driver));
            !may_start_again
                || self.running.contains_key(earlier)
                || self.jobs.values().any(|driver| driver == earlier)
        });
        ensure!(
            NAME,
            at,
            earlier.is_none() || self.restartable.contains(context),
            "engine",
            "{driver} started an engine for context {context}, which {} had already done",
            earlier.unwrap_or(driver)
        );
        self.running.insert(driver, context.clone());
        self.one_engine_each(at, facts)
    }

    fn one_engine_each(&self, at: Time, facts: &Facts) -> CheckResult {
        if self.restartable.is_empty() || !are_leases_sound(at, facts) {
            return Ok(());
        }
        let mut contexts = BTreeMap::new();
        for (driver, context) in &self.running {
            let other = contexts.insert(context, *driver);
            ensure!(
                NAME,
                at,
                other.is_none(),
                "overlap",
                "the engines of {driver} and {} both run for context {context}",
                other.unwrap_or(*driver)
            );
        }
        Ok(())
    }

    fn job(&mut self, at: Time, job: &JobId, driver: Incarnation, facts: &Facts) -> CheckResult {
        let attempt = self.attempts.get(&(job.clone(), driver)).copied();
        let is_new = attempt.is_some_and(|number| self.numbers.insert((job.clone(), number)));
        let Some(earlier) = self.jobs.insert(job.clone(), driver) else {
            return Ok(());
        };
        ensure!(
            NAME,
            at,
            is_new,
            "job",
            "{driver} started job {job}, which {earlier} had already started"
        );
        let done = facts.records.done.get(job);
        let finished = done.is_some_and(|done| done.value.state == JobState::Finished);
        ensure!(
            NAME,
            at,
            !finished || !are_leases_sound(at, facts),
            "finished",
            "{driver} started job {job} again after it had finished"
        );
        Ok(())
    }

    fn ended(&self, at: Time, by: &Identity, facts: &Facts) -> CheckResult {
        let is_driver = || {
            let process = facts.process(by.incarnation);
            process.is_some_and(|process| process.role == Role::Driver)
        };
        for change in &facts.changes {
            let Change::Done(id, step) = change else {
                continue;
            };
            ensure!(
                NAME,
                at,
                self.jobs.contains_key(id)
                    || step
                        .now()
                        .is_none_or(|job| job.never_ran || job.attempt().is_some()),
                "never began",
                "{by} recorded that job {id} ran, though it never started"
            );
            let denied = step.now().is_some_and(|job| job.never_ran) && self.ran.contains(id);
            ensure!(
                NAME,
                at,
                !(denied && is_driver()),
                "denied",
                "{by} recorded that job {id} never ran, though its engine reported it as running"
            );
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::oracle::support::history::{History, driver, server};
    use doyen_core::records::job::JobState;

    #[test]
    fn unstarted_job_recorded_as_run() {
        for begins in [true, false] {
            let mut history = History::cluster(NoDoubleRun::default(), vec![]);
            history.creates_context(&server(1, 1), "a");
            history.launches(1, "a", 1, 1);
            history.takes_context(1, "a");
            history.creates_job(&server(2, 1), "a", "j");
            if begins {
                let job = JobId::new("j");
                let driver = driver(1).incarnation;
                history.performed_effect(101, &PerformedEffect::JobStarted { job, driver });
            }
            history.moves_job(1, "a", "j", JobState::Error);
            assert_eq!(history.verdict().is_ok(), begins);
        }
    }

    #[test]
    fn second_start_is_violation() {
        let context = ContextId::new("a");
        let job = JobId::new("j");
        let [first, two] = [1, 2].map(|number| driver(number).incarnation);
        let engine = |context: &ContextId, driver| PerformedEffect::EngineStarted {
            context: context.clone(),
            driver,
        };
        let job = |driver| PerformedEffect::JobStarted {
            job: job.clone(),
            driver,
        };
        for (effects, rule) in [
            (
                vec![
                    engine(&context, first),
                    engine(&ContextId::new("b"), two),
                    job(first),
                ],
                None,
            ),
            (
                vec![engine(&context, first), engine(&context, two)],
                Some("engine"),
            ),
            (vec![job(first), job(first)], Some("job")),
        ] {
            let mut history = History::cluster(NoDoubleRun::default(), vec![]);
            for effect in &effects {
                history.performed_effect(1, effect);
            }
            let found = history
                .verdict()
                .err()
                .map(|violation| violation.fingerprint);
            assert_eq!(found, rule.map(|rule| format!("no_double_run/{rule}")));
        }
    }
}
