//! `truthful_endings`: a client can tell from a context and its jobs whether the context was ended on
//! purpose or failed, and whether a job had run.
//!
//! | check | assumes |
//! | --- | --- |
//! | a context is `FINISHED` only if it was deleted or its driver ended gracefully (E6) | nothing |
//! | a deleted context is `FINISHED`, unless its start had failed or its driver is declared lost (E5) | nothing |
//! | a driver that stops a healthy engine by itself reports no failure but a move (E10, E11, E20) | no `stop-context-on-job-error` |
//! | the holder reports no "unexpected termination" to the jobs of a `FINISHED` context (J5) | nothing |
//! | a job that was `RUNNING` is not recorded as never run (J5) | nothing |
//!
//! `harmless_expiry` objects if a failure is reported to a job as a deletion.

use super::broken_hosts_avoided::host_error;
use crate::oracle::support::facts::Facts;
use crate::oracle::support::kinds;
use crate::oracle::support::records::{Change, Transition};
use crate::oracle::support::report::ensure;
use crate::oracle::{CheckResult, Oracle};
use crate::trace::observation::{NodeId, Observation};
use doyen_core::identity::{ContextId, Identity};
use doyen_core::input::{Command, EffectReport, Input};
use doyen_core::output::{Effect, Output};
use doyen_core::records::context::{ContextRecord, ContextState, DriverPhase, LifeRecord};
use doyen_core::records::drain::MOVE_ERROR_CLASS;
use doyen_core::records::host_fault::HostFault;
use doyen_core::records::job::{JobRecord, JobState};
use doyen_core::time::Time;
use std::collections::{BTreeMap, BTreeSet};

const NAME: &str = "truthful_endings";

/// The oracle `truthful_endings`.
#[derive(Debug, Default)]
pub(crate) struct TruthfulEndings {
    /// What each driver knows of its engine.
    engines: BTreeMap<NodeId, Engine>,
    /// Drivers whose host could not prepare a job.
    unprepared: BTreeSet<NodeId>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Engine {
    Ready,
    /// Its driver stopped it while it was ready.
    Stopped,
    /// It died, was stopped before it was ready, or its driver was terminated.
    Failed,
}

impl Oracle for TruthfulEndings {
    fn name(&self) -> &'static str {
        NAME
    }

    fn listens(&self) -> u32 {
        kinds::STORE | kinds::REPORT | kinds::COMMAND | kinds::EFFECT
    }

    fn seen(&mut self, at: Time, observation: &Observation<'_>, facts: &Facts) -> CheckResult {
        match observation {
            Observation::Input { node, input, .. } => self.input(*node, input),
            Observation::Output {
                node,
                output: Output::Effect(Effect::StopEngine),
            } => self.note_end(*node, Engine::Stopped),
            Observation::Store(written) => {
                for change in &facts.changes {
                    match change {
                        Change::Context(_, step) => check_context(at, step, facts)?,
                        Change::Job(_, step) => check_job(at, step, facts)?,
                        Change::Life(id, step) => {
                            self.check_driver(at, written.by, id, step, facts)?;
                        }
                        _ => {}
                    }
                }
            }
            _ => {}
        }
        Ok(())
    }
}

impl TruthfulEndings {
    fn input(&mut self, node: NodeId, input: &Input) {
        match input {
            Input::EffectReport(EffectReport::EngineReady { .. }) => {
                self.engines.entry(node).or_insert(Engine::Ready);
            }
            Input::EffectReport(EffectReport::JobFailed { error, .. })
                if error.error_class == "doyen.EngineEnded" =>
            {
                self.note_end(node, Engine::Failed);
            }
            Input::EffectReport(report @ EffectReport::JobRefused { .. })
                if host_error(report).is_some() =>
            {
                self.unprepared.insert(node);
            }
            Input::EffectReport(EffectReport::EngineEnded { .. })
            | Input::Command(Command::Leave) => self.note_end(node, Engine::Failed),
            _ => {}
        }
    }

