//! The engine process of a driver and its jobs, and the keeper that ends them when the driver dies
//! (rule E4).

use super::Env;
use super::events::{EngineStep, Event};
use super::executor::Executor;
use super::hosts::{AttemptId, EngineChild, RunningJob};
use crate::schedule::model::LaunchFault;
use crate::schedule::options::{compile_time, refusal_percent};
use crate::trace::observation::{NodeId, PerformedEffect, Sink};
use doyen_core::identity::JobId;
use doyen_core::input::{EffectReport, NewJob};
use doyen_core::records::context::ContextRecord;
use doyen_core::records::job::{JobError, JobRecord, JobRefusal, Payload};
use doyen_core::records::job_kind::JobKind;
use doyen_core::records::restart::RestartPolicy;
use doyen_core::records::spare::REFUSAL_PREFIX;
use std::collections::BTreeMap;
use std::time::Duration;

/// The delay between SIGTERM and SIGKILL.
const TERM_TO_KILL: Duration = Duration::from_secs(2);
/// The keeper's grace for children of a dead driver.
const KEEPER_GRACE: Duration = Duration::from_millis(1_500);

/// The error message of a job that its schedule tells to fail.
pub(crate) const TOLD_TO_FAIL: &str = "told to fail";
/// The same for one that fails its validation.
pub(crate) const TOLD_TO_BE_INVALID: &str = "told to be invalid";

/// The main class of a job that fails its validation.
pub(super) const INVALID: &str = "invalid";

/// The engine's report of such a job.
fn refused(job: JobId) -> EffectReport {
    let error = JobError::new("doyen.ValidationFailed", TOLD_TO_BE_INVALID);
    let refusal = JobRefusal::ValidationFailed { error };
    EffectReport::JobRefused { job, refusal }
}

/// The main class that encodes what a job does: `sleep-20ms`, `fail-1500us`.
#[must_use]
pub fn main_class(lasts: Duration, fails: bool) -> String {
    let what = if fails { "fail" } else { "sleep" };
    format!("{what}-{}us", lasts.as_micros())
}

/// Makes a job a supervised application.
pub(super) fn supervise(job: &mut NewJob, policy: &RestartPolicy) {
    job.main_class = JobKind::Application(&job.main_class).encode();
    let config = serde_json::json!({"sparkSubmit": {"supervise": policy}});
    job.config = Payload::Inline(config.to_string());
}

/// How long a job of this main class runs, in microseconds, and whether it fails.
fn parse_main_class(main_class: &str) -> (u64, bool) {
    let (text, fails) = match main_class.strip_prefix("fail-") {
        Some(rest) => (rest, true),
        None => (main_class.strip_prefix("sleep-").unwrap_or("1ms"), false),
    };
    let micros = match (text.strip_suffix("us"), text.strip_suffix("ms")) {
        (Some(micros), _) => micros.parse().ok(),
        (None, Some(millis)) => millis
            .parse()
            .ok()
            .map(|millis: u64| millis.saturating_mul(1_000)),
        (None, None) => None,
    };
    (micros.unwrap_or(1_000), fails)
}

impl<X: Executor, S: Sink> Env<X, S> {
    /// Reports to the driver of an attempt, if it is alive.
    fn report_to_driver(&mut self, id: AttemptId, after: Duration, report: EffectReport) {
        if let Some(node) = self.hosts[id].node
            && self.hosts[id].is_driver_alive
        {
            let pid = self.nodes[node].pid;
            self.report(pid, after, report);
        }
    }

    fn engine_delay(&mut self, id: AttemptId, low: u64, high: u64) -> Duration {
        match self.hosts[id].node {
            Some(node) => self.nodes[node].random.engine.micros(low, high),
            None => Duration::from_micros(low),
        }
    }

    pub(super) fn plan_engine(&mut self, id: AttemptId, after: Duration, step: EngineStep) {
        let event = Event::Engine(id, step);
        self.queue.push(self.now.after(after), event);
    }

