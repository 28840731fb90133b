//! Gives a store a long history for `cargo xtask bench list`: copies its last finished job many
//! times, spread over some hours. One copy in a hundred has failed.
//!
//! Run `history CONFIG_OF_A_SERVER JOBS HOURS` while that server runs.

use doyen::config::{Settings, StoreKind};
use doyen::store::embedded::EmbeddedStore;
use doyen::store::postgres::PostgresStore;
use doyen::store::zookeeper::ZooKeeperStore;
use doyen_core::identity::JobId;
use doyen_core::records::cluster::ClusterRecord;
use doyen_core::records::job::{JobContextRecord, JobRecord, JobState};
use doyen_core::records::layout::{Layout, cluster_key};
use doyen_core::store::transaction::{
    CommitOutcome, Query, ReadOutcome, Snapshot, Transaction, TransactionId,
};
use doyen_core::time::Stamp;
use doyen_runtime::store::MetaDataDao;
use futures_util::{StreamExt, TryStreamExt, stream};
use std::error::Error;
use std::path::Path;
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use uuid::{NoContext, Timestamp, Uuid};

/// One in this many jobs has failed.
const ONE_FAILED_OF: u64 = 100;
/// Two records each: half the operations that a transaction may have.
const JOBS_PER_TRANSACTION: u64 = 64;
const TRANSACTIONS_AT_ONCE: usize = 4;
const TRIES: usize = 10;

type Given<T> = Result<T, Box<dyn Error>>;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Given<()> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [config, jobs, hours] = arguments.as_slice() else {
        return Err("usage: history CONFIG_OF_A_SERVER JOBS HOURS".into());
    };
    let jobs: u64 = jobs.parse()?;
    let hours: u64 = hours.parse()?;
    let (settings, _) = Settings::load(Some(Path::new(config)))?;
    let store: Box<dyn MetaDataDao> = match settings.store {
        StoreKind::ZooKeeper(options) => Box::new(ZooKeeperStore::open(options)?),
        StoreKind::Postgres(options) => Box::new(PostgresStore::open(options)),
        StoreKind::Embedded => Box::new(EmbeddedStore::open(&settings.data_dir, "doyen".into())?),
    };
    let found = read(&*store, Query::keys([cluster_key()])).await?;
    let cluster = found.records.get(&cluster_key());
    let cluster: ClusterRecord = serde_json::from_str(&cluster.ok_or("no cluster")?.value)?;
    let layout = Layout::new(&cluster.id);
    let now = SystemTime::now().duration_since(UNIX_EPOCH)?;
    let hour = layout.hour("done", now.as_secs() / 3_600);
    let found = read(&*store, Query::default().with_last_page(hour.clone(), 1)).await?;
    let (_, last) = found.in_folder(&hour).next().ok_or("no job is final")?;
    let job: JobRecord = serde_json::from_str(&last.value)?;
    let apart = Duration::from_secs(hours * 3_600) / u32::try_from(jobs)?;
    let transactions = (0..jobs).step_by(usize::try_from(JOBS_PER_TRANSACTION)?);
    let transactions = transactions.map(|first| {
        let numbers = first..(first + JOBS_PER_TRANSACTION).min(jobs);
        let id = TransactionId(format!("history/{first}"));
        numbers.fold(Transaction::new(id), |transaction, number| {
            let at = now - apart * u32::try_from(number).unwrap_or(u32::MAX);
            let state = match number % ONE_FAILED_OF {
                0 => JobState::Error,
                _ => JobState::Finished,
            };
            let job = JobRecord {
                state,
                ..job.clone()
            };
            copy(transaction, &layout, job, at)
        })
    });
    let commits = transactions.map(|transaction| commit(&*store, transaction));
    let commits = stream::iter(commits).buffer_unordered(TRANSACTIONS_AT_ONCE);
    commits.try_collect().await
}

/// A busy store may time out. The commit is then repeated, and refused if it was applied.
async fn commit(store: &dyn MetaDataDao, transaction: Transaction) -> Given<()> {
    let mut outcome = store.commit(transaction.clone()).await;
    for _ in 0..TRIES {
        match outcome {
            CommitOutcome::Committed { .. } => return Ok(()),
            CommitOutcome::Unknown => outcome = store.commit(transaction.clone()).await,
            other => return Err(format!("{other:?}").into()),
        }
        if outcome == (CommitOutcome::Refused { operation: 0 }) {
            return Ok(());
        }
    }
    Err("the store gives no answers".into())
}

async fn read(store: &dyn MetaDataDao, query: Query) -> Given<Snapshot> {
    match store.read(query).await {
        ReadOutcome::Snapshot(found) => Ok(found),
        ReadOutcome::Failed { reason } => Err(reason.into()),
    }
}

/// Adds the same job, as if it had been submitted then.
fn copy(transaction: Transaction, layout: &Layout, job: JobRecord, at: Duration) -> Transaction {
    let stamp = Timestamp::from_unix(NoContext, at.as_secs(), at.subsec_nanos());
    let id = JobId::new(Uuid::new_v7(stamp).to_string());
    let context = JobContextRecord {
        context: job.context.clone(),
    };
    let started = Stamp(u64::try_from(at.as_millis()).unwrap_or(u64::MAX));
    let job = JobRecord {
        id: id.clone(),
        started,
        ended: Some(started),
        ..job
    };
    // Records are plain data: they always become JSON.
    let text = |record: serde_json::Result<String>| record.unwrap_or_default();
    transaction
        .create(layout.done(&id), text(serde_json::to_string(&job)).into())
        .create(
            layout.job_context(&id),
            text(serde_json::to_string(&context)).into(),
        )
}