    /// The first cause of an engine's end stands.
    fn note_end(&mut self, node: NodeId, cause: Engine) {
        let engine = self.engines.entry(node).or_insert(Engine::Failed);
        if *engine == Engine::Ready {
            *engine = cause;
        }
    }

    fn check_driver(
        &self,
        at: Time,
        by: &Identity,
        id: &ContextId,
        step: &Transition<LifeRecord>,
        facts: &Facts,
    ) -> CheckResult {
        let Some(DriverPhase::Ended {
            orderly: false,
            error,
        }) = step.now().map(|status| &status.phase)
        else {
            return Ok(());
        };
        let driver = facts.process(by.incarnation);
        let engine = driver.and_then(|driver| self.engines.get(&driver.node));
        let context = facts.records.contexts.get(id);
        // E10, E20: it leaves its host, and gives that as the reason.
        let may_leave = driver.is_some_and(|driver| self.unprepared.contains(&driver.node))
            && context.is_some_and(|it| it.value.adhoc || it.value.restart_policy().is_some());
        let leaves = error.as_ref().is_some_and(|error| {
            (may_leave && HostFault::of(error).is_some())
                || (facts.is_moving(id) && error.error_class == MOVE_ERROR_CLASS)
        });
        ensure!(
            NAME,
            at,
            engine != Some(&Engine::Stopped)
                || leaves
                || context.is_none_or(|context| context
                    .value
                    .settings
                    .contains("stop-context-on-job")
                    || context.value.is_of_supervised_application()),
            "false failure",
            "{} stopped the healthy engine of context {id} by itself, and reported a failure",
            facts.name(by)
        );
        Ok(())
    }
}

/// Checks the write that decides in which state a context ends.
fn check_context(at: Time, step: &Transition<ContextRecord>, facts: &Facts) -> CheckResult {
    let before = step.was().filter(|context| context.ending.is_none());
    let (Some(before), Some(state)) = (before, step.now().and_then(|context| context.ending))
    else {
        return Ok(());
    };
    let id = &before.id;
    let is_deleted = before.state == ContextState::Stopping && before.error.is_none();
    if state == ContextState::Finished {
        let phase = facts
            .records
            .driver_status(id)
            .map(|status| &status.value.phase);
        ensure!(
            NAME,
            at,
            is_deleted || matches!(phase, Some(DriverPhase::Ended { orderly: true, .. })),
            "false success",
            "context {id} ends as FINISHED, though it was not deleted and its driver did not end \
             gracefully"
        );
        return Ok(());
    }
    let is_lost = facts.changes.iter().any(|change| {
        matches!(change, Change::Owner(_, step)
            if step.was().map(|owner| &owner.given_up) != step.now().map(|owner| &owner.given_up))
    });
    ensure!(
        NAME,
        at,
        !is_deleted || is_lost,
        "deletion failed",
        "context {id} was deleted and its driver is gone, but it ends as {}",
        state.name()
    );
    Ok(())
}

