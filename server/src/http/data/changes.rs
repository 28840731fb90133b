//! Creates and deletes the records of data files. Each change is decided again until the store shows
//! it (W3, W4). An object that a failure leaves behind is swept.

use crate::http::App;
use crate::http::binaries::transaction_id;
use crate::http::format::instant;
use crate::http::reader::record;
use crate::http::reply::{self, Failure};
use axum::http::StatusCode;
use doyen_core::records::data::{DATA_FILES_MAX, DataIndex, DataRecord};
use doyen_core::store::key::Key;
use doyen_core::store::transaction::{CommitOutcome, Query, Snapshot, Transaction};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Files that one transaction deletes, below the limit of its operations (W6).
const FILES_AT_ONCE: usize = 100;
const RETRY_PAUSE: Duration = Duration::from_millis(10);

/// Refuses an upload at the limit, before its body is read.
pub(super) async fn check_room(app: &App) -> Result<(), Failure> {
    let (index, _) = Change::new(app).read([]).await?;
    index.next_upload().map(drop).ok_or_else(full)
}

fn full() -> Failure {
    let text = format!("too many data files: at most {DATA_FILES_MAX}; delete some");
    reply::error(StatusCode::INSUFFICIENT_STORAGE, &text).into()
}

/// Records a file whose object is stored. Returns the name that it got.
pub(super) async fn add(app: &App, prefix: &str, mut file: DataRecord) -> Result<String, Failure> {
    let (layout, mut change) = (app.layout()?, Change::new(app));
    let mut in_doubt: Vec<Key> = Vec::new();
    loop {
        let (index, found) = change.read(in_doubt.clone()).await?;
        for key in &in_doubt {
            let stored = record::<DataRecord>(&found, key, "a data file");
            if let Some(own) = stored.filter(|stored| stored.value.object == file.object) {
                return Ok(own.value.name);
            }
        }
        let time = instant(index.next_upload().ok_or_else(full)?).replace(':', "_");
        file.name = format!("{prefix}-{time}.dat");
        let key = layout.data_file(&file.name).ok_or_else(|| {
            Failure::StoreAway(format!("its clock shows {time}, which is out of range"))
        })?;
        let transaction = Transaction::new(transaction_id(app));
        // A read is no snapshot: it may show the index after an earlier try, and not that try's file.
        let transaction = (in_doubt.iter())
            .filter(|key| !found.records.contains_key(key))
            .fold(transaction, |all, key| all.check_absent(key.clone()));
        match change
            .commit(index.add(transaction, key.clone(), &file))
            .await?
        {
            CommitOutcome::Committed { .. } => return Ok(file.name),
            CommitOutcome::Unknown => in_doubt.push(key),
            CommitOutcome::Refused { .. } | CommitOutcome::NotSent { .. } => {}
        }
    }
}

/// Deletes these files: first their records, then their objects.
pub(super) async fn remove(app: &App, files: &[(Key, DataRecord)]) -> Result<(), Failure> {
    for files in files.chunks(FILES_AT_ONCE) {
        let mut change = Change::new(app);
        let keys: Vec<Key> = files.iter().map(|(key, _)| key.clone()).collect();
        loop {
            let (index, found) = change.read(keys.clone()).await?;
            let version = |key: &Key| Some((key.clone(), found.records.get(key)?.version));
            let left: Vec<_> = keys.iter().filter_map(version).collect();
            if left.is_empty() {
                break;
            }
            let transaction = index.remove(Transaction::new(transaction_id(app)), left);
            if let CommitOutcome::Committed { .. } = change.commit(transaction).await? {
                break;
            }
        }
        for (_, file) in files {
            if let Err(error) = app.binaries.delete(&file.object).await {
                tracing::warn!(%error, "the content of deleted data files stays until it is swept");
                break;
            }
        }
    }
    Ok(())
}

/// The tries of one change.
struct Change<'a> {
    app: &'a App,
    until: Instant,
    is_in_doubt: bool,
}

impl<'a> Change<'a> {
    fn new(app: &'a App) -> Self {
        Self {
            app,
            until: Instant::now() + app.settings.gateway_hold,
            is_in_doubt: false,
        }
    }

    /// The index, and a snapshot with these keys.
    async fn read(
        &self,
        keys: impl IntoIterator<Item = Key>,
    ) -> Result<(DataIndex, Arc<Snapshot>), Failure> {
        let layout = self.app.layout()?;
        let query = Query::keys(keys.into_iter().chain([layout.data_index()]));
        let left = self.until.saturating_duration_since(Instant::now());
        let found = match self.app.read_within(query, left).await {
            Err(Failure::StoreAway(reason)) => return Err(self.failure(reason)),
            other => other?,
        };
        let index = DataIndex::read(&layout, &found)
            .map_err(|error| reply::error(StatusCode::INTERNAL_SERVER_ERROR, &error.to_string()))?;
        Ok((index, found))
    }

    /// Pauses if it did not go through, and fails once the time is over.
    async fn commit(&mut self, transaction: Transaction) -> Result<CommitOutcome, Failure> {
        let outcome = self.app.metadata.commit(transaction).await;
        self.is_in_doubt |= outcome == CommitOutcome::Unknown;
        let reason = match &outcome {
            CommitOutcome::Committed { .. } => return Ok(outcome),
            CommitOutcome::NotSent { reason } => reason,
            CommitOutcome::Refused { .. } => "concurrent changes of data files conflict",
            CommitOutcome::Unknown => "no response",
        };
        if Instant::now() >= self.until {
            return Err(self.failure(reason.to_owned()));
        }
        tokio::time::sleep(RETRY_PAUSE).await;
        Ok(outcome)
    }

    fn failure(&self, reason: String) -> Failure {
        if !self.is_in_doubt {
            return Failure::StoreAway(reason);
        }
        let text = format!("unknown: the store failed after the write ({reason}); see GET /data");
        reply::unavailable("ERROR", &text, 1).into()
    }
}
