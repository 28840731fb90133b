//! Measures the store, publishes its size, and moves payloads out of it.
//!
//! A round has these stages, and skips those without work. One that fails does not hold up the others.
//!
//! | stage | work |
//! |---|---|
//! | following | reads the records that have changed |
//! | scanning | reads a page of all records: at first, and after lost notifications |
//! | publishing | writes [`Usage`] |
//! | moving | stores the payloads of the oldest ended jobs as objects, then rewrites their records |

use super::ledger::{Changes, Ledger};
use super::{Budget, Level, Usage, movable};
use crate::identity::JobId;
use crate::jobs::task::{Reply, Step, Task};
use crate::records::job::JobRecord;
use crate::records::kind::RecordKind;
use crate::records::layout::Layout;
use crate::records::restore::{last_written, transaction_id};
use crate::splitmix::SplitMix64;
use crate::store::key::Key;
use crate::store::own::encode;
use crate::store::transaction::{
    Change, CommitOutcome, Query, ReadOutcome, Snapshot, Stored, Transaction, TransactionId,
};
use crate::time::Time;
use std::collections::BTreeSet;
use std::mem::take;
use std::sync::Arc;
use std::time::Duration;

/// The pauses between rounds: usually, and while a scan or a move has work left.
const PAUSE: Duration = Duration::from_secs(1);
const BUSY_PAUSE: Duration = Duration::from_millis(20);
/// A binary store that hangs delays a round, so it is not tried in each.
const MOVE_RETRY: Duration = Duration::from_secs(15);
const PUBLISH_INTERVAL: Duration = Duration::from_secs(60);
/// A change by this part of the budget is published at once.
const PUBLISH_STEP_DIVISOR: u64 = 128;
const KEYS_PER_READ: usize = 64;
const PAGE_RECORDS: usize = 256;
const JOBS_PER_MOVE: usize = 16;

/// A request of an [`Accountant`] to its host.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum BudgetRequest {
    /// List the folders in this one. Deeper ones may be among them.
    Subfolders(Key),
    /// Store the [`movable`] payloads of these jobs as objects that are named after these ids. An
    /// imported job has another id in its record.
    Move(Vec<(JobId, JobRecord)>),
}

/// The response to a [`BudgetRequest`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum BudgetResponse {
    /// The folders.
    Subfolders(Vec<Key>),
    /// The same jobs in the same order, or the first of them, which refer to their new objects.
    Moved(Vec<JobRecord>),
    /// Why the request failed.
    Failed(String),
}

/// What has failed in a round. A later round tries it again.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum RoundError {
    /// The metadata store failed.
    #[error("the metadata store cannot be measured: {0}")]
    Metadata(String),
    /// The binary store failed.
    #[error("results cannot be moved to the binary store: {0}")]
    Binaries(String),
}

/// Each run of the task is one round, with the pause before it.
#[derive(Clone, Debug)]
pub struct Accountant {
    layout: Layout,
    budget: Budget,
    ids: SplitMix64,
    ledger: Ledger,
    changes: Changes,
    scan: Option<Scan>,
    /// Whether a scan has ended, so that the ledger knows all records.
    is_complete: bool,
    /// Ended jobs with a payload to move, oldest first. The budget limits their number.
    candidates: BTreeSet<JobId>,
    /// The size that is in the store, and for how long. A task's clock restarts with each run.
    published: Option<(u64, Duration)>,
    move_pause: Duration,
    pause: Duration,
    last_step: Time,
    stage: Stage,
    error: Option<RoundError>,
}

#[derive(Clone, Debug)]
struct Scan {
    known: BTreeSet<Key>,
    unlisted: Vec<Key>,
    /// The next page of the folder that was listed last.
    page: Option<Query>,
}

/// The step in flight.
#[derive(Clone, Debug, Default)]
enum Stage {
    #[default]
    Idle,
    Pausing,
    Following(Query),
    Listing,
    Scanning(Query),
    ReadingUsage,
    Publishing(u64),
    ReadingJobs(Query),
    Storing(Vec<(Key, Arc<Stored>)>),
    Rewriting(Vec<Transaction>),
}

type Next = Step<BudgetRequest, Result<(), RoundError>>;

impl Accountant {
    /// `unique` is a random number, for the ids of transactions. The watch must be set before the
    /// first round.
    #[must_use]
    pub fn new(layout: Layout, budget: Budget, unique: u64) -> Self {
        let mut changes = Changes::default();
        changes.add(Change::Everything);
        Self {
            layout,
            budget,
            ids: SplitMix64(unique),
            ledger: Ledger::default(),
            changes,
            scan: None,
            is_complete: false,
            candidates: BTreeSet::new(),
            published: None,
            move_pause: Duration::ZERO,
            pause: PAUSE,
            last_step: Time::ZERO,
            stage: Stage::Idle,
            error: None,
        }
    }

    /// Takes the notifications that came during a round.
    pub fn notify(&mut self, changes: Changes) {
        self.changes.is_incomplete |= changes.is_incomplete;
        for key in changes.keys {
            // The holder's heartbeat keeps its size.
            if self.layout.path_of(&key).is_some() && key != self.layout.pulse() {
                self.changes.add(Change::Record(key));
            }
        }
    }

