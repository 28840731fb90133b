//! The records and objects that an attempt may name at all (rule V2). What depends on the content
//! of the store is decided in [`super::operation`].
//!
//! # Rules
//!
//! **V2** An attempt reads only these records, at most 520 or one page at a time. It is notified
//! only of its `context`, its `owner`, its jobs and its list of named objects.
//!
//! | record | condition |
//! | --- | --- |
//! | its `context`, `owner` and `life`, its live jobs, its reports | none |
//! | `cluster` | the secret is left out |
//! | a job's terminal record and log | the job is its context's |
//! | a data file | with private uploads, the context or one of its unfinished jobs has the right to it. Otherwise the record is blank |

use super::messages::{Denial, ObjectAccess};
use crate::identity::{Address, ContextId, Identity, Incarnation, JobId};
use crate::planted::planted;
use crate::records::context::IntentNumber;
use crate::records::kind::RecordKind;
use crate::records::layout::{Layout, cluster_key};
use crate::records::orphans::settings_object;
use crate::records::reports::Segment;
use crate::records::rows::{PIECES_MAX, RowObjects};
use crate::store::key::Key;
use crate::store::transaction::Query;
use crate::wire::Message;

/// The limits of the objects that drivers store.
pub(super) const SEGMENT_BYTES_MAX: u64 = 256 << 10;
const SETTINGS_BYTES_MAX: u64 = 4 << 20;
const ROWS_BYTES_MAX: u64 = 16 << 20;
const RESULT_BYTES_MAX: u64 = 64 << 20;
const PAGE_RECORDS_MAX: usize = 1_024;
/// A driver reads 256 jobs by name, and two records of each of 128 that are in doubt.
const KEYS_MAX: usize = 520;
/// The reports about a context, besides its log.
const REPORTS: [&str; 3] = ["progress", "objects", "connect"];

/// One launch of a context's driver. Its credential proves these three values (rule V1).
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub struct AttemptId {
    /// The context.
    pub context: ContextId,
    /// The intent that launched the driver.
    pub intent: IntentNumber,
    /// The driver.
    pub driver: Incarnation,
}

impl AttemptId {
    /// The attempt of this driver.
    #[must_use]
    pub const fn new(context: ContextId, intent: IntentNumber, driver: Incarnation) -> Self {
        Self {
            context,
            intent,
            driver,
        }
    }

    /// The driver's identity. It listens nowhere; the name keeps the drivers of a host apart.
    #[must_use]
    pub fn identity(&self) -> Identity {
        let address = Address::new(format!("driver-{}", self.driver), 0);
        Identity::new(address, self.driver)
    }

    /// Whether a server takes this message from the driver: only its own heartbeats.
    #[must_use]
    pub fn may_send(&self, message: &Message) -> bool {
        matches!(message, Message::DriverBeat { context, intent, .. }
            if *context == self.context && *intent == self.intent)
    }
}

/// A record that an attempt may name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Subject {
    /// It gets this without the secret.
    Cluster,
    Context,
    Owner,
    Status,
    Job(JobId),
    /// The terminal record of a job, which may be another context's.
    Done,
    /// The log of the context, or of a job that may be another context's.
    Log(Option<JobId>),
    /// The same for another report.
    Report(Option<JobId>),
    DataFile,
}

/// An object that an attempt may store or delete.
#[derive(Clone, Debug)]
pub(super) struct OwnObject {
    /// This job must prove to be the context's.
    pub(super) job: Option<JobId>,
    pub(super) bytes_max: u64,
}

/// An attempt and the keys of its context.
#[derive(Clone, Debug)]
pub(super) struct Scope {
    pub(super) attempt: AttemptId,
    pub(super) layout: Layout,
    pub(super) context: Key,
    pub(super) owner: Key,
    pub(super) status: Key,
    pub(super) jobs: Key,
}

impl Scope {
    pub(super) fn new(layout: Layout, attempt: AttemptId) -> Self {
        Self {
            context: layout.context(&attempt.context),
            owner: layout.owner(&attempt.context),
            status: layout.life(&attempt.context),
            jobs: layout.jobs(&attempt.context),
            attempt,
            layout,
        }
    }

    /// Each key is built again from its parts and compared, so no other spelling passes.
    pub(super) fn subject(&self, key: &Key) -> Result<Subject, Denial> {
        let name = key.name();
        planted!(RelayOpensAnyJob if self.layout.kind_of(key) == Some(RecordKind::Job) =>
            return Ok(Subject::Job(JobId::new(name))));
        let subject = match self.layout.kind_of(key) {
            _ if *key == cluster_key() => Some(Subject::Cluster),
            _ if *key == self.context => Some(Subject::Context),
            _ if *key == self.owner => Some(Subject::Owner),
            _ if *key == self.status => Some(Subject::Status),
            _ if !is_id(name) => None,
            Some(RecordKind::Job) if key.is_in(&self.jobs) => Some(Subject::Job(JobId::new(name))),
            Some(RecordKind::Done) if *key == self.layout.done(&JobId::new(name)) => {
                Some(Subject::Done)
            }
            Some(RecordKind::Data) if key.is_in(&self.layout.data_files()) => {
                Some(Subject::DataFile)
            }
            Some(RecordKind::Observe) => self.report(key),
            _ => None,
        };
        subject.ok_or_else(|| Denial::Record(key.clone()))
    }

