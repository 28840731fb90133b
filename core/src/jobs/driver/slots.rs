//! The jobs that a driver knows, and the slots of its context (rule J2).
//!
//! | stage | the engine | the record should become |
//! | --- | --- | --- |
//! | `Waiting` | does not know it | as it is, or `queued` |
//! | `Numbering` | does not know it, but it has a slot, also during a back-off (J8) | numbered with its attempt (J6) |
//! | `Started` | loads and validates it | – |
//! | `Running` | runs it | `Running` |
//! | `Refusing` | is done with it, or never had it | `Refused`, in place (J3) |
//! | `Ending` | is done with it | terminal, moved to `done/` |
//! | `Vanished` | is asked to kill it | gone already |

use super::echoes::Echoes;
use super::queue::{Queue, QueueCredits};
use super::restart::attempts_of;
use super::supervision::JobRestarts;
use super::time_limit::TimeLimit;
use super::turns::Turns;
use crate::identity::JobId;
use crate::input::Ticket;
use crate::records::job::{JobError, JobRecord, JobRefusal, JobState, Payload};
use crate::store::transaction::Version;
use crate::time::{Stamp, Time};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

/// How many jobs without a slot are kept in memory, beside those that are queued; the rest stays in
/// the store until these are gone.
pub(super) const WAITING_MAX: usize = 64;
/// How many ended jobs are remembered, so that a stale listing does not bring them back.
const ENDED_MAX: usize = 1_024;
/// How many jobs in doubt one read settles. A server takes no larger query (V2).
const IN_DOUBT_MAX: usize = 128;
/// The size limit of an error's message in a record.
const MESSAGE_BYTES_MAX: usize = 8 * 1024;
/// The size limit of a stack trace in a record.
const STACK_BYTES_MAX: usize = 16 * 1024;

/// How a job ended; kept until the store has it (J4).
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Outcome {
    pub(super) state: JobState,
    pub(super) result: Option<Payload>,
    pub(super) error: Option<JobError>,
    pub(super) exit_code: Option<i32>,
    pub(super) ended: Stamp,
}

impl Outcome {
    /// The job returned a result.
    pub(super) const fn finished(result: Payload, ended: Stamp) -> Self {
        Self {
            state: JobState::Finished,
            result: Some(result),
            error: None,
            exit_code: None,
            ended,
        }
    }

    /// The job failed, or its attempt ended. Long texts are truncated, so that the record fits
    /// (W6).
    pub(super) fn failed(error: JobError, ended: Stamp) -> Self {
        Self {
            state: JobState::Error,
            result: None,
            error: Some(truncate_error(error)),
            exit_code: None,
            ended,
        }
    }

    /// The job was killed; `rung` is the step of the escalation that ended it.
    pub(super) fn killed(id: &JobId, rung: &str, ended: Stamp) -> Self {
        let error = JobError::of_kill(id, rung);
        Self {
            state: JobState::Killed,
            ..Self::failed(error, ended)
        }
    }
}

/// Truncates an error's texts to their limits: keeps the head of the message and the tail of the
/// stack.
pub(super) fn truncate_error(mut error: JobError) -> JobError {
    for text in [&mut error.message, &mut error.error_class] {
        let end = text.floor_char_boundary(MESSAGE_BYTES_MAX.min(text.len()));
        text.truncate(end);
    }
    let from = error.stack.len().saturating_sub(STACK_BYTES_MAX);
    let from = error.stack.ceil_char_boundary(from);
    error.stack.drain(..from);
    error
}

/// The progress of a job.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum Stage {
    Waiting,
    Numbering,
    Started,
    Running,
    Refusing(JobRefusal),
    Ending(Outcome),
    Vanished,
}

/// What a commit about a job does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Step {
    Queue,
    Number,
    Run,
    Refuse,
    End,
}

/// A commit about a job that is under way.
#[derive(Clone, Copy, Debug)]
pub(super) struct JobWrite {
    pub(super) ticket: Ticket,
    pub(super) step: Step,
    /// The version that it replaces.
    pub(super) version: Version,
}

/// One job.
#[derive(Clone, Debug)]
pub(super) struct Job {
    /// Its record as it was read or written last.
    pub(super) record: JobRecord,
    pub(super) version: Version,
    pub(super) stage: Stage,
    /// The engine reported that it runs, to this driver or to an earlier one.
    pub(super) ran: bool,
    /// An earlier attempt may have run it: it waits for a slot like a queued job, and is never
    /// refused.
    pub(super) resumes: bool,
    /// The number of the job's attempt under this driver.
    pub(super) attempt: u32,
    /// When that attempt got its slot.
    pub(super) slot_taken: Option<Stamp>,
    pub(super) restarts: JobRestarts,
    pub(super) time_limit: TimeLimit,
    pub(super) kill_sent: bool,
    /// It was accepted into the queue.
    pub(super) queues: bool,
    /// The commit under way.
    pub(super) write: Option<JobWrite>,
    /// The read that must complete before the next decision about it.
    pub(super) await_read: Option<u64>,
    /// Consecutive commits without a response.
    pub(super) failures: u32,
    /// Consecutive refused commits.
    pub(super) refusals: u32,
    /// Its `job-context` record was found missing.
    pub(super) index_missing: bool,
}

impl Job {
    pub(super) fn new(record: JobRecord, version: Version, stage: Stage) -> Self {
        let attempts = attempts_of(&record);
        Self {
            ran: attempts > 0,
            resumes: attempts > 0,
            attempt: attempts.saturating_add(1),
            record,
            version,
            stage,
            slot_taken: None,
            restarts: JobRestarts::default(),
            time_limit: TimeLimit::None,
            kill_sent: false,
            queues: false,
            write: None,
            await_read: None,
            failures: 0,
            refusals: 0,
            index_missing: false,
        }
    }

