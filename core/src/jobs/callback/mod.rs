//! The delivery of a job's callback: which server sends it, when, and when delivery is abandoned.
//!
//! Every server follows every pending callback with a [`Delivery`]. The host reads
//! [`Delivery::query`], passes the snapshot to [`Delivery::next`], carries out the [`Step`] and
//! reads again. The outcome of a commit is never passed in: the next snapshot shows it, so an
//! unknown one needs no rule of its own (W4).
//!
//! | the snapshot shows | step |
//! |---|---|
//! | a job that has not ended, or an attempt that is not due | wait |
//! | an attempt that is due, and it is this server's turn | claim it, under the record's version |
//! | this server's claim, with time left | send |
//! | the same after a failure | write when the next attempt is due, or abandon it |
//! | anything after a success | delete the record, and add the report to the job |
//! | a job that has its report already | delete the record |
//! | no job, long after the callback was written | delete the record |
//!
//! Times are the store's. The simulator has no receivers that redirect or answer 410.
//!
//! # Rules
//!
//! **K2** The first attempt is due when the job has a terminal record, or has been left refused for
//! 30 seconds. The reachable servers take turns, two seconds apart, beginning with one that the
//! job's id selects.
//!
//! **K3** A server claims an attempt under the record's version, and sends only after it has read
//! its own claim with the whole timeout left. The claim expires five seconds after that timeout,
//! and the next attempt is due then.
//!
//! **K4** A failure is recorded only while its claim is the current one. Only a recorded failure
//! ends the attempts, so the death of a server can repeat a request but not lose it. A success is
//! recorded in any case.
//!
//! **K5** One transaction deletes the record and adds the report to the job's terminal record, with
//! which it is cleaned up. If a delayed write of K1 stores the record again, it is deleted without
//! a request.

#[cfg(test)]
mod tests;
mod writer;

#[doc(hidden)]
pub use writer::CallbackWriter;

use crate::gossip::Status;
use crate::identity::{ContextId, JobId, Role};
use crate::planted::planted;
use crate::records::callback::{CallbackRecord, CallbackReport, CallbackStatus};
use crate::records::job::{JobContextRecord, JobError, JobRecord, JobState};
use crate::records::layout::Layout;
use crate::splitmix::mix;
use crate::store::content::Record;
use crate::store::key::Key;
use crate::store::own::encode;
use crate::store::transaction::{Query, Snapshot, Transaction, TransactionId};
use crate::store::{RecordError, Versioned, decode};
use crate::time::Stamp;
use crate::view::ClusterView;
use std::time::Duration;

/// How much longer than the server before it each server waits for a due attempt.
const TURN: Duration = Duration::from_secs(2);
/// The time that a claim allows for the store operations before and after its request.
const CLAIM_MARGIN: Duration = Duration::from_secs(5);
/// A gateway removes a job whose refusal it reported to the client. One that stays this long was
/// refused after its client had been asked to poll.
const REFUSAL_STANDS_AFTER: Duration = Duration::from_secs(30);
/// A callback whose job has not appeared after this long is deleted: no submission takes that long.
const UNSUBMITTED_AFTER: Duration = Duration::from_secs(3_600);
/// The longest wait. Change notifications end a wait early; this covers lost ones.
const WAIT_MAX: Duration = Duration::from_secs(300);

/// How often and how long delivery is tried.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct RetryPolicy {
    /// The timeout of one request.
    pub timeout: Duration,
    /// Delivery is abandoned when this attempt, or a later one, fails.
    pub attempts_max: u32,
    /// The pause after the first failure. It doubles with each further one.
    pub interval: Duration,
    /// The longest pause.
    pub interval_max: Duration,
}

impl Default for RetryPolicy {
    fn default() -> Self {
        Self {
            timeout: Duration::from_secs(10),
            attempts_max: 20,
            interval: Duration::from_secs(10),
            interval_max: Duration::from_secs(3_600),
        }
    }
}