    pub(crate) fn start_engine(&mut self, node: NodeId, context: &ContextRecord) {
        let Some(id) = self.nodes[node].attempt else {
            return;
        };
        if context.restart_policy().is_some() && !self.has_lease(id) {
            return self.report_keeper_gone(id);
        }
        let error = self.host_error(id, LaunchFault::NoEngine);
        if let error @ Some(_) = error.or_else(|| self.refusal_of_spare(node, context)) {
            let report = EffectReport::EngineEnded {
                orderly: false,
                error,
            };
            let takes = self.engine_delay(id, 1_000, 10_000);
            return self.report_to_driver(id, takes, report);
        }
        let attempt = &mut self.hosts[id];
        attempt.engine = Some(EngineChild {
            is_ready: false,
            is_ending: false,
            ignores_term: attempt.ignores_term,
            jobs: BTreeMap::new(),
        });
        let effect = PerformedEffect::EngineStarted {
            context: attempt.context.clone(),
            driver: attempt.driver,
        };
        self.performed_effect(node, &effect);
        let mut takes = self.engine_delay(id, 50_000, 600_000);
        if !self.clear_for_engine(id, context) {
            if let Some(time) = compile_time(&context.settings) {
                for (after, is_running) in [(Duration::ZERO, true), (time, false)] {
                    let context = context.id.clone();
                    let report = EffectReport::Compiling {
                        context,
                        is_running,
                    };
                    self.report_to_driver(id, after, report);
                }
                takes = takes.saturating_add(time);
            }
            self.plan_engine(id, takes, EngineStep::Ready);
        }
    }

    fn refusal_of_spare(&mut self, node: NodeId, context: &ContextRecord) -> Option<JobError> {
        let percent = refusal_percent(&context.settings).filter(|_| context.is_spare())?;
        let message = format!("{REFUSAL_PREFIX}its Spark was not examined");
        let refuses = self.nodes[node].random.launch.below(100) < percent;
        refuses.then(|| JobError::new("doyen.EngineFailed", message))
    }

    pub(crate) fn stop_engine(&mut self, node: NodeId) {
        let Some(id) = self.nodes[node].attempt else {
            return;
        };
        let takes = self.engine_delay(id, 10_000, 120_000);
        let Some(engine) = &mut self.hosts[id].engine else {
            let report = EffectReport::EngineEnded {
                orderly: true,
                error: None,
            };
            return self.report_to_driver(id, takes, report);
        };
        engine.is_ending = true;
        let grace = if engine.ignores_term {
            TERM_TO_KILL
        } else {
            Duration::ZERO
        };
        self.plan_engine(id, takes.saturating_add(grace), EngineStep::Stopped);
    }

    pub(crate) fn start_job(&mut self, node: NodeId, job: &JobRecord) {
        let Some(id) = self.nodes[node].attempt else {
            return;
        };
        let takes = self.engine_delay(id, 5_000, 20_000);
        let Some(engine) = &mut self.hosts[id].engine else {
            let text = "the engine of the context is not there";
            let report = EffectReport::JobFailed {
                job: job.id.clone(),
                error: JobError::new("doyen.EngineEnded", text),
            };
            return self.report_to_driver(id, takes, report);
        };
        let query = self.queries.get(&job.id);
        let class = query.map_or(&job.main_class, |query| &query.main_class);
        let (lasts, fails) = parse_main_class(JobKind::decode(class).title());
        let running = RunningJob {
            runs: false,
            dies: false,
            fails,
            is_invalid: class == INVALID,
            uses_objects: matches!(job.config, Payload::Object(_)),
            lasts,
        };
        engine.jobs.insert(job.id.clone(), running);
        self.plan_engine(id, takes, EngineStep::Runs(job.id.clone()));
    }

    pub(crate) fn kill_job(&mut self, node: NodeId, job: JobId) {
        let Some(id) = self.nodes[node].attempt else {
            return;
        };
        let takes = self.engine_delay(id, 2_000, 30_000);
        let engine = self.hosts[id].engine.as_mut();
        let found = engine.and_then(|engine| {
            let ignores = engine.ignores_term;
            engine.jobs.get_mut(&job).map(|running| (running, ignores))
        });
        let Some((running, ignores)) = found else {
            let rung = "cancelled".to_owned();
            return self.report_to_driver(id, takes, EffectReport::JobKilled { job, rung });
        };
        running.dies = true;
        let ignores = ignores && running.runs;
        let grace = if ignores {
            TERM_TO_KILL
        } else {
            Duration::ZERO
        };
        let step = EngineStep::Gone(job, ignores);
        self.plan_engine(id, takes.saturating_add(grace), step);
    }

