//! A driver's invariants, checked after each input.

use super::attempt::{Attempt, Engine};
use super::env::Env;
use super::moving::holds_jobs;
use super::slots::{Job, Stage};
use super::{DriverProcess, Phase};
use crate::invariants::SCANNED_MAX;
use crate::planted::planted;

impl DriverProcess {
    pub(super) fn check_invariants(&self) {
        let env = &self.env;
        self.contact.check_invariants(env);
        assert!(env.store.retry_at().is_none_or(|at| at > env.now));
        match &self.phase {
            Phase::Taking(_) => assert!(env.now < self.take_until()),
            Phase::Owning(attempt) => attempt.check_invariants(env),
            Phase::Fenced { until, .. } => assert!(env.now < *until),
            Phase::Stopped => {}
        }
    }
}

impl Attempt {
    fn check_invariants(&self, env: &Env) {
        // These bugs test oracles, which must see their effects.
        planted!(SlotTooMany => return);
        planted!(ValidatedForEver => return);
        let is_up = matches!(self.engine, Engine::Starting | Engine::Ready { .. });
        assert_eq!(is_up, self.reason.is_none(), "an engine ends for a reason");
        if env.store.is_open() {
            assert!(!env.records.is_wanted(), "B1: a change is read at once");
            assert!(!env.listing.is_wanted(), "B1: a change is read at once");
        }
        let jobs = &self.jobs;
        jobs.check_invariants();
        if jobs.table.len() > SCANNED_MAX {
            return;
        }
        let slots = env.config.limits().jobs_per_context as usize;
        assert!(jobs.busy() <= slots, "J2: a job runs only in a slot");
        if self.engine.is_ready() && jobs.waiting() > 0 && !jobs.is_blocked() && !holds_jobs(env) {
            assert!(
                jobs.slots_in_use() >= slots,
                "J2: no job waits for a free slot"
            );
        }
        let writes = jobs.table.values().filter(|job| job.write.is_some());
        assert_eq!(writes.count(), env.window.in_flight(), "A6");
        for (id, job) in &jobs.table {
            assert!(!jobs.has_ended(id), "an ended job does not come back");
            self.check_job(job, env);
        }
    }

    fn check_job(&self, job: &Job, env: &Env) {
        if job.is_busy() {
            let engine = self.engine;
            assert!(engine.is_ready() || matches!(engine, Engine::Stopping { .. }));
            assert!(job.slot_taken.is_some());
            if engine.is_ready() {
                assert_eq!(job.kill_sent, job.record.kill, "a kill reaches the engine");
            }
        }
        match job.stage {
            Stage::Running => assert!(job.ran),
            Stage::Numbering => assert!(self.engine.is_ready()),
            Stage::Vanished => assert!(job.record.kill),
            Stage::Waiting | Stage::Started | Stage::Refusing(_) | Stage::Ending(_) => {}
        }
        if job.await_read.is_some() {
            assert!(job.write.is_none(), "W4: a job in doubt is not written");
            assert!(env.listing.reads_by_name(), "W4: a job in doubt is read");
        }
        if env.store.is_open() && !env.window.is_full() {
            assert!(job.step().is_none(), "J4: what is due is written at once");
        }
    }
}