impl RetryPolicy {
    /// The pause after a failed attempt. A jitter of up to a fifth is subtracted, so that the
    /// callbacks of one outage are not all retried at once.
    fn pause(&self, job: &JobId, attempt: u32) -> Duration {
        let factor = 2_u32.saturating_pow(attempt.saturating_sub(1));
        let pause = self.interval.saturating_mul(factor).min(self.interval_max);
        let thousandths = mix(hash(job) ^ u64::from(attempt)) % 200;
        pause.saturating_sub(pause / 1_000 * u32::try_from(thousandths).unwrap_or(0))
    }
}

/// The outcome of one request.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Attempt {
    /// The receiver accepted it.
    Delivered,
    /// It failed for this reason, and may succeed later.
    Failed(String),
    /// It failed for this reason, which another attempt would not change.
    Rejected(String),
}

impl Attempt {
    /// Classifies an HTTP status. Any error may be a temporary one of the receiver, except
    /// `410 Gone`. A receiver that redirects may have acted on the request already.
    #[must_use]
    pub fn of_status(status: u16) -> Self {
        let responded = format!("the receiver responded with status {status}");
        match status {
            200..=299 => Self::Delivered,
            300..=399 => Self::Rejected(format!("{responded}; redirects are not followed")),
            410 => Self::Rejected(responded),
            _ => Self::Failed(responded),
        }
    }
}

/// What a callback reports.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Subject {
    /// A job that has ended.
    Job(Box<JobRecord>),
    /// A job that was refused with this error.
    Refusal(JobError),
}

/// What the host does next.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Step {
    /// Read again after this time, or when a record named after the job changes.
    Wait(Duration),
    /// Commit this once there is room for a request to `url`. After a wait for room, read again
    /// instead.
    Claim {
        /// Where the request will go.
        url: String,
        /// The claim.
        transaction: Transaction,
    },
    /// Post within [`RetryPolicy::timeout`], and pass the outcome to [`Delivery::attempted`].
    Send {
        /// Where to post.
        url: String,
        /// What to report.
        subject: Subject,
    },
    /// Commit this.
    Commit {
        /// The change.
        transaction: Transaction,
        /// The state that it records; `None` if there was nothing to deliver.
        report: Option<CallbackReport>,
    },
    /// The callback is not pending any more.
    Done,
}

/// One server's part in the delivery of one callback.
#[derive(Clone, Debug)]
pub struct Delivery {
    layout: Layout,
    job: JobId,
    policy: RetryPolicy,
    /// This server's identity.
    sender: String,
    /// The job's context, once it is known.
    context: Option<ContextId>,
    /// The number of the last attempt that this server claimed, and its outcome.
    own: Option<(u32, Option<Attempt>)>,
}

/// The job's state in a snapshot.
enum Progress {
    /// It has a record in `done/`.
    Ended(Box<Versioned<JobRecord>>),
    /// It counts as refused from this time on.
    Refused(JobError, Stamp),
    /// It has not ended. Read again after this time.
    Live(Duration),
    Absent,
}

impl Delivery {
    /// Follows the callback of this job, for the server of this identity.
    #[must_use]
    pub const fn new(layout: Layout, job: JobId, policy: RetryPolicy, sender: String) -> Self {
        Self {
            layout,
            job,
            policy,
            sender,
            context: None,
            own: None,
        }
    }

    /// The records that [`Self::next`] needs.
    #[must_use]
    pub fn query(&self) -> Query {
        let layout = &self.layout;
        let job = &self.job;
        let live = self.context.iter().map(|context| layout.job(context, job));
        Query::keys(live.chain([self.key(), layout.done(job), layout.job_context(job)]))
    }

    /// Records the outcome of a [`Step::Send`].
    pub fn attempted(&mut self, attempt: Attempt) {
        if let Some((_, outcome)) = &mut self.own {
            *outcome = Some(attempt);
        }
    }