    /// The next commit that this job needs, if any.
    pub(super) fn step(&self) -> Option<Step> {
        if self.write.is_some() || self.await_read.is_some() {
            return None;
        }
        match &self.stage {
            Stage::Waiting => (self.queues && !self.record.queued).then_some(Step::Queue),
            Stage::Numbering => (!self.is_numbered()).then_some(Step::Number),
            Stage::Started | Stage::Vanished => None,
            Stage::Running => (self.record.state == JobState::Submitted).then_some(Step::Run),
            // The job was acknowledged to its client, so it ends with an error instead of a
            // refusal.
            Stage::Refusing(_) if self.record.queued || self.resumes => Some(Step::End),
            Stage::Refusing(_) => Some(Step::Refuse),
            Stage::Ending(_) => Some(Step::End),
        }
    }

    /// Whether it was accepted and waits for a slot.
    pub(super) fn is_queued(&self) -> bool {
        self.stage == Stage::Waiting && (self.queues || self.record.queued || self.resumes)
    }

    /// Whether only its end remains to be stored.
    pub(super) const fn has_outcome(&self) -> bool {
        matches!(self.stage, Stage::Refusing(_) | Stage::Ending(_))
    }

    /// Whether the engine has it.
    pub(super) const fn is_busy(&self) -> bool {
        matches!(
            self.stage,
            Stage::Started | Stage::Running | Stage::Vanished
        )
    }
}

/// The jobs of a context.
#[derive(Clone, Debug, Default)]
pub(super) struct Jobs {
    pub(super) table: BTreeMap<JobId, Job>,
    ended: BTreeSet<JobId>,
    ended_order: VecDeque<JobId>,
    /// The jobs whose `done` records the outstanding read asks for.
    pub(super) requested: BTreeSet<JobId>,
    /// There was no room for jobs that events named.
    pub(super) more: bool,
    /// The accepted jobs that wait for a slot.
    pub(super) queue: Queue,
    /// The credits with which servers add to the queue.
    pub(super) credits: QueueCredits,
    /// The order in which users get slots.
    pub(super) turns: Turns,
    pub(super) echoes: Echoes,
    /// When a job last got a slot or was on its way to the engine, while the store was slow.
    pub(super) last_start: Time,
    /// When the next back-off (J8), time limit (J9) or wait for a slot (J2) of a job ends.
    pub(super) next_due: Option<Time>,
    /// The context's limit of each job.
    pub(super) time_limit: Option<Duration>,
    /// Whether this driver has seen any job.
    pub(super) seen: bool,
    /// Whether any job was stored as refused or in a terminal state.
    pub(super) settled: bool,
}

impl Jobs {
    /// Jobs that the engine has, or is about to get.
    pub(super) fn busy(&self) -> usize {
        let is_busy = |job: &&Job| job.is_busy() || job.stage == Stage::Numbering;
        self.table.values().filter(is_busy).count()
    }

    /// Jobs that hold a slot: those in the engine, and those whose end is not stored yet.
    pub(super) fn slots_in_use(&self) -> usize {
        let holds =
            |job: &&Job| job.is_busy() || matches!(job.stage, Stage::Numbering | Stage::Ending(_));
        self.table.values().filter(holds).count()
    }

    /// Jobs without a slot.
    pub(super) fn waiting(&self) -> usize {
        let waits = |job: &&Job| job.stage == Stage::Waiting;
        self.table.values().filter(waits).count()
    }

    /// Whether an end could not be stored: no new job starts meanwhile (J4).
    pub(super) fn is_blocked(&self) -> bool {
        let kept = |job: &Job| matches!(job.stage, Stage::Ending(_)) && job.failures > 0;
        self.table.values().any(kept)
    }

    /// Forgets a job whose end is stored.
    pub(super) fn settle(&mut self, id: &JobId) {
        self.table.remove(id);
        self.settled = true;
        if self.ended.insert(id.clone()) {
            self.ended_order.push_back(id.clone());
        }
        if self.ended_order.len() > ENDED_MAX
            && let Some(oldest) = self.ended_order.pop_front()
        {
            self.ended.remove(&oldest);
        }
    }

    /// Whether this driver saw the job's end.
    pub(super) fn has_ended(&self, id: &JobId) -> bool {
        self.ended.contains(id)
    }

    /// Whether changes of its record can be ignored.
    pub(super) fn is_settled(&self, id: &JobId) -> bool {
        self.has_ended(id) && !self.table.contains_key(id)
    }

    /// The next job whose postponed read is due.
    pub(super) fn next_echo(&mut self, now: Time) -> Option<JobId> {
        self.echoes.pop(now, |id| self.ended.contains(id))
    }

    /// The jobs whose outcome must be looked up.
    pub(super) fn in_doubt(&self) -> BTreeSet<JobId> {
        let doubtful = |(id, job): (&JobId, &Job)| job.await_read.map(|_| id.clone());
        self.table
            .iter()
            .filter_map(doubtful)
            .take(IN_DOUBT_MAX)
            .collect()
    }
}

#[cfg(debug_assertions)]
impl Jobs {
    pub(super) fn check_invariants(&self) {
        assert_eq!(self.ended.len(), self.ended_order.len());
        assert!(self.ended.len() <= ENDED_MAX);
        assert_eq!(self.settled, !self.ended.is_empty());
        assert!(self.seen || self.table.is_empty());
        assert!(self.requested.len() <= IN_DOUBT_MAX, "V2");
        self.echoes.check_invariants();
    }
}
