//! A driver's part of a restart policy: it keeps its lease, and leaves interrupted jobs to the
//! next attempt (rules E7, J6).
//!
//! # Rules
//!
//! **E7** The driver of a context with a restart policy holds a lease (3 min), which it declares in
//! its status together with its incarnation. Any write of the status renews the lease; heartbeats
//! to servers do not. A renewal is due every 15 s, but 4 to 12 times in the lease's duration, and
//! with every store heartbeat (E8).
//!
//! - The driver counts from *sending* its last committed write. It sends the expiry to its keeper
//!   before the engine starts and after each renewal, and exits at the expiry.
//! - The keeper counts on `CLOCK_BOOTTIME`. At the expiry it kills everything with SIGKILL,
//!   whatever the driver does.
//! - The holder counts from when it saw the version of the status change, or from its take-over,
//!   and adds 10 s. It ends the attempt under that version. This replaces the holder's timeout of
//!   E8.
//! - A driver cannot store that its lease has expired. So the holder names the lease as the cause
//!   if the proof of death (E3) comes in the lease's last renewal interval, or later.
//!
//! **J6** Under a restart policy a driver stores a job's attempt number before it starts the job,
//! so a crash in between skips a number and never repeats one. A driver that ends by a failure
//! leaves its asynchronous and waiting jobs as they are. The next one starts every open job again,
//! except a synchronous one that has a number, which it fails.

use super::admit::termination_error;
use super::attempt::{Attempt, Engine, STOP_TIMEOUT};
use super::ending::Reason;
use super::env::Env;
use super::slots::{Job, Jobs, Outcome, Stage};
use crate::identity::JobId;
use crate::output::{Effect, Output};
use crate::planted::planted;
use crate::records::context::ContextState;
use crate::records::job::{JobRecord, JobState};
use crate::records::restart::RestartWhen;
use crate::time::Time;

/// The error class with which an engine reports a job that died with it.
pub(super) const ENGINE_ENDED: &str = "doyen.EngineEnded";

impl Reason {
    /// Whether another attempt may follow an end for this reason.
    pub(super) fn is_restartable(&self, env: &Env) -> bool {
        let Some(policy) = env.policy else {
            return matches!(self, Self::HostFailed(_));
        };
        match self {
            Self::Terminated(_)
            | Self::EngineDied(_)
            | Self::HostFailed(_)
            | Self::ApplicationFailed(_) => true,
            // An ad-hoc context has had its one job.
            Self::JobFailed(_) => {
                policy.when == RestartWhen::Always
                    && env.context().is_some_and(|context| !context.adhoc)
            }
            Self::Requested | Self::AdhocDone | Self::Expired => false,
        }
    }
}

impl Attempt {
    /// Whether this attempt is ending, and leaves its jobs to the next one.
    pub(super) fn leaves_jobs(&self, env: &Env) -> bool {
        let reason = self.reason.as_ref();
        reason.is_some_and(|reason| reason.is_restartable(env))
    }

    /// Reports a renewed lease to the keeper. Returns why this driver must exit without another
    /// write, if it must.
    pub(super) fn keep_lease(&mut self, env: &mut Env) -> Option<String> {
        let until = self.status.expiry()?;
        let now = env.now;
        planted!(ExitsBeforeExpiry => let now = now.after(env.policy?.lease().checked_div(2)?));
        if now >= until {
            let seconds = env.policy?.lease().as_secs();
            return Some(format!(
                "the lease of {seconds} s could not be renewed in the store"
            ));
        }
        planted!(KeeperWithoutLease => let until = Time::from_nanos(u64::MAX));
        if self.keeper_lease.replace(until) != Some(until) {
            env.outbox.push(Output::Effect(Effect::Lease { until }));
        }
        // Reporting its end would start the next attempt while this engine still runs.
        let is_stuck = matches!(self.engine, Engine::Stopping { since }
            if env.now >= since.after(STOP_TIMEOUT));
        (is_stuck && self.leaves_jobs(env))
            .then(|| "the engine does not end: the keeper will end it".to_owned())
    }

    /// The deadline for the engine's start after a restart. The holder times only the first start,
    /// for which a client waits.
    pub(super) fn restart_deadline(&self, env: &Env) -> Option<Time> {
        let restarts = env.context()?.state == ContextState::Restarting;
        let since = self.status.compilation.timed_from(self.began);
        (restarts && self.engine == Engine::Starting)
            .then(|| since.after(env.config.times().context_init))
    }

    /// Ends an attempt whose restart takes too long.
    pub(super) fn time_out_restart(&mut self, env: &mut Env) {
        if self.restart_deadline(env).is_some_and(|at| env.now >= at) {
            let error = self.status.compilation.start_timeout();
            self.stop(Reason::Terminated(error), env);
        }
    }

    /// A job died with the engine. True if the job is left to the next attempt.
    pub(super) fn interrupt(&mut self, id: &JobId, env: &Env) -> bool {
        self.leaves_jobs(env) && self.jobs.table.get_mut(id).is_some_and(Job::interrupt)
    }
}

impl Job {
    /// Makes a job that was in the engine wait for the next attempt, unless it is synchronous.
    /// Returns whether it waits.
    pub(super) fn interrupt(&mut self) -> bool {
        let resumes = matches!(self.stage, Stage::Started | Stage::Running) && !self.record.sync;
        if resumes {
            self.stage = Stage::Waiting;
            self.resumes = true;
        }
        resumes
    }

    /// Whether the store has the number of the attempt that is about to start.
    pub(super) fn is_numbered(&self) -> bool {
        self.write.is_none() && self.record.attempt() == Some(self.attempt)
    }
}

impl Jobs {
    /// Whether nothing is left to store: all jobs wait for the next attempt.
    pub(super) fn all_await_restart(&self) -> bool {
        let waits = |job: &Job| job.stage == Stage::Waiting && job.write.is_none();
        self.table.values().all(waits)
    }
}

/// How many attempts of a job may have begun.
pub(super) fn attempts_of(job: &JobRecord) -> u32 {
    let ran = u32::from(job.state == JobState::Running);
    job.attempt().unwrap_or(ran)
}

/// The stage of an unfinished job that this driver sees for the first time.
pub(super) fn first_stage(job: &JobRecord, env: &Env) -> Stage {
    if attempts_of(job) == 0 || (env.policy.is_some() && !job.sync) {
        Stage::Waiting
    } else {
        Stage::Ending(Outcome::failed(termination_error(env, None), env.stamp()))
    }
}