    /// Decides from a snapshot of [`Self::query`]. `turn` is this server's [`turn`], and `id` that
    /// of the transaction, if there is one.
    ///
    /// # Errors
    /// A record is damaged. Nothing can be decided until it is repaired or deleted.
    pub fn next(
        &mut self,
        found: &Snapshot,
        turn: u32,
        id: TransactionId,
    ) -> Result<Step, RecordError> {
        let Some(callback) = read::<CallbackRecord>(found, &self.key(), "a callback")? else {
            return Ok(Step::Done);
        };
        let now = found.stamp;
        let transaction = Transaction::new(id);
        let progress = self.progress(found, &callback)?;
        // A delayed attempt of the creation can bring the record back after its delivery (K5).
        let has_report =
            matches!(&progress, Progress::Ended(job) if job.value.callback().is_some());
        planted!(CallbackRevived => let has_report = false);
        if has_report {
            return Ok(Step::Commit {
                transaction: transaction.delete(self.key(), callback.version),
                report: None,
            });
        }
        let (subject, since) = match &progress {
            Progress::Ended(job) => (Subject::Job(Box::new(job.value.clone())), job.created),
            Progress::Refused(error, since) => (Subject::Refusal(error.clone()), *since),
            Progress::Live(wait) => return Ok(Step::Wait(*wait)),
            Progress::Absent => return Ok(self.without_job(callback, now, transaction)),
        };
        let report = &callback.value.report;
        let is_claimed = callback.value.sender.as_ref() == Some(&self.sender);
        let holds = |attempt: u32| is_claimed && attempt == report.attempts;
        let due = report.due.unwrap_or(since);
        match self.own.clone() {
            // A success counts even if the claim has expired meanwhile.
            Some((attempt, Some(outcome))) if outcome == Attempt::Delivered || holds(attempt) => {
                return Ok(self.record(callback, progress, outcome, now, transaction));
            }
            Some((attempt, None)) if holds(attempt) && now.after(self.policy.timeout) <= due => {
                let url = callback.value.url;
                return Ok(Step::Send { url, subject });
            }
            Some(_) | None => {}
        }
        let at = due.after(TURN.saturating_mul(turn));
        planted!(CallbackClaimIgnored if report.status == CallbackStatus::Sending => let at = now);
        Ok(match now < at {
            true => wait_until(at, now),
            false => self.claim(callback, subject, now, transaction),
        })
    }

    fn key(&self) -> Key {
        self.layout.callback(&self.job)
    }

    fn progress(
        &mut self,
        found: &Snapshot,
        callback: &Versioned<CallbackRecord>,
    ) -> Result<Progress, RecordError> {
        let layout = &self.layout;
        let id = &self.job;
        if let Some(error) = &callback.value.refusal {
            return Ok(Progress::Refused(error.clone(), callback.modified));
        }
        if let Some(job) = read(found, &layout.done(id), "a final job")? {
            return Ok(Progress::Ended(Box::new(job)));
        }
        let place = read::<JobContextRecord>(found, &layout.job_context(id), "a job's context")?;
        let Some(context) = place.map(|place| place.value.context) else {
            return Ok(Progress::Absent);
        };
        if self.context.replace(context.clone()).as_ref() != Some(&context) {
            return Ok(Progress::Live(Duration::ZERO));
        }
        let live = read::<JobRecord>(found, &layout.job(&context, id), "a job")?;
        if let Some(job) = live
            && let JobState::Refused { refusal } = &job.value.state
        {
            let since = job.modified.after(REFUSAL_STANDS_AFTER);
            return Ok(Progress::Refused(job.value.refused(refusal), since));
        }
        Ok(Progress::Live(WAIT_MAX))
    }

    fn claim(
        &mut self,
        callback: Versioned<CallbackRecord>,
        subject: Subject,
        now: Stamp,
        transaction: Transaction,
    ) -> Step {
        let mut record = callback.value;
        record.report.status = CallbackStatus::Sending;
        record.report.attempts = record.report.attempts.saturating_add(1);
        record.report.due = Some(now.after(self.policy.timeout).after(CLAIM_MARGIN));
        record.sender = Some(self.sender.clone());
        if let Subject::Refusal(error) = subject {
            record.refusal = Some(error);
        }
        self.own = Some((record.report.attempts, None));
        Step::Claim {
            transaction: transaction.put(self.key(), encode(&record), callback.version),
            url: record.url,
        }
    }

