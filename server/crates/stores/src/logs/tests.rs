//! Logs are written, continued and cleaned up, on the in-memory stores.

use super::cleanup::clean_shard;
use super::log::{LogRecord, SEGMENT_BYTES};
use super::log_writer::{Batch, LogWriter};
use super::streams::{Loss, Stream};
use super::*;
use doyen_core::identity::{ClusterId, JobId};
use doyen_core::records::context::IntentNumber;
use doyen_runtime::store::memory::{MemoryBinaries, MemoryStore};
use doyen_runtime::store::{BinaryError, Content, ObjectPage, Reach};
use futures_util::StreamExt;
use std::time::Duration;

const JOB: &str = "00000000-0001-7000-9000-0000000000a7";
const SHARD: u8 = 0xa7;

fn stores() -> (SharedStores, Arc<MemoryStore>) {
    let metadata = Arc::new(MemoryStore::new());
    let stores = SharedStores {
        layout: Layout::new(&ClusterId::new("c")),
        metadata: metadata.clone(),
        binaries: Arc::new(MemoryBinaries::new()),
    };
    (stores, metadata)
}

fn writer(stores: &SharedStores, attempt: u64) -> LogWriter {
    LogWriter::new(stores.clone(), JOB.into(), IntentNumber(attempt), 1 << 20)
}

async fn ship(writer: &mut LogWriter, output: &[u8], close: bool) -> anyhow::Result<bool> {
    let mut output = output.to_vec();
    writer.ship(|| std::mem::take(&mut output), close).await
}

async fn stored(stores: &SharedStores) -> (LogRecord, Vec<u8>) {
    let key = stores.layout.log(JOB);
    let log = stores.read::<LogRecord>(&key).await.unwrap().unwrap().value;
    let mut bytes = Vec::new();
    for segment in &log.segments {
        let mut content = stores.binaries.get(&segment.object(JOB)).await.unwrap();
        while let Some(piece) = content.next().await {
            bytes.extend(piece.unwrap());
        }
    }
    bytes.extend(&log.tail);
    (log, bytes)
}

/// It takes a second for each object.
struct SlowBinaries(MemoryBinaries);

#[warn(clippy::missing_trait_methods, reason = "a wrapper forwards all")]
#[async_trait::async_trait]
impl BinaryDao for SlowBinaries {
    async fn put(&self, name: &str, content: Content) -> Result<u64, BinaryError> {
        tokio::time::sleep(Duration::from_secs(1)).await;
        self.0.put(name, content).await
    }

    async fn get(&self, name: &str) -> Result<Content, BinaryError> {
        self.0.get(name).await
    }

    async fn delete(&self, name: &str) -> Result<(), BinaryError> {
        self.0.delete(name).await
    }

    async fn list(&self) -> Result<Vec<String>, BinaryError> {
        self.0.list().await
    }

    async fn page(&self, after: Option<&str>) -> Result<ObjectPage, BinaryError> {
        self.0.page(after).await
    }

    async fn delete_older(&self, name: &str, age: Duration) -> Result<bool, BinaryError> {
        self.0.delete_older(name, age).await
    }

    fn reach(&self) -> Reach {
        self.0.reach()
    }
}

#[tokio::test(start_paused = true)]
async fn slow_log_gets_record_early() {
    let (mut stores, _) = stores();
    stores.binaries = Arc::new(SlowBinaries(MemoryBinaries::new()));
    let output: Vec<u8> = (0..=250).cycle().take(3 * SEGMENT_BYTES + 5_000).collect();
    let early = async {
        tokio::time::sleep(Duration::from_secs(1)).await;
        stored(&stores).await.0
    };
    let mut writer = writer(&stores, 1);
    let (shipped, early) = tokio::join!(ship(&mut writer, &output, true), early);
    assert!(shipped.unwrap() && !early.closed);
    let (log, bytes) = stored(&stores).await;
    assert!(log.closed && bytes == output);
}

#[tokio::test]
async fn an_empty_log_needs_no_store() {
    let (stores, metadata) = stores();
    metadata.set_away(true);
    assert!(ship(&mut writer(&stores, 1), b"", true).await.unwrap());
}

