//! `engine_contract`: a driver gives its engine the right orders, and keeps what it reports.
//!
//! | check | assumes |
//! | --- | --- |
//! | a job goes only to an engine that is ready, and not stopping (J2) | nothing |
//! | a spare's engine has its owner's settings before its first job (P3) | nothing |
//! | with `stop-context-on-job-error`, an engine is stopped after a job's error or failed validation | nothing |
//! | a driver that reports its own end has stored every result of its engine (J4) | nothing |

use crate::oracle::support::facts::Facts;
use crate::oracle::support::kinds;
use crate::oracle::support::records::Change;
use crate::oracle::support::report::ensure;
use crate::oracle::{CheckResult, Oracle};
use crate::trace::observation::{NodeId, Observation};
use doyen_core::identity::JobId;
use doyen_core::input::{EffectReport, Input};
use doyen_core::output::{Effect, Output};
use doyen_core::records::context::DriverPhase;
use doyen_core::records::job::JobRefusal;
use doyen_core::time::Time;
use serde_json::Value;
use std::collections::BTreeMap;

const NAME: &str = "engine_contract";

/// The oracle `engine_contract`.
#[derive(Debug, Default)]
pub(crate) struct EngineContract {
    engines: BTreeMap<NodeId, Engine>,
}

/// An engine, as reported to its driver.
#[derive(Debug, Default)]
struct Engine {
    state: State,
    is_spare: bool,
    stops_on_error: bool,
    /// The first job whose failure must stop it.
    failed: Option<JobId>,
    finished: Vec<JobId>,
}

#[derive(Debug, Default, PartialEq, Eq)]
enum State {
    #[default]
    Starting,
    Ready,
    Stopping,
    Ended,
}

impl Oracle for EngineContract {
    fn name(&self) -> &'static str {
        NAME
    }

    fn listens(&self) -> u32 {
        kinds::EFFECT | kinds::REPORT | kinds::STORE
    }

    fn seen(&mut self, at: Time, observation: &Observation<'_>, facts: &Facts) -> CheckResult {
        match observation {
            Observation::Output {
                node,
                output: Output::Effect(effect),
            } => self.engines.entry(*node).or_default().ordered(at, effect),
            Observation::Input {
                node,
                input: Input::EffectReport(report),
                ..
            } => {
                self.engines.entry(*node).or_default().reported(report);
                Ok(())
            }
            Observation::Store(written) => {
                let writer = facts.process(written.by.incarnation);
                let engine = writer.and_then(|writer| self.engines.get(&writer.node));
                engine.map_or(Ok(()), |engine| engine.check_commit(at, facts))
            }
            _ => Ok(()),
        }
    }
}

impl Engine {
    fn ordered(&mut self, at: Time, effect: &Effect) -> CheckResult {
        match effect {
            Effect::StartEngine { context } | Effect::Adopt { context } => {
                let settings: Value = context.settings.parse().unwrap_or_default();
                self.stops_on_error = settings["stop-context-on-job-error"] == true;
                self.is_spare = context.is_spare();
            }
            Effect::StopEngine => self.state = State::Stopping,
            Effect::StartJob { job } => {
                ensure!(
                    NAME,
                    at,
                    self.state == State::Ready,
                    "not ready",
                    "job {} went to an engine that is {:?}",
                    job.id,
                    self.state
                );
                ensure!(
                    NAME,
                    at,
                    !self.is_spare,
                    "spare",
                    "job {} went to an engine with the settings of a spare",
                    job.id
                );
            }
            _ => {}
        }
        Ok(())
    }

    fn reported(&mut self, report: &EffectReport) {
        match report {
            EffectReport::EngineReady { .. } if self.state == State::Starting => {
                self.state = State::Ready;
            }
            EffectReport::EngineEnded { .. } => self.state = State::Ended,
            _ if self.state == State::Ended => {}
            EffectReport::JobFinished { job, .. } => self.finished.push(job.clone()),
            EffectReport::JobFailed { job, .. }
            | EffectReport::JobRefused {
                job,
                refusal: JobRefusal::ValidationFailed { .. },
            } if self.stops_on_error => _ = self.failed.get_or_insert_with(|| job.clone()),
            _ => {}
        }
    }

