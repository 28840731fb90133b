//! The store as a recovery uses it: each operation waits for a store that fails over.

use super::{Evidence, Recovery, Report, Request, Response};
use crate::cluster::Founding;
use crate::identity::ClusterId;
use crate::jobs::sequence::Host;
use crate::records::layout::Layout;
use crate::records::restore::{SavedRecord, last_written};
use crate::store::key::Key;
use crate::store::transaction::{CommitOutcome, Operation, Query, Snapshot, Stored, Transaction};
use crate::time::Time;
use std::time::Duration;

/// How long the store may be unavailable.
const RETRY_TIMEOUT: Duration = Duration::from_secs(30);
const RETRY_INTERVAL: Duration = Duration::from_millis(200);
const REPORT_AT_FAILURE: u32 = 3;
/// The records of one read. A longer one would keep the store from the servers.
const PAGE_RECORDS: usize = 250;

const UNFIT: &str = "the response does not fit the request";

/// An error, for people.
pub(super) type Outcome<T> = Result<T, String>;

/// The reads that go through one folder, in order of the records' names.
#[derive(Clone, Debug)]
pub struct FolderWalk {
    folder: Key,
    next: Option<Query>,
}

impl FolderWalk {
    /// Begins with the first record.
    #[must_use]
    pub fn new(folder: Key) -> Self {
        let next = Some(Query::default().with_page(folder.clone(), PAGE_RECORDS));
        Self { folder, next }
    }

    /// The next read; `None` at the end.
    #[must_use]
    pub fn query(&self) -> Option<Query> {
        self.next.clone()
    }

    /// A slow store may manage a smaller page within the timeout of one operation.
    pub fn failed(&mut self) {
        let pages = self.next.iter_mut().flat_map(|it| it.pages.values_mut());
        pages.for_each(|page| page.records = page.records.div_ceil(2));
    }

    /// Takes the result of that read, and returns its records.
    ///
    /// # Errors
    /// The store has more, and does not say where.
    pub fn answered(&mut self, found: &Snapshot) -> Result<Vec<(Key, Stored)>, String> {
        self.next = self.next.take().and_then(|query| query.next_pages(found));
        if self.next.is_none() && !found.more.is_empty() {
            let folder = &self.folder;
            return Err(format!("the folder `{folder}` cannot be read to its end"));
        }
        let records = found.in_folder(&self.folder);
        Ok(Vec::from_iter(
            records.map(|(key, stored)| (key.clone(), stored.clone())),
        ))
    }
}

/// A record of this cluster as a backup holds it.
#[must_use]
pub fn saved(layout: &Layout, key: &Key, stored: &Stored) -> SavedRecord {
    let path = layout.path_of(key).unwrap_or_default();
    SavedRecord::new(path, last_written(stored), stored.value.clone())
}

/// The host of a task.
pub(super) struct Site<O>(pub(super) Host<Recovery<O>>);

/// The failures of one operation.
struct Retries {
    since: Time,
    count: u32,
}

impl<O> Site<O> {
    pub(super) fn now(&self) -> Time {
        self.0.now()
    }

    pub(super) async fn wait(&self, duration: Duration) {
        self.0.wait(duration).await;
    }

    pub(super) async fn read(&self, query: Query) -> Outcome<Snapshot> {
        let mut retries = self.retries();
        loop {
            match self.0.read(query.clone()).await {
                Ok(found) => return Ok(found),
                Err(reason) => self.retry(&mut retries, reason).await?,
            }
        }
    }

    /// The next records of a folder; `None` at its end.
    pub(super) async fn page(&self, walk: &mut FolderWalk) -> Outcome<Option<Vec<(Key, Stored)>>> {
        let mut retries = self.retries();
        while let Some(query) = walk.query() {
            match self.0.read(query).await {
                Ok(found) => return walk.answered(&found).map(Some),
                Err(reason) => {
                    walk.failed();
                    self.retry(&mut retries, reason).await?;
                }
            }
        }
        Ok(None)
    }

    /// Returns whether the guards held. The last operation must write or delete a record: after a
    /// lost response the transaction is sent again, and that record tells whether it was carried out.
    pub(super) async fn commit(&self, transaction: Transaction) -> Outcome<bool> {
        let mut retries = self.retries();
        let mut is_in_doubt = false;
        loop {
            let reason = match self.0.commit(transaction.clone()).await {
                CommitOutcome::Committed { .. } => return Ok(true),
                CommitOutcome::Refused { .. } => break,
                CommitOutcome::NotSent { reason } => reason,
                CommitOutcome::Unknown => {
                    is_in_doubt = true;
                    "a write was not answered".to_owned()
                }
            };
            self.retry(&mut retries, reason).await?;
        }
        let Some(last) = transaction.operations.last().filter(|_| is_in_doubt) else {
            return Ok(false);
        };
        let found = self.read(Query::keys([last.key().clone()])).await?;
        Ok(match found.records.get(last.key()) {
            Some(stored) => stored.written_by == transaction.id,
            None => matches!(last, Operation::Delete { .. }),
        })
    }

    /// The folders with records, from `top` down, in order.
    pub(super) async fn folders(&self, top: &Key) -> Outcome<Vec<Key>> {
        let mut retries = self.retries();
        loop {
            let Response::Folders(folders) = self.0.request(Request::Folders(top.clone())).await
            else {
                unreachable!("{UNFIT}");
            };
            match folders {
                Ok(mut folders) => {
                    folders.sort();
                    return Ok(folders);
                }
                Err(reason) => self.retry(&mut retries, reason).await?,
            }
        }
    }

    pub(super) async fn draw(&self) -> (Founding, u64) {
        let Response::Drawn(founding, random) = self.0.request(Request::Draw).await else {
            unreachable!("{UNFIT}");
        };
        (founding, random)
    }

    pub(super) async fn missing_objects(&self, records: Vec<SavedRecord>) -> Vec<String> {
        let request = Request::MissingObjects(records);
        let Response::MissingObjects(missing) = self.0.request(request).await else {
            unreachable!("{UNFIT}");
        };
        missing
    }

    pub(super) async fn records(&self) -> Outcome<Option<Vec<SavedRecord>>> {
        let Response::Records(records) = self.0.request(Request::Records).await else {
            unreachable!("{UNFIT}");
        };
        records
    }

    pub(super) async fn evidence(&self, cluster: Option<&ClusterId>) -> Outcome<Evidence> {
        let request = Request::Evidence(cluster.cloned());
        let Response::Evidence(evidence) = self.0.request(request).await else {
            unreachable!("{UNFIT}");
        };
        evidence.ok_or_else(|| "the store is not connected".to_owned())
    }

    pub(super) async fn report(&self, report: Report) {
        self.0.request(Request::Report(report)).await;
    }

    fn retries(&self) -> Retries {
        Retries {
            since: self.now(),
            count: 0,
        }
    }

    /// Waits before the next attempt, or fails after [`RETRY_TIMEOUT`].
    async fn retry(&self, retries: &mut Retries, reason: String) -> Outcome<()> {
        if self.now().since(retries.since) >= RETRY_TIMEOUT {
            return Err(format!("the metadata store failed: {reason}"));
        }
        retries.count = retries.count.saturating_add(1);
        if retries.count == REPORT_AT_FAILURE {
            let text = format!("retrying the metadata store for up to {RETRY_TIMEOUT:?}: {reason}");
            self.report(Report::Retrying(text)).await;
        }
        self.wait(RETRY_INTERVAL).await;
        Ok(())
    }
}