    /// Takes a step of an engine, which does not depend on its driver.
    pub(crate) fn engine_step(&mut self, id: AttemptId, step: EngineStep) {
        if let EngineStep::LeaseDue(until) = step {
            return self.check_lease(id, until);
        }
        let Some(engine) = &mut self.hosts[id].engine else {
            return;
        };
        match step {
            EngineStep::Ready if engine.is_ending => {}
            EngineStep::Ready => {
                engine.is_ready = true;
                let report = EffectReport::EngineReady {
                    application_id: self.start_executors(id),
                    url: None,
                };
                self.report_to_driver(id, Duration::from_micros(200), report);
            }
            EngineStep::Stopped => {
                self.end_jobs(id, |job| EffectReport::JobKilled {
                    job,
                    rung: "terminated".to_owned(),
                });
                self.engine_gone(id);
                let report = EffectReport::EngineEnded {
                    orderly: true,
                    error: None,
                };
                self.report_to_driver(id, Duration::from_micros(400), report);
            }
            EngineStep::Runs(job) => self.job_runs(id, job),
            EngineStep::Returns(job) => self.job_returns(id, job),
            EngineStep::Gone(job, by_kill) => {
                if self.job_gone(id, &job).is_some() {
                    let rung = if by_kill { "killed" } else { "terminated" };
                    let rung = rung.to_owned();
                    let report = EffectReport::JobKilled { job, rung };
                    self.report_to_driver(id, Duration::from_micros(200), report);
                }
            }
            EngineStep::Swept => self.sweep(id),
            EngineStep::LeaseDue(_) => {}
        }
    }

    fn job_runs(&mut self, id: AttemptId, job: JobId) {
        let host_error = self.host_error(id, LaunchFault::NoRoom);
        let attempt = &mut self.hosts[id];
        let driver = attempt.driver;
        let node = attempt.node;
        let running = attempt
            .engine
            .as_mut()
            .and_then(|engine| engine.jobs.get_mut(&job));
        let (Some(running), Some(node)) = (running, node) else {
            return;
        };
        if running.dies {
            return;
        }
        if let Some(error) = host_error {
            self.job_gone(id, &job);
            let refusal = JobRefusal::LoadingFailed { error };
            let report = EffectReport::JobRefused { job, refusal };
            return self.report_to_driver(id, Duration::from_micros(200), report);
        }
        if running.is_invalid {
            self.job_gone(id, &job);
            return self.report_to_driver(id, Duration::from_micros(200), refused(job));
        }
        running.runs = true;
        let lasts = Duration::from_micros(running.lasts);
        let has_log = running.uses_objects;
        let effect = PerformedEffect::JobStarted {
            job: job.clone(),
            driver,
        };
        self.performed_effect(node, &effect);
        self.store_pieces(id, &job);
        if has_log {
            self.store_log(id, &job);
        }
        let report = EffectReport::JobRunning { job: job.clone() };
        self.report_to_driver(id, Duration::from_micros(200), report);
        self.plan_engine(id, lasts, EngineStep::Returns(job));
    }

    fn job_returns(&mut self, id: AttemptId, job: JobId) {
        let engine = self.hosts[id].engine.as_ref();
        let running = engine.and_then(|engine| engine.jobs.get(&job).copied());
        if running.is_none_or(|running| running.dies) {
            return;
        }
        let Some(running) = self.job_gone(id, &job) else {
            return;
        };
        let report = if running.fails {
            let error = JobError::new("java.lang.RuntimeException", TOLD_TO_FAIL);
            EffectReport::JobFailed { job, error }
        } else {
            let result = match self.finish_query(id, &job) {
                Some(result) => result,
                None if running.uses_objects => self.store_result(id, &job),
                None => self.inline_result(),
            };
            EffectReport::JobFinished { job, result }
        };
        let takes = self.engine_delay(id, 200, 3_000);
        self.report_to_driver(id, takes, report);
    }

    /// Removes a job from its engine.
    fn job_gone(&mut self, id: AttemptId, job: &JobId) -> Option<RunningJob> {
        let attempt = &mut self.hosts[id];
        let driver = attempt.driver;
        let node = attempt.node?;
        let running = attempt.engine.as_mut()?.jobs.remove(job)?;
        if running.runs {
            let job = job.clone();
            self.performed_effect(node, &PerformedEffect::JobEnded { job, driver });
        }
        Some(running)
    }

