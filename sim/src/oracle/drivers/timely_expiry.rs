//! `timely_expiry`: a context ends at its `doyen.idle-timeout` or `doyen.max-age`, neither before
//! nor much later.
//!
//! | check | assumes |
//! | --- | --- |
//! | a driver ends a context that was not deleted only after the idle timeout without a job, by its own clock | nothing |
//! | or after a second without a job, if the context is older than its maximum age | for the age: no clock or store fault so far |
//! | an idle context's engine is stopped within [`SLACK`] of a limit | its driver ran and reached the store since [`RECOVERY`] before it became idle |
//!
//! Ad-hoc contexts are not checked. Rule E11.

use crate::oracle::support::facts::{Facts, Process};
use crate::oracle::support::records::Change;
use crate::oracle::support::report::ensure;
use crate::oracle::support::{envelope, kinds};
use crate::oracle::{CheckResult, Oracle};
use crate::trace::observation::{NodeId, Observation, Written};
use doyen_core::config::duration;
use doyen_core::identity::{ContextId, JobId};
use doyen_core::input::{EffectReport, Input};
use doyen_core::output::{Effect, Output};
use doyen_core::records::context::{ContextRecord, ContextState, DriverPhase};
use doyen_core::time::Time;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

const NAME: &str = "timely_expiry";
/// How long a context of its maximum age waits for a further job.
const GRACE: Duration = Duration::from_secs(1);
/// For taking the queue credits back and reading the jobs, and for a process's estimate of the store's time.
const SLACK: Duration = Duration::from_secs(1);
/// After a fault, a driver may learn only from its next full read that a job is gone.
const RECOVERY: Duration = Duration::from_secs(20);

/// The oracle `timely_expiry`.
#[derive(Debug, Default)]
pub(crate) struct TimelyExpiry {
    attempts: BTreeMap<NodeId, Attempt>,
}

/// A driver that has started its engine.
#[derive(Debug)]
struct Attempt {
    context: ContextId,
    idle_timeout: Option<Duration>,
    max_age: Option<Duration>,
    /// The jobs that the engine has.
    jobs: BTreeSet<JobId>,
    /// When the engine became ready or last ended a job, by the driver's clock.
    worked: Option<Time>,
    /// When that happened or a job's record last changed, in simulated time.
    active: Time,
    /// When it learned of its owner, if it began as a spare.
    adopted: Time,
    /// For how long the engine had been idle when it was stopped or died.
    stopped_after: Option<Duration>,
}

impl Oracle for TimelyExpiry {
    fn name(&self) -> &'static str {
        NAME
    }

    fn listens(&self) -> u32 {
        kinds::EFFECT | kinds::REPORT | kinds::STORE | kinds::VIEWS
    }

    fn seen(&mut self, at: Time, observation: &Observation<'_>, facts: &Facts) -> CheckResult {
        match observation {
            Observation::Output {
                node,
                output: Output::Effect(effect),
            } => self.ordered(at, *node, effect, facts),
            Observation::Input {
                node,
                clock,
                input: Input::EffectReport(report),
            } => {
                if let Some(attempt) = self.attempts.get_mut(node) {
                    attempt.reported(at, *clock, report);
                }
            }
            Observation::Store(written) => self.stored(at, written, facts)?,
            Observation::Views { .. } => {
                for (node, attempt) in &self.attempts {
                    if let Some(driver) = facts.at_node(*node) {
                        attempt.check_overdue(at, driver, facts)?;
                    }
                }
            }
            _ => {}
        }
        Ok(())
    }
}

impl TimelyExpiry {
    fn ordered(&mut self, at: Time, node: NodeId, effect: &Effect, facts: &Facts) {
        match (effect, self.attempts.get_mut(&node)) {
            (Effect::StartEngine { context }, _) if !context.adhoc => {
                self.attempts.insert(node, Attempt::new(context));
            }
            (Effect::Adopt { context }, _) if context.adhoc => _ = self.attempts.remove(&node),
            (Effect::Adopt { context }, Some(attempt)) => {
                *attempt = Attempt::new(context);
                attempt.worked = facts.last_at_node(node).map(|driver| driver.clock);
                (attempt.active, attempt.adopted) = (at, at);
            }
            (Effect::StartJob { job }, Some(attempt)) => {
                attempt.jobs.insert(job.id.clone());
            }
            (Effect::StopEngine, Some(attempt)) => {
                let driver = facts.last_at_node(node);
                attempt.stop(driver.map_or(Time::ZERO, |driver| driver.clock));
            }
            _ => {}
        }
    }

