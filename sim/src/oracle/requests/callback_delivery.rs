//! `callback_delivery`: the receiver of a callback learns how its job ended, and the job says
//! truthfully whether it did.
//!
//! | check | assumes |
//! | --- | --- |
//! | the callback is stored for as long as its job is open (K1) | the store's clock never jumps |
//! | a request reports the job's stored end | nothing |
//! | a job says `DELIVERED` only if a request was accepted, and `FAILED` only after its last attempt | nothing |
//! | a job reports at least as many attempts as there were requests, and changes in nothing else | nothing |
//! | an accepted callback is neither sent again nor reported as `FAILED` | no fault since its job ended |
//! | every job with a callback is refused, or ends and gets a report of the delivery | the faults end; the store's clock never jumps |

use crate::oracle::support::facts::Facts;
use crate::oracle::support::kinds;
use crate::oracle::support::records::{Change, Kind, kind};
use crate::oracle::support::report::ensure;
use crate::oracle::{CheckResult, Oracle};
use crate::schedule::options::CALLBACK_ATTEMPTS;
use crate::schedule::properties::Tag;
use crate::trace::moved::move_result;
use crate::trace::observation::{Observation, TaskObservation, Written};
use doyen_core::identity::JobId;
use doyen_core::jobs::callback::Subject;
use doyen_core::records::callback::{CallbackRecord, CallbackStatus};
use doyen_core::records::job::{JobRecord, JobState};
use doyen_core::store::transaction::{CommitOutcome, Operation};
use doyen_core::time::Time;
use std::collections::{BTreeMap, BTreeSet};

const NAME: &str = "callback_delivery";

/// The oracle `callback_delivery`.
#[derive(Debug, Default)]
pub(crate) struct CallbackDelivery {
    /// What each callback's receiver got.
    received: BTreeMap<JobId, Received>,
    /// The callbacks that have a record.
    stored: BTreeSet<JobId>,
    /// Jobs with a callback that have not ended. No other oracle waits for an unacknowledged one.
    open: BTreeSet<JobId>,
    /// Ended jobs without a report of their callback.
    due: BTreeSet<JobId>,
}

#[derive(Debug, Default)]
struct Received {
    requests: u32,
    is_accepted: bool,
}

impl Oracle for CallbackDelivery {
    fn name(&self) -> &'static str {
        NAME
    }

    fn listens(&self) -> u32 {
        kinds::STORE
    }

    fn seen(&mut self, at: Time, _: &Observation<'_>, facts: &Facts) -> CheckResult {
        for change in &facts.changes {
            let (jobs, job, waits) = match change {
                Change::Job(job, step) => {
                    let is_open = step.now().is_some_and(|job| {
                        matches!(job.state, JobState::Submitted | JobState::Running)
                    });
                    (&mut self.open, job, is_open)
                }
                Change::Done(job, step) => (&mut self.due, job, step.now().is_some()),
                _ => continue,
            };
            if !waits {
                jobs.remove(job);
            } else if self.received.contains_key(job) && !store_clock_jumps(facts) {
                jobs.insert(job.clone());
            }
        }
        self.check_stored(at)
    }

    fn task_seen(
        &mut self,
        at: Time,
        observation: &TaskObservation<'_>,
        facts: &Facts,
    ) -> CheckResult {
        match observation {
            TaskObservation::Store(written) => self.written(at, written, facts),
            TaskObservation::CallbackRequested { job } => {
                self.received.insert((*job).clone(), Received::default());
                Ok(())
            }
            TaskObservation::CallbackPosted {
                job,
                subject,
                is_accepted,
                ..
            } => self.posted(at, job, subject, *is_accepted, facts),
            _ => Ok(()),
        }
    }

    fn is_settled(&self) -> bool {
        self.open.is_empty() && self.due.is_empty()
    }

    fn waits_for(&self) -> Option<String> {
        if let Some(job) = self.open.first() {
            return Some(format!("job {job} has a callback, and has not ended"));
        }
        let job = self.due.first()?;
        Some(format!("job {job} has ended, and its callback has not"))
    }
}

impl CallbackDelivery {
    fn check_stored(&self, at: Time) -> CheckResult {
        for job in &self.open {
            ensure!(
                NAME,
                at,
                self.stored.contains(job),
                "not stored",
                "job {job} is open, and its callback is not stored"
            );
        }
        Ok(())
    }