    fn jobs_of(&self, id: AttemptId) -> Vec<JobId> {
        let engine = self.hosts[id].engine.iter();
        engine
            .flat_map(|engine| engine.jobs.keys().cloned())
            .collect()
    }

    fn end_jobs(&mut self, id: AttemptId, report: impl Fn(JobId) -> EffectReport) {
        for job in self.jobs_of(id) {
            self.job_gone(id, &job);
            self.report_to_driver(id, Duration::from_micros(200), report(job));
        }
    }

    fn engine_gone(&mut self, id: AttemptId) {
        let attempt = &mut self.hosts[id];
        if attempt.engine.take().is_some()
            && let Some(node) = attempt.node
        {
            let effect = PerformedEffect::EngineEnded {
                context: attempt.context.clone(),
                driver: attempt.driver,
            };
            self.performed_effect(node, &effect);
            self.orphan_executors(id);
        }
    }

    /// The engine process dies unexpectedly, and its jobs with it. Half of the time the keeper dies
    /// too, so the jobs' failures are not reported.
    pub(crate) fn engine_dies(&mut self, id: AttemptId) {
        let engine = self.hosts[id].engine.as_ref();
        if engine.is_none_or(|engine| engine.is_ending) {
            return;
        }
        let error = || JobError::new("doyen.EngineEnded", "the engine was killed by signal 9");
        let jobs = self.jobs_of(id);
        let node = self.hosts[id].node.filter(|_| !jobs.is_empty());
        if node.is_some_and(|node| self.nodes[node].random.engine.below(2) == 0) {
            for job in &jobs {
                self.job_gone(id, job);
            }
        }
        self.end_jobs(id, |job| EffectReport::JobFailed {
            job,
            error: error(),
        });
        self.engine_gone(id);
        let report = EffectReport::EngineEnded {
            orderly: false,
            error: Some(error()),
        };
        self.end_jvm(id);
        self.report_to_driver(id, Duration::from_micros(500), report);
    }

    /// The keeper kills the engine and its jobs, and ends without a report of them (E7).
    pub(super) fn lease_expires(&mut self, id: AttemptId) {
        if self.hosts[id].engine.is_some() {
            for job in self.jobs_of(id) {
                self.job_gone(id, &job);
            }
            self.engine_gone(id);
            self.report_keeper_gone(id);
            self.end_jvm(id);
        }
    }

    fn report_keeper_gone(&mut self, id: AttemptId) {
        let report = EffectReport::EngineEnded {
            orderly: false,
            error: Some(JobError::new("doyen.EngineEnded", "the keeper died")),
        };
        self.report_to_driver(id, Duration::from_micros(500), report);
    }

    /// A process is gone; if it was a driver, its keeper ends everything that it started, within
    /// five seconds (E4).
    pub(crate) fn driver_ended(&mut self, node: NodeId) {
        let Some(id) = self.nodes[node].attempt else {
            return;
        };
        self.hosts[id].is_driver_alive = false;
        self.hosts.forget_pid(id);
        self.end_jvm(id);
        let Some(engine) = &self.hosts[id].engine else {
            return;
        };
        let ignores = engine.ignores_term;
        let takes = if self.hosts[id].orphans {
            self.engine_delay(id, 3_500_000, 4_900_000)
        } else if ignores {
            let more = self.engine_delay(id, 1_000, 100_000);
            KEEPER_GRACE.saturating_add(more)
        } else {
            self.engine_delay(id, 10_000, 300_000)
        };
        self.plan_engine(id, takes, EngineStep::Swept);
    }

    /// Ends everything that a driver started.
    pub(crate) fn sweep(&mut self, id: AttemptId) {
        if self.hosts[id].engine.is_some() {
            self.end_jobs(id, |job| EffectReport::JobKilled {
                job,
                rung: "killed".to_owned(),
            });
            self.engine_gone(id);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn main_class_encodes_duration() {
        for (lasts, fails) in [(0, false), (1_500, false), (20_000_000, true)] {
            let parsed = parse_main_class(&main_class(Duration::from_micros(lasts), fails));
            assert_eq!(parsed, (lasts, fails));
        }
        assert_eq!(super::parse_main_class("sleep-30ms"), (30_000, false));
        assert_eq!(super::parse_main_class("org.example.Job"), (1_000, false));
    }
}
