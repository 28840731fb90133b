//! The transactions that an attempt may commit, and what their records may say (rule V3).
//!
//! # Rules
//!
//! **V3** An attempt commits only these transactions. Each record must decode, and is compared with
//! the version that its write is guarded by. So the relay may use an old copy: if that version is
//! not current, the store refuses. If a fresh read shows another version, the relay refuses in the
//! store's place.
//!
//! | transaction | condition |
//! | --- | --- |
//! | takes the context (E2) | `owner` is free and has its intent; only the owner changes, to this driver |
//! | writes `life` | the fence is a version of `owner` that names this driver; size and lease are within their limits |
//! | advances or ends a job | the same fence. Only state, times, attempt, error and result change. A result is JSON, or an object that is named after this job. An error has at most 32 KiB. No time lies more than a day ahead |
//! | writes one report | it is the context's, or the log or summary of one of its jobs, and names this attempt |

use super::messages::Denial;
use super::scope::{SEGMENT_BYTES_MAX, Scope, Subject, job_of_result};
use crate::identity::JobId;
use crate::planted::planted;
use crate::records::Rest;
use crate::records::context::{DriverPhase, IntentNumber, LifeRecord, OwnerRecord};
use crate::records::fields::JobStage;
use crate::records::job::{JobError, JobRecord, JobRefusal, JobState, Payload};
use crate::records::long_lived::create_final;
use crate::records::reports::Segment;
use crate::records::restart::RestartPolicy;
use crate::records::restore::TRANSACTION_PREFIX;
use crate::store::content::{Content, Record};
use crate::store::key::Key;
use crate::store::transaction::{Operation, Stored, TRANSACTION_BYTES_MAX, Transaction, Version};
use crate::time::Stamp;
use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// The singleton holder keeps the owner and the status of every context in memory.
const STATUS_BYTES_MAX: usize = 8 << 10;
/// What a driver may add to a job that stays live. The holder must still be able to end it (W6).
const JOB_GROWTH_MAX: usize = 2 << 10;
/// The sum of the limits to which a driver cuts the texts of an error.
const ERROR_BYTES_MAX: usize = 32 << 10;
/// A restore must be able to write it with another id and key.
const REPORT_BYTES_MAX: usize = TRANSACTION_BYTES_MAX - 1_024;
const ID_BYTES_MAX: usize = 128;
/// The history keeps a job until some time after its end, so that may not lie far ahead.
const AHEAD_MAX: Duration = Duration::from_secs(24 * 3_600);

/// A transaction of a form that drivers make.
#[derive(Clone, Debug)]
pub(super) enum Write {
    /// Takes the context (E2).
    Take { owner: Guard, new: Box<OwnerRecord> },
    /// Writes the driver's status.
    Status { fence: Guard },
    /// Advances or ends a job.
    Job {
        fence: Guard,
        job: Guard,
        new: Box<JobRecord>,
    },
    /// Writes a log or another report. It has no fence, since no decision depends on it.
    Report { job: Option<JobId> },
}

/// The version of a record that an operation requires.
#[derive(Clone, Debug)]
pub(super) struct Guard {
    pub(super) operation: usize,
    pub(super) key: Key,
    pub(super) version: Version,
}

/// Why a write is not allowed.
#[derive(Debug)]
pub(super) enum Obstacle {
    /// The version that the operation with this index requires has not been read.
    Version(usize),
    Denied(Denial),
}

impl From<Denial> for Obstacle {
    fn from(denial: Denial) -> Self {
        Self::Denied(denial)
    }
}

/// The fields of a report that the server itself depends on.
#[derive(Clone, Serialize, Deserialize)]
struct Report {
    attempt: IntentNumber,
    segments: Option<Vec<Segment>>,
}