    fn posted(
        &mut self,
        at: Time,
        job: &JobId,
        subject: &Subject,
        is_accepted: bool,
        facts: &Facts,
    ) -> CheckResult {
        let done = facts.records.done.get(job);
        let is_true = match subject {
            Subject::Job(reported) => done
                .is_none_or(|done| without_amendments(&done.value) == without_amendments(reported)),
            _ => done.is_none(),
        };
        let is_live = facts.records.jobs.get(job);
        ensure!(
            NAME,
            at,
            is_true && is_live.is_none_or(|live| live.value.state.is_final()),
            "untrue",
            "the callback of job {job} reports an end that is not stored"
        );
        let received = self.received.entry(job.clone()).or_default();
        ensure!(
            NAME,
            at,
            !received.is_accepted || !is_quiet_since_its_end(job, facts),
            "repeated",
            "the callback of job {job} was accepted and sent again, without any fault"
        );
        received.requests += 1;
        received.is_accepted |= is_accepted;
        Ok(())
    }

    fn written(&mut self, at: Time, written: &Written<'_>, facts: &Facts) -> CheckResult {
        if !matches!(written.outcome, CommitOutcome::Committed { .. }) {
            return Ok(());
        }
        for operation in &written.transaction.operations {
            if let Operation::Put { key, value, .. } = operation
                && kind(key) == Kind::Done
                && let Ok(job) = value.read::<JobRecord>()
            {
                self.reported(at, &job, facts)?;
            }
        }
        for (job, record) in changed_callbacks(written) {
            match record {
                Some(_) => self.stored.insert(job),
                None => self.stored.remove(&job),
            };
        }
        self.check_stored(at)
    }

    fn reported(&mut self, at: Time, job: &JobRecord, facts: &Facts) -> CheckResult {
        let id = &job.id;
        let report = job.callback();
        let before = facts.records.done.get(id).map(|done| &done.value);
        ensure!(
            NAME,
            at,
            before.map(without_amendments) == Some(without_amendments(job)),
            "job changed",
            "the report of its callback changed job {id}"
        );
        if report.is_none() && before.is_some_and(|before| before.result != job.result) {
            // This write only moved its result (O7).
            return Ok(());
        }
        let received = self.received.entry(id.clone()).or_default();
        let is_true = report.as_ref().is_some_and(|report| {
            let has_ended = match report.status {
                CallbackStatus::Delivered => received.is_accepted,
                CallbackStatus::Failed => {
                    let was_tried = received.requests > 0 && report.attempts >= CALLBACK_ATTEMPTS;
                    was_tried && !(received.is_accepted && is_quiet_since_its_end(id, facts))
                }
                _ => false,
            };
            has_ended && received.requests <= report.attempts
        });
        ensure!(
            NAME,
            at,
            is_true,
            "report",
            "job {id} reports {report:?} of its callback, but its receiver has {received:?}"
        );
        self.due.remove(id);
        Ok(())
    }
}

/// The callbacks that a transaction has changed, each with its record unless that is deleted.
pub(super) fn changed_callbacks(
    written: &Written<'_>,
) -> impl Iterator<Item = (JobId, Option<CallbackRecord>)> {
    let keys = written
        .changed
        .iter()
        .filter(|key| key.as_str().contains("/callback/"));
    keys.map(|key| {
        let record = written
            .store
            .get(key)
            .and_then(|stored| stored.value.read().ok());
        (JobId::new(key.name()), record)
    })
}

/// A job as it was before the delivery of its callback ended. A result that may move to the binary
/// store has moved.
pub(super) fn without_amendments(job: &JobRecord) -> JobRecord {
    let mut job = job.clone();
    move_result(&mut job);
    job.rest.remove("callback");
    job
}

fn is_quiet_since_its_end(job: &JobId, facts: &Facts) -> bool {
    let calm_since = facts.envelope.calm_since();
    let done = facts.records.done.get(job);
    let is_quiet = calm_since
        .zip(done)
        .is_some_and(|(quiet, done)| quiet < done.since);
    is_quiet && !store_clock_jumps(facts)
}

/// Claims and retries are timed by the store's clock.
pub(super) fn store_clock_jumps(facts: &Facts) -> bool {
    facts.faults.iter().any(|fault| fault.is(Tag::StoreClock))
}