    fn follow(&mut self) -> Next {
        let keys = std::iter::from_fn(|| self.changes.keys.pop_first());
        let query = Query::keys(keys.take(KEYS_PER_READ));
        if query.keys.is_empty() {
            return self.scan();
        }
        self.stage = Stage::Following(query.clone());
        Step::Read(query)
    }

    fn see(&mut self, query: &Query, found: &Snapshot) {
        let absent = query
            .keys
            .iter()
            .filter(|key| !found.records.contains_key(key));
        let present = found
            .records
            .iter()
            .map(|(key, stored)| (key, Some(&**stored)));
        for (key, stored) in absent.map(|key| (key, None)).chain(present) {
            self.ledger.see(key, stored);
            if self.layout.kind_of(key) == Some(RecordKind::Done) {
                let id = JobId::new(key.name());
                match stored.and_then(job_to_move) {
                    Some(_) if self.layout.done(&id) == *key => self.candidates.insert(id),
                    _ => self.candidates.remove(&id),
                };
            }
        }
    }

    fn scan(&mut self) -> Next {
        if self.scan.is_none() && take(&mut self.changes.is_incomplete) {
            self.ledger.begin_scan();
            let root = self.layout.root();
            self.scan = Some(Scan {
                known: BTreeSet::from([root.clone()]),
                unlisted: vec![root.clone()],
                page: None,
            });
        }
        let Some(scan) = &self.scan else {
            return self.publish();
        };
        if let Some(page) = scan.page.clone() {
            self.stage = Stage::Scanning(page.clone());
            return Step::Read(page);
        }
        if let Some(folder) = scan.unlisted.last() {
            self.stage = Stage::Listing;
            return Step::Request(BudgetRequest::Subfolders(folder.clone()));
        }
        self.ledger.end_scan();
        (self.scan, self.is_complete, self.published) = (None, true, None);
        self.publish()
    }

    fn on_listing(&mut self, mut folders: Vec<Key>) -> Next {
        if let Some(scan) = &mut self.scan {
            let first_page = |folder| Query::default().with_page(folder, PAGE_RECORDS);
            scan.page = scan.unlisted.pop().map(first_page);
            folders.retain(|folder| scan.known.insert(folder.clone()));
            scan.unlisted.extend(folders);
        }
        self.scan()
    }

    fn turn_page(&mut self, page: Option<Query>) -> Next {
        if let Some(scan) = &mut self.scan {
            scan.page = page;
        }
        self.publish()
    }

    /// A part of the records is no evidence that the store has shrunk.
    fn size(&self, published: u64) -> u64 {
        match self.is_complete {
            true => self.ledger.bytes(),
            false => self.ledger.bytes().max(published),
        }
    }

    fn publish(&mut self) -> Next {
        let is_current = self.published.is_some_and(|(published, age)| {
            let bytes = self.size(published);
            age < PUBLISH_INTERVAL
                && self.budget.level(bytes) == self.budget.level(published)
                && bytes.abs_diff(published) <= self.budget.0 / PUBLISH_STEP_DIVISOR
        });
        if is_current {
            return self.choose_jobs();
        }
        self.stage = Stage::ReadingUsage;
        Step::Read(Query::keys([Usage::key()]))
    }

    fn write_usage(&mut self, found: &Snapshot) -> Next {
        let stored = found.records.get(&Usage::key());
        let bytes = self.size(Usage::of(found).map_or(0, |usage| usage.bytes));
        let empty = Transaction::new(TransactionId(format!("usage/{:x}", self.ids.next())));
        let key = Usage::key();
        let content = encode(&Usage { bytes });
        self.stage = Stage::Publishing(bytes);
        Step::Commit(match stored {
            Some(stored) => empty.put(key, content, stored.version),
            None => empty.create(key, content),
        })
    }

    fn must_move(&self) -> bool {
        let bytes = self.size(self.published.map_or(0, |(bytes, _)| bytes));
        self.budget.level(bytes) >= Level::Moving
            && !self.candidates.is_empty()
            && self.move_pause.is_zero()
    }

    fn choose_jobs(&mut self) -> Next {
        if !self.must_move() {
            return self.end_round();
        }
        let oldest = self.candidates.iter().take(JOBS_PER_MOVE);
        let query = Query::keys(oldest.map(|id| self.layout.done(id)));
        self.stage = Stage::ReadingJobs(query.clone());
        Step::Read(query)
    }

    fn store_payloads(&mut self, found: &Snapshot) -> Next {
        let jobs = found.records.iter().filter_map(|(key, stored)| {
            let job = (JobId::new(key.name()), job_to_move(stored)?);
            Some(((key.clone(), Arc::clone(stored)), job))
        });
        let (read, jobs) = jobs.unzip();
        self.stage = Stage::Storing(read);
        Step::Request(BudgetRequest::Move(jobs))
    }