    fn stored(&mut self, at: Time, written: &Written<'_>, facts: &Facts) -> CheckResult {
        for change in &facts.changes {
            match change {
                Change::Job(_, step) => {
                    let context = step.now().or(step.was()).map(|job| &job.context);
                    let attempts = self.attempts.values_mut();
                    for attempt in attempts.filter(|attempt| Some(&attempt.context) == context) {
                        attempt.active = at;
                    }
                }
                Change::Life(_, step) => {
                    let phase = step.now().map(|status| &status.phase);
                    if matches!(phase, Some(DriverPhase::Ended { orderly: true, .. }))
                        && let Some(driver) = facts.process(written.by.incarnation)
                        && let Some(attempt) = self.attempts.get(&driver.node)
                    {
                        attempt.check_graceful_end(at, written, facts)?;
                    }
                }
                _ => {}
            }
        }
        Ok(())
    }
}

impl Attempt {
    fn new(context: &ContextRecord) -> Self {
        let settings: Value = serde_json::from_str(&context.settings).unwrap_or_default();
        let limit = |name: &str| {
            let flat = settings.get(format!("doyen.{name}"));
            match flat.or_else(|| settings.get("doyen")?.get(name))? {
                Value::String(text) => duration(text),
                number => number.as_u64().map(Duration::from_millis),
            }
        };
        Self {
            context: context.id.clone(),
            idle_timeout: limit("idle-timeout"),
            max_age: limit("max-age"),
            jobs: BTreeSet::new(),
            worked: None,
            active: Time::ZERO,
            adopted: Time::ZERO,
            stopped_after: None,
        }
    }

    fn reported(&mut self, at: Time, clock: Time, report: &EffectReport) {
        let has_worked = match report {
            EffectReport::EngineReady { .. } => self.worked.is_none(),
            EffectReport::JobFinished { job, .. }
            | EffectReport::JobFailed { job, .. }
            | EffectReport::JobKilled { job, .. }
            | EffectReport::JobRefused { job, .. } => self.jobs.remove(job),
            EffectReport::EngineEnded { .. } => return self.stop(clock),
            _ => false,
        };
        if has_worked {
            (self.worked, self.active) = (Some(clock), at);
        }
    }

    fn stop(&mut self, clock: Time) {
        let idle_since = self.worked.filter(|_| self.jobs.is_empty());
        let idle = clock.since(idle_since.unwrap_or(clock));
        self.stopped_after.get_or_insert(idle);
    }

    fn check_graceful_end(&self, at: Time, written: &Written<'_>, facts: &Facts) -> CheckResult {
        let context = facts.records.contexts.get(&self.context);
        let Some(context) = context.filter(|context| context.value.state != ContextState::Stopping)
        else {
            return Ok(());
        };
        let idle = self.stopped_after.unwrap_or_default();
        let age = Duration::from_millis(written.stamp.0.saturating_sub(context.value.started.0));
        let is_old = |max| age.saturating_add(SLACK) >= max || !are_ages_true(at, facts);
        ensure!(
            NAME,
            at,
            self.idle_timeout.is_some_and(|timeout| idle >= timeout)
                || (idle >= GRACE && self.max_age.is_some_and(is_old)),
            "early",
            "context {} was ended at an age of {age:.3?}, after {idle:.3?} without a job, though it \
             was not deleted and had reached no time limit",
            self.context
        );
        Ok(())
    }