/// It is kept in few objects.
#[tokio::test]
async fn tail_survives_lost_responses() {
    let (stores, metadata) = stores();
    let mut writer = writer(&stores, 1);
    let mut all = Vec::new();
    for (round, length) in [7, 3_000, 3_000, 50, 300_000, 900_000, 9, 262_144, 2_000]
        .into_iter()
        .enumerate()
    {
        let output: Vec<u8> = (all.len()..all.len() + length)
            .map(|offset| u8::try_from(offset % 251).unwrap())
            .collect();
        all.extend(&output);
        if round % 2 == 0 {
            metadata.lose_next_answer();
            ship(&mut writer, &output, false).await.unwrap_err();
            assert!(ship(&mut writer, b"", false).await.unwrap());
        } else {
            assert!(ship(&mut writer, &output, false).await.unwrap());
        }
        let (log, bytes) = stored(&stores).await;
        assert_eq!(log.end(), all.len() as u64);
        assert!(all.ends_with(&bytes) && log.end() - log.start() == bytes.len() as u64);
        let objects = stores.binaries.list().await.unwrap();
        assert_eq!(objects.len(), log.segments.len(), "round {round}");
    }
    ship(&mut writer, b"", true).await.unwrap();
    let (log, bytes) = stored(&stores).await;
    assert!(log.closed && log.tail.is_empty() && all.ends_with(&bytes));
    assert!((3 * SEGMENT_BYTES..=4 * SEGMENT_BYTES).contains(&bytes.len()));
}

/// A bucket with versioning keeps every object that was ever written.
#[tokio::test]
async fn slow_log_is_rarely_rewritten() {
    let (stores, _) = stores();
    let mut writer = writer(&stores, 1);
    let mut all = String::new();
    let mut written = std::collections::BTreeSet::new();
    for second in 0..180 {
        let output = format!("{second:99}\n").repeat(42);
        all += &output;
        ship(&mut writer, output.as_bytes(), false).await.unwrap();
        let (log, bytes) = stored(&stores).await;
        assert!(bytes == all.as_bytes());
        assert!(log.segments.len() <= all.len() / SEGMENT_BYTES + 6);
        let starts = log.line_starts();
        assert_eq!(starts.len(), log.segments.len() + 1);
        assert!(starts.iter().all(|(offset, lines)| offset / 100 == *lines));
        written.extend(
            log.segments
                .iter()
                .map(|segment| (segment.start, segment.end)),
        );
    }
    let written: u64 = written.iter().map(|(start, end)| end - start).sum();
    assert!(
        written < 5 * all.len() as u64,
        "{written} for {}",
        all.len()
    );
}

#[tokio::test]
async fn later_attempt_supersedes_earlier() {
    let (stores, _) = stores();
    let mut first = writer(&stores, 1);
    let mut second = writer(&stores, 2);
    ship(&mut first, b"one", false).await.unwrap();
    ship(&mut second, b"two", true).await.unwrap();
    ship(&mut first, b"late", true).await.unwrap_err();
    assert!(ship(&mut first, b"", true).await.unwrap());
    ship(&mut writer(&stores, 3), b"three", true).await.unwrap();
    assert_eq!(
        String::from_utf8(stored(&stores).await.1).unwrap(),
        "one\n[doyen: a new attempt begins; the last output of the previous one may be lost]\n\
         two\n[doyen: a new attempt begins]\nthree"
    );
}

#[tokio::test]
async fn log_is_deleted_after_its_job() {
    let (stores, _) = stores();
    ship(&mut writer(&stores, 1), &[0; 300_000], true)
        .await
        .unwrap();
    let job = stores.layout.done(&JobId::new(JOB));
    let version = stores.write(&job, None, Some(&0)).await.unwrap();
    assert_eq!(
        clean_shard(&stores, SHARD, Duration::ZERO).await.unwrap(),
        0
    );

    assert_eq!(stores.binaries.list().await.unwrap().len(), 2);

    stores.write::<u8>(&job, version, None).await.unwrap();
    assert_eq!(
        clean_shard(&stores, SHARD, Duration::ZERO).await.unwrap(),
        1
    );
    assert!(stores.binaries.list().await.unwrap().is_empty());
    let key = stores.layout.log(JOB);
    assert_eq!(stores.read::<LogRecord>(&key).await.unwrap(), None);
}

/// An attempt that did not close its log counts as a loss.
#[tokio::test]
async fn attempts_continue_streams_and_warnings() {
    let (stores, _) = stores();
    for (attempt, is_last, loss) in [
        (1, true, None),
        (2, false, None),
        (3, true, Some(Loss::EarlierAttempt)),
    ] {
        let mut batch = Batch {
            chunks: vec![
                (Stream::Stderr, b"log".to_vec()),
                (Stream::Stdout, b"row".to_vec()),
            ],
            is_last,
            ..Batch::default()
        };
        batch.warnings.add(&attempt.to_string());
        writer(&stores, attempt)
            .ship_batch(&mut batch)
            .await
            .unwrap();
        let (log, _) = stored(&stores).await;
        let index = log.stream_index();
        assert_eq!(
            (index.kept(Stream::Stdout), index.loss),
            (0..3 * attempt, loss)
        );
        let last = index.locate(Stream::Stdout, 3 * attempt - 3);
        assert_eq!(last, Some(log.end() - 3..log.end()));
        assert_eq!(log.warnings.texts().len() as u64, attempt);
    }
}