/// Checks the write that ends a job.
fn check_job(at: Time, step: &Transition<JobRecord>, facts: &Facts) -> CheckResult {
    let Some(before) = step.was().filter(|_| step.after.is_none()) else {
        return Ok(());
    };
    let Some(job) = facts.records.done.get(&before.id).map(|job| &job.value) else {
        return Ok(());
    };
    ensure!(
        NAME,
        at,
        !(before.state == JobState::Running && job.never_ran),
        "run denied",
        "job {} was RUNNING, and is recorded as never run",
        job.id
    );
    let context = facts.records.contexts.get(&job.context);
    let ending = context.and_then(|context| context.value.ending);
    let message = job.error.as_ref().map_or("", |error| &error.message);
    ensure!(
        NAME,
        at,
        !(ending == Some(ContextState::Finished) && message.starts_with("Unexpected termination")),
        "false crash",
        "job {} reports an unexpected termination of context {}, which ends as FINISHED",
        job.id,
        job.context
    );
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::oracle::support::history::{History, context_record, job_record, layout, server};
    use doyen_core::identity::JobId;
    use doyen_core::records::job::{JobError, JobRefusal};
    use doyen_core::store::encode;

    fn owned_context() -> History {
        let mut history = History::cluster(TruthfulEndings::default(), vec![]);
        history.creates_context(&server(1, 1), "a");
        history.launches(1, "a", 1, 1);
        history.takes_context(1, "a");
        history
    }

    fn write_context(history: &mut History, state: ContextState, ending: Option<ContextState>) {
        let context = ContextRecord {
            ending,
            ..context_record("a", state, None)
        };
        let key = layout().context(&context.id);
        let transaction = history.fenced().put_any(key, encode(&context));
        history.writes(&server(1, 1), &transaction);
    }

    fn fingerprint(history: &mut History) -> Option<String> {
        let violation = history.verdict().err()?;
        Some(violation.fingerprint.replace("truthful_endings/", ""))
    }

    #[test]
    fn finished_exactly_if_intended() {
        use ContextState::{Finished, Killed, Running, Stopping};
        for (state, is_graceful, ending, expected) in [
            (Stopping, false, Finished, None),
            (Stopping, false, Killed, Some("deletion failed")),
            (Running, true, Finished, None),
            (Running, false, Finished, Some("false success")),
            (Running, false, Killed, None),
        ] {
            let mut history = owned_context();
            write_context(&mut history, state, None);
            history.driver_ends(1, "a", is_graceful);
            write_context(&mut history, state, Some(ending));
            assert_eq!(fingerprint(&mut history).as_deref(), expected);
        }
    }

    #[test]
    fn reported_failure_needs_cause() {
        for (is_terminated, is_graceful, expected) in [
            (false, true, None),
            (true, false, None),
            (false, false, Some("false failure")),
        ] {
            let mut history = owned_context();
            history.engine_is_ready(1);
            if is_terminated {
                history.input(101, &Input::Command(Command::Leave));
            }
            history.output(101, &Output::Effect(Effect::StopEngine));
            history.driver_ends(1, "a", is_graceful);
            assert_eq!(fingerprint(&mut history).as_deref(), expected);
        }
    }

    #[test]
    fn unprepared_job_excuses_no_other_failure() {
        let mut history = owned_context();
        history.engine_is_ready(1);
        let error = HostFault::DiskFull.mark(JobError::default());
        let job = JobId::new("j");
        let refusal = JobRefusal::LoadingFailed { error };
        history.input(
            101,
            &Input::EffectReport(EffectReport::JobRefused { job, refusal }),
        );
        history.output(101, &Output::Effect(Effect::StopEngine));
        history.driver_ends(1, "a", false);
        assert_eq!(fingerprint(&mut history).as_deref(), Some("false failure"));
    }

    #[test]
    fn job_reports_true_end_and_run() {
        const CRASH: &str = "Unexpected termination of context a";
        const STOP: &str = "Context (a) for this job was terminated";
        for (message, never_ran, expected) in [
            (STOP, false, None),
            (STOP, true, Some("run denied")),
            (CRASH, false, Some("false crash")),
        ] {
            let mut history = owned_context();
            history.creates_job(&server(1, 1), "a", "j");
            history.moves_job(1, "a", "j", JobState::Running);
            for ending in [None, Some(ContextState::Finished)] {
                write_context(&mut history, ContextState::Stopping, ending);
            }
            let job = JobRecord {
                never_ran,
                error: Some(JobError::new("", message)),
                ..job_record("a", "j", JobState::Error)
            };
            let transaction = history
                .fenced()
                .delete_any(layout().job(&job.context, &job.id))
                .create(layout().done(&JobId::new("j")), encode(&job));
            history.writes(&server(1, 1), &transaction);
            assert_eq!(fingerprint(&mut history).as_deref(), expected);
        }
    }
}