impl Write {
    /// Checks all that the transaction shows by itself.
    pub(super) fn parse(scope: &Scope, transaction: &Transaction) -> Result<Self, Denial> {
        let id = &transaction.id.0;
        // The id of a restore says when its records were written.
        if id.len() > ID_BYTES_MAX
            || id.starts_with(TRANSACTION_PREFIX)
            || !id.bytes().all(|byte| byte.is_ascii_graphic())
        {
            return Err(Denial::Form);
        }
        let (first, second, rest) = match transaction.operations.as_slice() {
            [only] => return report(scope, only),
            [first @ Operation::Check { .. }, second, rest @ ..] => (first, second, rest),
            _ => return Err(Denial::Form),
        };
        let subjects = (scope.subject(first.key())?, scope.subject(second.key())?);
        let fence = guard(0, first)?;
        let target = guard(1, second)?;
        let new = match (subjects, second, rest) {
            (
                (Subject::Context, Subject::Owner),
                Operation::Put { key, value, .. },
                [first_status],
            ) => {
                status(scope, first_status)?;
                require(value.len() <= STATUS_BYTES_MAX, key, "it is too large")?;
                let new = Box::new(decoded(key, value)?);
                return Ok(Self::Take { owner: target, new });
            }
            ((Subject::Owner, Subject::Status), _, []) => {
                return status(scope, second).map(|()| Self::Status { fence });
            }
            ((Subject::Owner, Subject::Job(_)), Operation::Put { key, value, .. }, []) => {
                let job: JobRecord = decoded(key, value)?;
                let has_outcome = has_ended(&job) || job.result.is_some();
                require(!has_outcome, key, "a job that ends moves to the history")?;
                job
            }
            ((Subject::Owner, Subject::Job(id)), Operation::Delete { .. }, _) => {
                ended_job(scope, &id, transaction, rest)?
            }
            _ => return Err(Denial::Form),
        };
        Ok(Self::Job {
            fence,
            job: target,
            new: Box::new(new),
        })
    }

    /// Compares it with the records that it is guarded by. `now` is the store's time.
    pub(super) fn check<'a>(
        &self,
        scope: &Scope,
        now: Stamp,
        record: impl Fn(&Key) -> Option<&'a Stored>,
    ) -> Result<(), Obstacle> {
        let guarded = |guard: &Guard| {
            let stored = record(&guard.key).filter(|stored| stored.version == guard.version);
            stored.ok_or(Obstacle::Version(guard.operation))
        };
        let owned_by = |guard: &Guard, driver| {
            let owner: OwnerRecord = decoded(&guard.key, &guarded(guard)?.value)?;
            let is_so = owner.intent == scope.attempt.intent
                && owner.owner.as_ref().map(|owner| owner.driver) == driver;
            planted!(RelayTakesAnyFence => let is_so = true);
            is_so
                .then_some(owner)
                .ok_or(Obstacle::Denied(Denial::NotOwner))
        };
        let driver = Some(scope.attempt.driver);
        match self {
            Self::Take { owner, new } => {
                let mut taken = owned_by(owner, None)?;
                taken.take_driver_fields(new, JobStage::Continues);
                let is_own = new.owner.as_ref().map(|owner| owner.driver) == driver;
                let why = "it may only name itself as the owner";
                Ok(require(is_own && taken == **new, &owner.key, why)?)
            }
            Self::Status { fence } => owned_by(fence, driver).map(drop),
            Self::Job { fence, job, new } => {
                owned_by(fence, driver)?;
                Ok(job_change(&job.key, guarded(job)?, new, now)?)
            }
            Self::Report { .. } => Ok(()),
        }
    }
}

fn guard(index: usize, operation: &Operation) -> Result<Guard, Denial> {
    let version = match operation {
        Operation::Check { version, .. } => Some(*version),
        Operation::Put { version, .. } | Operation::Delete { version, .. } => *version,
        Operation::CheckAbsent { .. } | Operation::Create { .. } => None,
    };
    Ok(Guard {
        operation: index,
        key: operation.key().clone(),
        version: version.ok_or(Denial::Form)?,
    })
}

fn status(scope: &Scope, operation: &Operation) -> Result<(), Denial> {
    let (key, value) = match operation {
        Operation::Put { key, value, .. } if *key == scope.status => (key, value),
        other => return Err(Denial::Record(other.key().clone())),
    };
    let record: LifeRecord = decoded(key, value)?;
    let is_own = record.driver == Some(scope.attempt.driver);
    require(is_own, key, "it names another driver")?;
    let error = match &record.phase {
        DriverPhase::Ended { error, .. } => error.as_ref(),
        DriverPhase::Silent | DriverPhase::Starting | DriverPhase::Ready { .. } => None,
    };
    let error_bytes = error.map_or(0, |error| Content::of_own(error).len());
    let is_small = value.len() <= STATUS_BYTES_MAX + error_bytes && error.is_none_or(is_cut);
    require(is_small, key, "it is too large")?;
    let lease = record.lease().map(|lease| lease.duration());
    let is_within_limit = lease <= Some(RestartPolicy::LEASE_MAX);
    require(is_within_limit, key, "its lease is too long")
}

fn is_cut(error: &JobError) -> bool {
    error.message.len() + error.error_class.len() + error.stack.len() <= ERROR_BYTES_MAX
}