    /// Writes the outcome of this server's attempt.
    fn record(
        &self,
        callback: Versioned<CallbackRecord>,
        progress: Progress,
        outcome: Attempt,
        now: Stamp,
        transaction: Transaction,
    ) -> Step {
        let mut record = callback.value;
        let report = &mut record.report;
        let may_retry = report.attempts < self.policy.attempts_max;
        planted!(CallbackNotRetried => let may_retry = false);
        (report.status, report.last_error) = match outcome {
            Attempt::Delivered => (CallbackStatus::Delivered, report.last_error.take()),
            Attempt::Failed(why) if may_retry => (CallbackStatus::Retrying, Some(why)),
            Attempt::Failed(why) | Attempt::Rejected(why) => (CallbackStatus::Failed, Some(why)),
        };
        let transaction = if report.status == CallbackStatus::Retrying {
            report.due = Some(now.after(self.policy.pause(&self.job, report.attempts)));
            record.sender = None;
            transaction.put(self.key(), encode(&record), callback.version)
        } else {
            (report.due, report.ended) = (None, Some(now));
            let transaction = transaction.delete(self.key(), callback.version);
            match progress {
                Progress::Ended(mut job) => {
                    job.value.set_callback(report);
                    transaction.put(self.layout.done(&self.job), encode(&job.value), job.version)
                }
                Progress::Refused(..) | Progress::Live(_) | Progress::Absent => transaction,
            }
        };
        let report = Some(record.report);
        Step::Commit {
            transaction,
            report,
        }
    }

    /// Handles a callback whose job is absent: not written yet, never to be written, or cleaned up.
    /// A read may also miss both records of a job while it ends, so the deletion is guarded by
    /// their absence.
    fn without_job(
        &self,
        callback: Versioned<CallbackRecord>,
        now: Stamp,
        transaction: Transaction,
    ) -> Step {
        let mut report = callback.value.report;
        let expires = callback.created.after(UNSUBMITTED_AFTER);
        planted!(CallbackDroppedEarly => let expires = now);
        if report.attempts == 0 && now < expires {
            return wait_until(expires, now);
        }
        report.status = CallbackStatus::Failed;
        report.last_error = Some("the job was cleaned up before delivery succeeded".to_owned());
        Step::Commit {
            transaction: transaction
                .check_absent(self.layout.job_context(&self.job))
                .check_absent(self.layout.done(&self.job))
                .delete(self.key(), callback.version),
            report: (report.attempts > 0).then_some(report),
        }
    }
}

/// How many servers get the chance to send this job's callback before this one. Jobs are spread
/// over the reachable servers. Differing views are safe, since the store decides between two
/// claims.
#[must_use]
pub fn turn(job: &JobId, view: &ClusterView) -> u32 {
    let members = view.members.iter();
    let servers: Vec<_> = members
        .filter(|member| member.role == Role::Server && member.status == Status::Up)
        .filter(|member| member.reachable || member.identity == view.identity)
        .collect();
    let count = servers.len() as u64;
    let own = servers
        .iter()
        .position(|member| member.identity == view.identity);
    let turn = own.map_or(count, |own| (own as u64 + hash(job) % count) % count);
    u32::try_from(turn).unwrap_or(u32::MAX)
}

fn hash(job: &JobId) -> u64 {
    let bytes = job.as_str().bytes();
    bytes.fold(0, |state, byte| mix(state ^ u64::from(byte)))
}

fn wait_until(at: Stamp, now: Stamp) -> Step {
    Step::Wait(Duration::from_millis(at.0.saturating_sub(now.0)).min(WAIT_MAX))
}

fn read<T: Record>(
    found: &Snapshot,
    key: &Key,
    what: &'static str,
) -> Result<Option<Versioned<T>>, RecordError> {
    let stored = found.records.get(key);
    stored.map(|stored| decode(key, what, stored)).transpose()
}