    fn check_overdue(&self, at: Time, driver: &Process, facts: &Facts) -> CheckResult {
        let has_limit = self.idle_timeout.or(self.max_age).is_some();
        let is_up = self.worked.is_some() && self.stopped_after.is_none();
        if !has_limit || !is_up || !self.jobs.is_empty() {
            return Ok(());
        }
        let Some(context) = facts.records.contexts.get(&self.context) else {
            return Ok(());
        };
        let by_idling = self.idle_timeout.map(|timeout| self.active.after(timeout));
        let by_age = self.max_age.filter(|_| are_ages_true(at, facts));
        let by_age = by_age.map(|max| {
            // The record of a context that took a spare is older than the context.
            let as_spare = context.value.started.0.saturating_sub(context.created.0);
            let started = context.since.after(Duration::from_millis(as_spare));
            started
                .max(self.adopted)
                .after(max)
                .max(self.active.after(GRACE))
        });
        let due = by_idling.into_iter().chain(by_age).min();
        let overdue = at.since(due.unwrap_or(at));
        let span = at.since(self.active).saturating_add(RECOVERY);
        let mut jobs = facts.records.jobs.values();
        ensure!(
            NAME,
            at,
            overdue <= SLACK
                || jobs.any(|job| job.value.context == self.context)
                || !facts.sound(driver.node, span)
                || !facts.envelope.free_of(at, span, envelope::CLOCK),
            "late",
            "context {} has no job and reached a time limit {overdue:.3?} ago, but {} has not \
             stopped its engine",
            self.context,
            driver.name
        );
        Ok(())
    }
}

/// Whether every process has known the store's time so far.
fn are_ages_true(at: Time, facts: &Facts) -> bool {
    let classes = envelope::STORE | envelope::CLOCK | envelope::STOPPED;
    facts.envelope.free_of(at, at.since(Time::ZERO), classes)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::oracle::support::history::{History, context_record, job_record, layout, server};
    use doyen_core::records::job::{JobError, JobState};
    use doyen_core::store::encode;
    use doyen_core::time::Stamp;

    const IDLE: &str = r#"{"doyen.idle-timeout":"10s"}"#;
    const AGE: &str = r#"{"doyen":{"max-age":"15s"}}"#;

    /// A context of 8 s whose only job has just ended.
    fn idle_context(settings: &str) -> History {
        let mut history = History::cluster(TimelyExpiry::default(), vec![]);
        history.creates_context(&server(1, 1), "a");
        let context = Box::new(ContextRecord {
            settings: settings.into(),
            started: Stamp(1_000_000 + history.now().as_millis()),
            ..context_record("a", ContextState::Running, None)
        });
        let key = layout().context(&context.id);
        let transaction = history.fenced().put_any(key, encode(&*context));
        history.writes(&server(1, 1), &transaction);
        history.launches(1, "a", 1, 1);
        history.output(101, &Output::Effect(Effect::StartEngine { context }));
        history.engine_is_ready(1);
        let job = Box::new(job_record("a", "j", JobState::Submitted));
        history.output(101, &Output::Effect(Effect::StartJob { job }));
        let job = JobId::new("j");
        let error = JobError::default();
        let report = Input::EffectReport(EffectReport::JobFailed { job, error });
        history.wait(8_000).input(101, &report);
        history
    }

    #[test]
    fn no_expiry_before_limit() {
        for (settings, idle, is_good) in [
            (IDLE, 10_000, true),
            (IDLE, 9_999, false),
            (AGE, 7_000, true),
            (AGE, 5_000, false),
            (r#"{"doyen.max-age":1}"#, 999, false),
            ("{}", 60_000, false),
        ] {
            let mut history = idle_context(settings);
            history.wait(idle).input(101, &Input::Timeout);
            history.output(101, &Output::Effect(Effect::StopEngine));
            history.driver_ends(1, "a", true);
            assert_eq!(history.verdict().is_ok(), is_good, "{settings} {idle}");
        }
    }

    #[test]
    fn idle_context_expires_in_time() {
        for (settings, idle, is_paused, is_good) in [
            (IDLE, 11_000, false, true),
            (IDLE, 11_001, false, false),
            (IDLE, 11_001, true, true),
            (AGE, 8_000, false, true),
            (AGE, 8_001, false, false),
            ("{}", 60_000, false, true),
        ] {
            let mut history = idle_context(settings);
            history.pauses(101, is_paused).wait(idle).looks();
            assert_eq!(history.verdict().is_ok(), is_good, "{settings} {idle}");
        }
    }
}
