//! The thread that owns the database. Commits that wait together are applied together and synced
//! once.

use super::StoreError;
use super::database::Database;
use super::events::Events;
use super::frame::{ANSWER_BYTES_MAX, Answer, encode};
use doyen_core::store::transaction::{
    CommitOutcome, Query, ReadOutcome, TRANSACTION_BYTES_MAX, Transaction,
};
use std::sync::{Arc, Mutex, PoisonError, TryLockError, Weak};
use tokio::sync::mpsc;

/// The maximum number of commits in a group, and of reads before it. It limits the first commit's
/// wait.
const GROUP_JOBS_MAX: usize = 256;
/// The maximum size of a group, for the same reason.
const GROUP_BYTES_MAX: usize = 4 * TRANSACTION_BYTES_MAX;
/// After this many groups, the WAL is checkpointed as soon as the worker is idle.
const CHECKPOINT_AFTER: usize = 256;

/// One request and where its answer goes.
pub(super) struct Job {
    pub(super) id: u64,
    pub(super) work: Work,
    /// Has room for every request that its connection has open.
    pub(super) reply: mpsc::Sender<Vec<u8>>,
}

/// A read or a commit.
pub(super) enum Work {
    Commit(Transaction),
    Read(Query),
}

/// A read of up to this many records is not worth a switch of threads.
const SMALL_KEYS_MAX: usize = 64;

/// Lets connections read the database while the worker is idle.
#[derive(Clone)]
pub(super) struct Idle(Weak<Mutex<Database>>);

impl Idle {
    /// Answers a small read if the worker is idle. After `None`, the read must be queued for the
    /// worker.
    pub(super) fn read(&self, id: u64, query: &Query) -> Option<Vec<u8>> {
        let records = query.folders.is_empty() && query.pages.is_empty();
        if !records || query.keys.len() > SMALL_KEYS_MAX {
            return None;
        }
        let database = self.0.upgrade()?;
        let outcome = match database.try_lock() {
            Ok(mut database) => database.read(query),
            Err(TryLockError::WouldBlock | TryLockError::Poisoned(_)) => return None,
        };
        encode_read(id, outcome)
    }
}

/// Shares a database. The first value is for the worker, which closes it.
pub(super) fn share(database: Database) -> (Arc<Mutex<Database>>, Idle) {
    let database = Arc::new(Mutex::new(database));
    let idle = Idle(Arc::downgrade(&database));
    (database, idle)
}

/// Serves jobs until all senders are dropped, or the database is no longer reliable.
pub(super) fn run(
    database: &Mutex<Database>,
    mut jobs: mpsc::Receiver<Job>,
    events: &Events,
) -> Result<(), StoreError> {
    let mut groups = 0;
    loop {
        if groups >= CHECKPOINT_AFTER && jobs.is_empty() {
            lock(database).checkpoint();
            groups = 0;
        }
        let Some(first) = jobs.blocking_recv() else {
            return Ok(());
        };
        // Held until the events are queued, so that a client gets a change's event before it can
        // read the change.
        let mut database = lock(database);
        let commits = gather(first, &mut jobs, &mut database);
        if !commits.is_empty() {
            groups += 1;
            commit(&mut database, &commits, events)?;
        }
    }
}

fn lock(database: &Mutex<Database>) -> std::sync::MutexGuard<'_, Database> {
    database.lock().unwrap_or_else(PoisonError::into_inner)
}

type Commits = Vec<(u64, Transaction, mpsc::Sender<Vec<u8>>)>;

/// Collects the waiting commits, up to the limits of a group. Reads are answered at once, without
/// waiting for the flush, since all acknowledged commits are already in the database.
fn gather(first: Job, jobs: &mut mpsc::Receiver<Job>, database: &mut Database) -> Commits {
    let mut commits = Vec::new();
    let mut reads = 0;
    let mut bytes = 0;
    let mut next = Some(first);
    while let Some(job) = next {
        match job.work {
            Work::Read(query) => {
                reads += 1;
                answer_read(job.id, database.read(&query), &job.reply);
            }
            Work::Commit(transaction) => {
                bytes += transaction.encoded_bytes();
                commits.push((job.id, transaction, job.reply));
            }
        }
        let room = commits.len().max(reads) < GROUP_JOBS_MAX && bytes < GROUP_BYTES_MAX;
        next = if room { jobs.try_recv().ok() } else { None };
    }
    commits
}

fn commit(database: &mut Database, commits: &Commits, events: &Events) -> Result<(), StoreError> {
    let transactions: Vec<_> = commits
        .iter()
        .map(|(_, transaction, _)| transaction)
        .collect();
    let group = database.commit(&transactions);
    // Before the answers: see `Answer::Changed`.
    events.publish(group.changed);
    for ((id, _, reply), outcome) in commits.iter().zip(group.outcomes) {
        answer_commit(*id, outcome, reply);
    }
    group.broken.map_or(Ok(()), Err)
}

fn answer_commit(id: u64, outcome: CommitOutcome, reply: &mpsc::Sender<Vec<u8>>) {
    if let Ok(frame) = encode(&Answer::Committed { id, outcome }, ANSWER_BYTES_MAX) {
        // The connection may have closed.
        let _ = reply.try_send(frame);
    }
}

fn answer_read(id: u64, outcome: ReadOutcome, reply: &mpsc::Sender<Vec<u8>>) {
    if let Some(frame) = encode_read(id, outcome) {
        let _ = reply.try_send(frame);
    }
}

fn encode_read(id: u64, outcome: ReadOutcome) -> Option<Vec<u8>> {
    let frame = encode(&Answer::Read { id, outcome }, ANSWER_BYTES_MAX);
    let frame = frame.or_else(|e| {
        let reason = format!("the answer is too large: {e}");
        let outcome = ReadOutcome::Failed { reason };
        encode(&Answer::Read { id, outcome }, ANSWER_BYTES_MAX)
    });
    frame.ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use doyen_core::store::key::Key;
    use doyen_core::store::transaction::TransactionId;

    /// Queues commits, each after `reads` reads, and counts the flushes: each sends one event.
    fn flushes(commits: usize, reads: usize) -> usize {
        let folder = tempfile::tempdir().unwrap();
        let database = Database::open(&folder.path().join("meta.sqlite")).unwrap();
        let total = commits * (reads + 1);
        let (queue, jobs) = mpsc::channel(total);
        let (reply, responses) = mpsc::channel(total);
        for number in 0..commits {
            let key = Key::new(number.to_string());
            let create =
                Transaction::new(TransactionId(number.to_string())).create(key.clone(), "1".into());
            let before = (0..reads).map(|_| Work::Read(Query::keys([key.clone()])));
            for work in before.chain([Work::Commit(create)]) {
                let reply = reply.clone();
                queue.try_send(Job { id: 0, work, reply }).unwrap();
            }
        }
        drop(queue);
        let events = Events::new();
        let groups = events.watch_all();
        run(&Mutex::new(database), jobs, &events).unwrap();
        assert_eq!(responses.len(), total);
        groups.len()
    }

    #[test]
    fn waiting_commits_share_a_flush() {
        assert_eq!(flushes(256, 0), 1);
        assert_eq!(flushes(257, 0), 2);
    }

    #[test]
    fn reads_neither_starve_nor_split_commits() {
        assert_eq!(flushes(250, 1), 1);
        assert_eq!(flushes(400, 5), 8);
    }
}
