//! Handles the engine's reports about jobs (rule J2). A job's first reported end wins.

use super::attempt::{Attempt, Engine};
use super::ending::{Reason, stopped_by};
use super::env::Env;
use super::restart::ENGINE_ENDED;
use super::slots::{Outcome, Stage, truncate_error};
use crate::identity::JobId;
use crate::input::EffectReport;
use crate::records::host_fault::HostFault;
use crate::records::job::{JobError, JobRefusal};

impl Attempt {
    /// Handles a report. One about a job that the engine does not have is ignored.
    pub(super) fn report(&mut self, report: EffectReport, env: &mut Env) {
        match report {
            EffectReport::EngineReady {
                application_id,
                url,
            } => self.engine_ready(application_id, url, env),
            EffectReport::EngineEnded { error, .. } => self.engine_ended(error, env),
            EffectReport::ClientsChanged { has_clients } => self.has_clients = has_clients,
            EffectReport::Compiling { is_running, .. } => {
                self.status.compilation.note(is_running, env.now);
            }
            EffectReport::JobRunning { job } => {
                if let Some(job) = self.jobs.table.get_mut(&job)
                    && job.stage == Stage::Started
                {
                    job.stage = Stage::Running;
                    job.ran = true;
                }
            }
            EffectReport::JobRefused { job, refusal } => self.refused(&job, refusal, env),
            EffectReport::JobFinished { job, result } => {
                self.end_job(&job, Outcome::finished(result, env.stamp()));
            }
            EffectReport::JobFailed { job, error } => self.failed(&job, error, None, env),
            EffectReport::JobExited { job, code, error } => {
                self.failed(&job, error, Some(code), env);
            }
            EffectReport::JobKilled { job, rung } => {
                let was_requested = self.jobs.table.get(&job).is_some_and(|job| job.kill_sent);
                if !was_requested && self.interrupt(&job, env) {
                    return;
                }
                let outcome = match &self.reason {
                    // The engine's exit killed the job; no kill was requested.
                    Some(reason) if !was_requested => {
                        Outcome::failed(reason.job_error(env), env.stamp())
                    }
                    Some(_) | None => Outcome::killed(&job, &rung, env.stamp()),
                };
                self.end_job(&job, outcome);
            }
            // These reports are for servers.
            EffectReport::Launched { .. }
            | EffectReport::LaunchWaiting { .. }
            | EffectReport::Verified { .. } => {}
        }
    }

    fn refused(&mut self, id: &JobId, refusal: JobRefusal, env: &mut Env) {
        let mut refusal = match refusal {
            JobRefusal::ValidationFailed { error } => JobRefusal::ValidationFailed {
                error: truncate_error(error),
            },
            JobRefusal::LoadingFailed { error } => JobRefusal::LoadingFailed {
                error: truncate_error(error),
            },
            other @ (JobRefusal::NoSlots { .. }
            | JobRefusal::ClassNotFound
            | JobRefusal::WrongType
            | JobRefusal::ContextStopping
            | JobRefusal::ContextGone) => other,
        };
        let stage = self.jobs.table.get(id).map(|job| &job.stage);
        match stage {
            Some(Stage::Started) => {}
            // The job can no longer be hidden from job lists (J3).
            Some(Stage::Running) => {
                let text = format!("The engine refused job {id} after it had said that it runs");
                return self.failed(id, JobError::new("doyen.EngineError", text), None, env);
            }
            Some(Stage::Vanished) => {
                self.jobs.settle(id);
                return;
            }
            Some(Stage::Waiting | Stage::Numbering | Stage::Refusing(_) | Stage::Ending(_))
            | None => return,
        }
        if let JobRefusal::LoadingFailed { error } = &mut refusal {
            if self.leave_broken_host(id, error, env) {
                return;
            }
            self.blame_host(error, env);
            // J8: the outage that has failed an application may also keep its files from loading.
            if self.supervise(id, error, env) {
                return;
            }
        }
        if let JobRefusal::ValidationFailed { error } = &refusal
            && self.stop_on_error
        {
            // Validation failures end such a context too.
            self.stop(Reason::JobFailed(stopped_by(id, error)), env);
        }
        if let Some(job) = self.jobs.table.get_mut(id) {
            job.stage = Stage::Refusing(refusal);
        }
    }

    fn failed(&mut self, id: &JobId, mut error: JobError, exit_code: Option<i32>, env: &mut Env) {
        let has = |job: &super::slots::Job| job.is_busy();
        if !self.jobs.table.get(id).is_some_and(has) {
            return;
        }
        if self.blame_host(&mut error, env) {
            // The job may have run, so a context that ends with this error must not move (E10).
            HostFault::unmark(&mut error);
        }
        if env.policy.is_some() && error.error_class == ENGINE_ENDED {
            // An engine reports the jobs that died with it before it reports its own exit.
            self.stop(Reason::EngineDied(error.clone()), env);
        }
        if self.interrupt(id, env) || self.supervise(id, &error, env) {
            return;
        }
        let stopping = matches!(self.engine, Engine::Stopping { .. });
        let (error, exit_code) = match &self.reason {
            // The job failed because the engine is stopping.
            Some(reason) if stopping => (reason.job_error(env), None),
            Some(_) | None => (error, exit_code),
        };
        if self.stop_on_error {
            self.stop(Reason::JobFailed(stopped_by(id, &error)), env);
        }
        let outcome = Outcome {
            exit_code,
            ..Outcome::failed(error, env.stamp())
        };
        self.end_job(id, outcome);
    }

    /// A job that the engine had has ended.
    fn end_job(&mut self, id: &JobId, outcome: Outcome) {
        let Some(job) = self.jobs.table.get_mut(id) else {
            return;
        };
        match job.stage {
            Stage::Started | Stage::Running => job.stage = Stage::Ending(outcome),
            // There is no record to write to.
            Stage::Vanished => self.jobs.settle(id),
            Stage::Waiting | Stage::Numbering | Stage::Refusing(_) | Stage::Ending(_) => {}
        }
    }
}