fn report(scope: &Scope, operation: &Operation) -> Result<Write, Denial> {
    let key = operation.key();
    let (is_log, job) = match scope.subject(key)? {
        Subject::Log(job) => (true, job),
        Subject::Report(job) => (false, job),
        _ => return Err(Denial::Record(key.clone())),
    };
    match operation {
        Operation::Create { value, .. } | Operation::Put { value, .. } => {
            require(value.len() <= REPORT_BYTES_MAX, key, "it is too large")?;
            // Unlike a struct, a map is not read from an array.
            decoded::<Rest>(key, value)?;
            let report: Report = decoded(key, value)?;
            let is_own = report.attempt == scope.attempt.intent;
            require(is_own, key, "it names another attempt")?;
            let is_valid = |segment: &Segment| {
                segment
                    .end
                    .checked_sub(segment.start)
                    .is_some_and(|n| n <= SEGMENT_BYTES_MAX)
            };
            let are_valid = match &report.segments {
                Some(segments) => is_log && segments.iter().all(is_valid),
                None => !is_log,
            };
            require(are_valid, key, "its segments are damaged")?;
        }
        Operation::Delete { .. } if !is_log => {}
        _ => return Err(Denial::Form),
    }
    Ok(Write::Report { job })
}

const fn has_ended(job: &JobRecord) -> bool {
    job.state.is_final() && !matches!(job.state, JobState::Refused { .. })
}

/// The terminal record of a job, from the operations that follow the deletion of its live one.
fn ended_job(
    scope: &Scope,
    id: &JobId,
    transaction: &Transaction,
    operations: &[Operation],
) -> Result<JobRecord, Denial> {
    let layout = &scope.layout;
    let creations = match operations {
        [Operation::Delete { key, .. }, rest @ ..] if *key == layout.job_context(id) => rest,
        all => all,
    };
    let [Operation::Create { key, value }, pointer @ ..] = creations else {
        return Err(Denial::Form);
    };
    if *key != layout.done(id) {
        return Err(Denial::Record(key.clone()));
    }
    let job: JobRecord = decoded(key, value)?;
    let is_over = has_ended(&job) && job.ended.is_some();
    require(is_over, key, "the job has not ended")?;
    let empty = Transaction::new(transaction.id.clone());
    let expected = create_final(empty, layout, key.clone(), &(), job.ended).operations;
    if expected.get(1..) != Some(pointer) {
        return Err(Denial::Form);
    }
    match &job.result {
        Some(Payload::Object(name)) => {
            let is_own = job_of_result(name).as_ref() == Some(id);
            planted!(RelayTrustsResultName => let is_own = true);
            require(is_own, key, "its result is not an object of this job")?;
        }
        Some(Payload::Inline(text)) => {
            let is_json = serde_json::from_str::<IgnoredAny>(text).is_ok();
            require(is_json, key, "its result is not JSON")?;
        }
        None => {}
    }
    Ok(job)
}

/// What a server wrote into a job stays: its user, its context, and the objects that it names. The
/// job's [table](crate::records::fields::tables) says which fields a driver may change.
fn job_change(key: &Key, stored: &Stored, new: &JobRecord, now: Stamp) -> Result<(), Denial> {
    let old: JobRecord = decoded(key, &stored.value)?;
    let is_revived = old.state.is_final() && !new.state.is_final();
    require(!is_revived, key, "the job was refused")?;
    if let JobState::Refused {
        refusal: JobRefusal::ValidationFailed { error } | JobRefusal::LoadingFailed { error },
    } = &new.state
    {
        require(is_cut(error), key, "it is too large")?;
    }
    let known = old.starts();
    let starts = new.starts().into_iter();
    let starts = starts.filter(|start| !known.contains(start));
    let latest = starts.map(|(_, at)| at).chain(new.ended).max();
    let is_timely = latest <= Some(now.max(stored.modified).after(AHEAD_MAX));
    require(is_timely, key, "a time in it lies in the future")?;

    let stage = match has_ended(new) {
        true => JobStage::Ends,
        false => JobStage::Continues,
    };
    let mut allowed = old;
    let added = allowed.take_driver_fields(new, stage);
    require(added <= JOB_GROWTH_MAX, key, "it is too large")?;
    planted!(RelayTrustsJobFields => return Ok(()));
    require(allowed == *new, key, "it changes what was submitted")
}

fn decoded<T: Record>(key: &Key, value: &Content) -> Result<T, Denial> {
    value.read().map_err(|_| Denial::Content {
        key: key.clone(),
        why: "the record is damaged",
    })
}

fn require(holds: bool, key: &Key, why: &'static str) -> Result<(), Denial> {
    holds.then_some(()).ok_or_else(|| Denial::Content {
        key: key.clone(),
        why,
    })
}