    /// Checks a query. Returns the jobs that must prove to be the context's.
    pub(super) fn query(&self, query: &Query) -> Result<Vec<JobId>, Denial> {
        let foreign_page = query.pages.iter().find(|(folder, page)| {
            let is_plain = page.after.is_empty() || is_id(&page.after);
            **folder != self.jobs || page.records > PAGE_RECORDS_MAX || !is_plain
        });
        if let Some(folder) = query
            .folders
            .first()
            .or(foreign_page.map(|(folder, _)| folder))
        {
            return Err(Denial::Record(folder.clone()));
        }
        let mut jobs = Vec::new();
        for key in query.keys.iter() {
            if let Subject::Log(Some(job)) | Subject::Report(Some(job)) = self.subject(key)? {
                jobs.push(job);
            }
        }
        if query.keys.len() > KEYS_MAX || jobs.len() > 1 {
            return Err(Denial::TooLarge);
        }
        Ok(jobs)
    }

    /// Checks the name of an object that is stored or deleted.
    pub(super) fn own_object(&self, access: ObjectAccess, name: &str) -> Result<OwnObject, Denial> {
        let is_put = access == ObjectAccess::Put;
        let (job, bytes_max) = if name == settings_object(&self.attempt.context) {
            (None, SETTINGS_BYTES_MAX)
        } else if let Some(job) = job_of_result(name).filter(|_| is_put) {
            (Some(job), RESULT_BYTES_MAX)
        } else if let Some(job) = job_of_rows(name) {
            (Some(job), ROWS_BYTES_MAX)
        } else if let Some((owner, segment)) = segment_of(name)
            // It drops the beginning of a log, also what earlier attempts wrote.
            && (segment.attempt == self.attempt.intent
                || (segment.attempt < self.attempt.intent && !is_put))
        {
            let bytes = segment.end.saturating_sub(segment.start);
            (self.job_of_log(owner), bytes.min(SEGMENT_BYTES_MAX))
        } else {
            return Err(Denial::Object(name.to_owned()));
        };
        Ok(OwnObject { job, bytes_max })
    }

    fn report(&self, key: &Key) -> Option<Subject> {
        let (owner, kind) = key.name().rsplit_once('-')?;
        if !is_id(owner) || *key != self.layout.report(owner, kind) {
            None
        } else if *key == self.layout.log(owner) {
            Some(Subject::Log(self.job_of_log(owner)))
        } else if *key == self.layout.summary(owner) {
            Some(Subject::Report(Some(JobId::new(owner))))
        } else {
            let is_own = owner == self.attempt.context.as_str();
            (is_own && REPORTS.contains(&kind)).then_some(Subject::Report(None))
        }
    }

    fn job_of_log(&self, owner: &str) -> Option<JobId> {
        (owner != self.attempt.context.as_str()).then(|| JobId::new(owner))
    }
}

/// Whether every store takes this text as one part of a key.
fn is_id(text: &str) -> bool {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'-';
    (1..=64).contains(&text.len()) && text.bytes().all(is_plain)
}

/// The job of `<SHA-256>-result-<job>`.
#[must_use]
pub fn job_of_result(name: &str) -> Option<JobId> {
    let (hash, job) = name.split_once("-result-")?;
    let is_hash = hash.len() == 64 && hash.bytes().all(|byte| byte.is_ascii_hexdigit());
    (is_hash && is_id(job)).then(|| JobId::new(job))
}

fn job_of_rows(name: &str) -> Option<JobId> {
    let mut parts = name.split_once('-')?.1.split('_');
    let job = JobId::new(parts.next().filter(|job| is_id(job))?);
    let run = RowObjects::new(parts.next()?.parse().ok()?, 0);
    let built = match parts.next()?.parse() {
        Ok(piece) if piece < PIECES_MAX => run.piece(&job, piece),
        _ => run.index(&job),
    };
    (built == name).then_some(job)
}

fn segment_of(name: &str) -> Option<(&str, Segment)> {
    let mut parts = name.split_once('-')?.1.split('_');
    let owner = parts.next().filter(|owner| is_id(owner))?;
    let mut number = || parts.next()?.parse().ok();
    let segment = Segment::new(IntentNumber(number()?), number()?, number()?);
    (segment.object(owner) == name).then_some((owner, segment))
}