    /// Checks a commit of its driver.
    fn check_commit(&self, at: Time, facts: &Facts) -> CheckResult {
        for change in &facts.changes {
            match change {
                Change::Job(job, step) if step.now().is_none_or(|job| job.state.is_final()) => {
                    ensure!(
                        NAME,
                        at,
                        self.failed.as_ref() != Some(job)
                            || self.state != State::Ready
                            || step.was().is_some_and(|job| job.supervision().is_some()),
                        "not stopped",
                        "job {job} failed, and `stop-context-on-job-error` did not stop its engine"
                    );
                }
                Change::Life(context, step)
                    if step
                        .now()
                        .is_some_and(|it| matches!(it.phase, DriverPhase::Ended { .. })) =>
                {
                    for job in &self.finished {
                        ensure!(
                            NAME,
                            at,
                            !facts.records.jobs.contains_key(job),
                            "result",
                            "the driver of context {context} ended before it had stored the result of job {job}"
                        );
                    }
                }
                _ => {}
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::oracle::support::history::{History, context_record, job_record, server};
    use doyen_core::records::context::{ContextRecord, ContextState};
    use doyen_core::records::job::{JobError, JobState, Payload};

    /// A driver starts its engine with a changed record, and gives it a job.
    fn with_job(is_ready: bool, change: impl Fn(&mut ContextRecord)) -> History {
        let mut history = History::cluster(EngineContract::default(), Vec::new());
        history
            .creates_context(&server(1, 1), "a")
            .launches(1, "a", 1, 1);
        history
            .takes_context(1, "a")
            .creates_job(&server(1, 1), "a", "j");
        let mut context = Box::new(context_record("a", ContextState::Started, None));
        change(&mut context);
        history.output(101, &Output::Effect(Effect::StartEngine { context }));
        if is_ready {
            history.engine_is_ready(1);
        }
        let job = Box::new(job_record("a", "j", JobState::Submitted));
        history.output(101, &Output::Effect(Effect::StartJob { job }));
        history
    }

    #[test]
    fn job_needs_ready_adopted_engine() {
        assert_eq!(with_job(true, |_| {}).verdict(), Ok(()));
        assert_eq!(with_job(false, |_| {}).fails(), "engine_contract/not ready");
        let as_spare = |context: &mut ContextRecord| {
            let mut record = serde_json::to_value(&*context).unwrap();
            record["spare"] = serde_json::json!({"pool": "p", "fit": "f"});
            *context = serde_json::from_value(record).unwrap();
        };
        assert_eq!(with_job(true, as_spare).fails(), "engine_contract/spare");
    }

    #[test]
    fn stop_context_on_job_error() {
        for stops in [false, true] {
            let settings = format!(r#"{{"stop-context-on-job-error":{stops}}}"#);
            let mut history = with_job(true, |context| context.settings.clone_from(&settings));
            let failed = EffectReport::JobFailed {
                job: JobId::new("j"),
                error: JobError::default(),
            };
            history.input(101, &Input::EffectReport(failed)).moves_job(
                1,
                "a",
                "j",
                JobState::Error,
            );
            assert_eq!(history.verdict().is_err(), stops);
        }
    }

    #[test]
    fn result_stored_before_driver_ends() {
        let mut history = with_job(true, |_| {});
        let finished = EffectReport::JobFinished {
            job: JobId::new("j"),
            result: Payload::Inline("1".to_owned()),
        };
        history
            .input(101, &Input::EffectReport(finished))
            .driver_ends(1, "a", false);
        assert_eq!(history.fails(), "engine_contract/result");
    }
}