    fn stored(&mut self, read: Vec<(Key, Arc<Stored>)>, moved: &[JobRecord]) -> Next {
        let mut rewrites = Vec::new();
        for ((key, stored), job) in read.into_iter().zip(moved) {
            self.candidates.remove(&JobId::new(key.name()));
            if job_to_move(&stored).as_ref() != Some(job) {
                // Whatever the outcome, the next read shows it.
                self.changes.add(Change::Record(key.clone()));
                // As in a restore, the id carries the time from which the retention counts.
                let id = transaction_id(last_written(&stored), self.ids.next());
                rewrites.push(Transaction::new(id).put(key, encode(job), stored.version));
            }
        }
        self.rewrite(rewrites)
    }

    fn rewrite(&mut self, mut rewrites: Vec<Transaction>) -> Next {
        let Some(next) = rewrites.pop() else {
            return self.end_round();
        };
        self.stage = Stage::Rewriting(rewrites);
        Step::Commit(next)
    }

    fn end_round(&mut self) -> Next {
        let is_busy = self.error.is_none() && (self.scan.is_some() || self.must_move());
        self.pause = if is_busy { BUSY_PAUSE } else { PAUSE };
        Step::Done(self.error.take().map_or(Ok(()), Err))
    }

    fn was_read(&mut self, stage: Stage, found: &Snapshot) -> Next {
        match stage {
            Stage::Following(query) => {
                self.see(&query, found);
                self.follow()
            }
            Stage::Scanning(query) => {
                self.see(&query, found);
                let next = query.next_pages(found);
                self.turn_page(next.map(|next| resized(next, |records| records * 2)))
            }
            Stage::ReadingUsage => self.write_usage(found),
            Stage::ReadingJobs(query) => {
                self.see(&query, found);
                self.store_payloads(found)
            }
            other => unreachable!("{other:?} reads nothing"),
        }
    }

    fn failed(&mut self, stage: Stage, reason: String) -> Next {
        if matches!(stage, Stage::Storing(_)) {
            (self.error, self.move_pause) = (Some(RoundError::Binaries(reason)), MOVE_RETRY);
            return self.end_round();
        }
        self.error = Some(RoundError::Metadata(reason));
        match stage {
            Stage::Following(query) => {
                self.changes.keys.extend(query.keys.iter().cloned());
                self.scan()
            }
            // A slow store may manage a smaller page.
            Stage::Scanning(query) => self.turn_page(Some(resized(query, |_| PAGE_RECORDS / 8))),
            Stage::Listing => self.publish(),
            Stage::ReadingUsage | Stage::Publishing(_) => self.choose_jobs(),
            _ => self.end_round(),
        }
    }
}

fn resized(mut query: Query, records: fn(usize) -> usize) -> Query {
    for page in query.pages.values_mut() {
        page.records = records(page.records).min(PAGE_RECORDS);
    }
    query
}

fn job_to_move(stored: &Stored) -> Option<JobRecord> {
    let job: JobRecord = stored.value.read().ok()?;
    let has_any = job
        .result
        .iter()
        .chain([&job.config])
        .any(|payload| movable(payload).is_some());
    has_any.then_some(job)
}

impl Task for Accountant {
    type Request = BudgetRequest;
    type Response = BudgetResponse;
    type Outcome = Result<(), RoundError>;

    fn next(&mut self, now: Time, reply: Reply<BudgetResponse>) -> Next {
        let passed = now.since(std::mem::replace(&mut self.last_step, now).min(now));
        self.move_pause = self.move_pause.saturating_sub(passed);
        if let Some((_, age)) = &mut self.published {
            *age = age.saturating_add(passed);
        }
        match (take(&mut self.stage), reply) {
            (Stage::Idle, _) => {
                self.stage = Stage::Pausing;
                Step::Wait(self.pause)
            }
            (Stage::Pausing, _) => self.follow(),
            (stage, Reply::Read(ReadOutcome::Snapshot(found))) => self.was_read(stage, &found),
            (
                stage,
                Reply::Read(ReadOutcome::Failed { reason })
                | Reply::Committed(CommitOutcome::NotSent { reason })
                | Reply::Response(BudgetResponse::Failed(reason)),
            ) => self.failed(stage, reason),
            (stage, Reply::Committed(CommitOutcome::Unknown)) => {
                self.failed(stage, "it did not respond in time".to_owned())
            }
            (Stage::Listing, Reply::Response(BudgetResponse::Subfolders(all))) => {
                self.on_listing(all)
            }
            (Stage::Publishing(bytes), Reply::Committed(outcome)) => {
                let is_written = matches!(outcome, CommitOutcome::Committed { .. });
                self.published = is_written.then_some((bytes, Duration::ZERO));
                self.choose_jobs()
            }
            (Stage::Storing(read), Reply::Response(BudgetResponse::Moved(jobs))) => {
                self.stored(read, &jobs)
            }
            (Stage::Rewriting(rest), Reply::Committed(_)) => self.rewrite(rest),
            (stage, reply) => unreachable!("{stage:?} did not ask for {reply:?}"),
        }
    }
}
