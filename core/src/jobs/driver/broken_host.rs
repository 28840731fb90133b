//! What a driver does when a job fails because of its host (rule E10).
//!
//! | the job | the driver |
//! | --- | --- |
//! | is the only one of an ad-hoc context, and has not run | ends, and leaves it to a driver on another host |
//! | is resumed after a restart, as are all others in the engine | ends, so that the policy restarts the context |
//! | any other | refuses or fails it, and reports the fault in its status |

use super::attempt::{Attempt, Engine};
use super::ending::Reason;
use super::env::Env;
use super::slots::{Job, Stage};
use crate::identity::JobId;
use crate::records::context::ContextRecord;
use crate::records::host_fault::{FailedHost, HostFault, JobFault, name_hosts};
use crate::records::job::{JobError, JobState};
use std::time::Duration;

/// Failing jobs cause at most one write of the status in this time.
const REPORT_INTERVAL: Duration = Duration::from_secs(5);

impl Attempt {
    /// The engine could not prepare a job. Returns whether the job is left to the next driver.
    pub(super) fn leave_broken_host(
        &mut self,
        id: &JobId,
        error: &JobError,
        env: &mut Env,
    ) -> bool {
        let Some(context) = env.context().filter(|context| context.server().is_some()) else {
            return false;
        };
        let Some(job) = self.jobs.table.get(id).filter(|job| !job.record.kill) else {
            return false;
        };
        // The next driver would fail a numbered job that it may not resume (J6).
        let may_resume = env.policy.is_some() && !job.record.sync;
        if HostFault::of(error).is_none() || !(may_resume || job.record.attempt().is_none()) {
            return false;
        }
        if !self.engine.is_ready() {
            return self.interrupt(id, env);
        }
        let is_resumed =
            |job: &Job| job.stage == Stage::Started && job.record.state == JobState::Running;
        let reason = if self
            .jobs
            .table
            .values()
            .filter(|job| job.is_busy())
            .all(is_resumed)
        {
            Reason::Terminated(error.clone())
        } else if context.adhoc && self.jobs.table.len() == 1 && !self.jobs.has_ended_any() {
            Reason::HostFailed(error.clone())
        } else {
            return false;
        };
        self.stop(reason, env);
        if !(may_resume && self.interrupt(id, env))
            && let Some(job) = self.jobs.table.get_mut(id)
        {
            job.stage = Stage::Waiting;
        }
        true
    }

    /// If a job's error is the host's, reports that to the holder, and names the host in the error.
    pub(super) fn blame_host(&mut self, error: &mut JobError, env: &Env) -> bool {
        let Some(fault) = HostFault::of(error) else {
            return false;
        };
        let at = env.stamp();
        if self
            .status
            .job_fault
            .is_none_or(|last| at >= last.at.after(REPORT_INTERVAL))
        {
            self.status.job_fault = Some(JobFault { fault, at });
        }
        let server = env.context().and_then(ContextRecord::server);
        let server = server.map_or_else(|| env.launch.identity.address.to_string(), str::to_owned);
        *error = super::slots::truncate_error(name_hosts(
            error.clone(),
            &[FailedHost { server, fault }],
        ));
        true
    }
}

/// Why a context ends whose engine has failed. An ad-hoc one may have brought its job from another
/// host, and keeps it for the next.
pub(super) fn engine_failure(engine: Engine, error: JobError, env: &Env) -> Reason {
    let is_adhoc = env.context().is_some_and(|context| context.adhoc);
    let keeps_job = is_adhoc && engine == Engine::Starting && env.policy.is_none();
    match HostFault::of(&error) {
        Some(_) if keeps_job => Reason::HostFailed(error),
        Some(_) | None => Reason::EngineDied(error),
    }
}
