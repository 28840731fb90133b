//! Sweeps of both stores of binaries, with records in memory: what goes and what stays.

use super::*;
use bytes::Bytes;
use doyen_core::identity::{ClusterId, ContextId, JobId};
use doyen_core::records::Rest;
use doyen_core::records::context::{ContextRecord, IntentNumber};
use doyen_core::records::data::{DATA_OBJECT, DataRecord};
use doyen_core::records::job::{BinaryRecord, BinaryType, BinaryVersion, JobContextRecord};
use doyen_core::records::reports::Segment;
use doyen_core::store::content::Content;
use doyen_core::store::encode;
use doyen_core::store::key::Key;
use doyen_core::store::transaction::{CommitOutcome, Transaction, TransactionId};
use doyen_core::time::Stamp;
use doyen_runtime::store::memory::{MemoryBinaries, MemoryStore};
use doyen_stores::binaries::files::FileBinaries;
use futures_util::{FutureExt, StreamExt, stream};
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, SystemTime};

const OLD: Duration = Duration::from_secs(25 * 3_600);
const JOB: &str = "018e2b1c-5f00-7000-9000-000000000001";

fn layout() -> Layout {
    Layout::new(&ClusterId::new("one"))
}

fn hash(n: u8) -> String {
    format!("{n:064x}")
}

/// Objects that can be made older, in either store.
enum Objects {
    Memory(MemoryBinaries),
    Files(FileBinaries, tempfile::TempDir),
}

impl Objects {
    fn both() -> [Self; 2] {
        let folder = tempfile::tempdir().unwrap();
        let files = FileBinaries::open(folder.path()).unwrap();
        let memory = Self::Memory(MemoryBinaries::new());
        [memory, Self::Files(files, folder)]
    }

    fn dao(&self) -> Arc<dyn BinaryDao> {
        match self {
            Self::Memory(store) => Arc::new(store.clone()),
            Self::Files(store, _) => Arc::new(store.clone()),
        }
    }

    async fn put(&self, name: &str) {
        let content = stream::iter([Ok(Bytes::from_static(b"x"))]).boxed();
        self.dao().put(name, content).await.unwrap();
    }

    async fn put_old(&self, name: &str) {
        self.put(name).await;
        match self {
            Self::Memory(store) => store.grow_older(name, OLD),
            Self::Files(_, folder) => {
                let file = find(&folder.path().join("binaries"), name).unwrap();
                let file = std::fs::File::options().append(true).open(file).unwrap();
                file.set_modified(SystemTime::now() - OLD).unwrap();
            }
        }
    }

    async fn left(&self) -> BTreeSet<String> {
        self.dao().list().await.unwrap().into_iter().collect()
    }
}

fn find(folder: &Path, name: &str) -> Option<PathBuf> {
    let shards = std::fs::read_dir(folder).unwrap();
    let mut paths = shards.map(|shard| shard.unwrap().path().join(name));
    paths.find(|path| path.exists())
}

/// A sweep without pauses.
fn new_sweep() -> Sweep {
    let mut policy = SweepPolicy::default();
    policy.search_again_after = Duration::ZERO;
    policy.start_delay = Duration::ZERO;
    policy.round_interval = Duration::ZERO;
    Sweep::new(layout(), policy)
}

/// One round of a new sweep. `between` runs between its two searches, and says whether the server still
/// holds the singleton.
async fn round(
    store: &MemoryStore,
    objects: &Objects,
    between: impl Fn() -> bool + Sync,
) -> Result<u32, String> {
    let checks = AtomicU32::new(0);
    let is_holder = || checks.fetch_add(1, Ordering::Relaxed) == 0 || between();
    let sweeper = Sweeper::new(Arc::new(store.clone()), objects.dao());
    sweeper.round(&mut new_sweep(), &is_holder).await
}

/// Writes a record at once: a store in memory never waits.
fn write(store: &MemoryStore, key: Key, value: Content) {
    let transaction = Transaction::new(TransactionId("test".into())).create(key, value);
    let outcome = store.commit(transaction).now_or_never().unwrap();
    assert!(
        matches!(outcome, CommitOutcome::Committed { .. }),
        "{outcome:?}"
    );
}

fn binary(hashes: &[u8]) -> Content {
    let version = |n: &u8| BinaryVersion {
        hash: hash(*n),
        binary_type: BinaryType::Wheel,
        uploaded: Stamp(1),
        bytes: 1,
    };
    encode(&BinaryRecord {
        name: "b".into(),
        versions: hashes.iter().map(version).collect(),
        rest: Rest::new(),
    })
}

fn set<const N: usize>(names: [String; N]) -> BTreeSet<String> {
    names.into_iter().collect()
}

#[tokio::test]
async fn deletes_only_old_unreferenced_objects() {
    for objects in Objects::both() {
        let store = MemoryStore::new();
        write(&store, layout().binary("b"), binary(&[1, 2]));
        let place = JobContextRecord {
            context: ContextId::new("c"),
        };
        write(
            &store,
            layout().job_context(&JobId::new(JOB)),
            encode(&place),
        );
        let live = format!("{}-config-{JOB}", hash(9));
        for name in [&hash(1), &hash(2), &hash(3), &live, "result-gone", "notes"] {
            objects.put_old(name).await;
        }
        objects.put(&hash(4)).await;
        objects.put("result-young").await;
        let next = round(&store, &objects, || true).await;
        assert_eq!(next, Ok(2));
        let stay = [
            hash(1),
            hash(2),
            hash(4),
            live,
            "notes".into(),
            "result-young".into(),
        ];
        assert_eq!(objects.left().await, set(stay));
    }
}

/// A submission or an upload that was under way during the first scan.
#[tokio::test(flavor = "multi_thread")]
async fn renewed_between_scans_stays() {
    for objects in Objects::both() {
        let store = MemoryStore::new();
        for n in 1..=3 {
            objects.put_old(&hash(n)).await;
        }
        let dao = objects.dao();
        let deleted = round(&store, &objects, || {
            write(&store, layout().binary("b"), binary(&[1]));
            let content = stream::iter([Ok(Bytes::from_static(b"x"))]).boxed();
            let name = hash(2);
            let put = dao.put(&name, content);
            tokio::task::block_in_place(|| tokio::runtime::Handle::current().block_on(put))
                .unwrap();
            true
        });
        assert_eq!(deleted.await, Ok(1));
        assert_eq!(objects.left().await, set([hash(1), hash(2)]));
    }
}

#[tokio::test]
async fn lost_singleton_deletes_nothing() {
    let [objects, _] = Objects::both();
    objects.put_old(&hash(1)).await;
    assert_eq!(round(&MemoryStore::new(), &objects, || false).await, Ok(0));
    assert_eq!(objects.left().await, set([hash(1)]));
}

#[tokio::test]
async fn damage_or_outage_deletes_nothing() {
    let [objects, _] = Objects::both();
    objects.put_old(&hash(1)).await;
    for (key, named) in [
        (layout().binary("b"), "binary/b"),
        (layout().context(&ContextId::new("c")), "context/c"),
    ] {
        let store = MemoryStore::new();
        write(&store, key, "{".into());
        let aborted = round(&store, &objects, || true).await;
        let reason = aborted.unwrap_err();
        assert!(reason.contains(named), "{reason}");
    }
    let store = MemoryStore::new();
    store.set_away(true);
    let aborted = round(&store, &objects, || true).await;
    assert!(aborted.is_err());
    assert_eq!(objects.left().await, set([hash(1)]));
}

/// Limited rounds, one after the other, see every object and every record.
#[tokio::test]
async fn rounds_resume_and_read_all_pages() {
    let [objects, _] = Objects::both();
    let store = MemoryStore::new();
    let policy = SweepPolicy::default();
    let named = |n: usize| format!("{n:064x}");
    for n in 0..policy.page_records + 10 {
        let record = binary(&[]).replace("[]", &format!("[{}]", version(&named(n))));
        write(&store, layout().binary(&format!("b{n}")), record.into());
        objects.put_old(&named(n)).await;
    }
    for n in 0..policy.round_objects {
        objects.put_old(&format!("result-{n}")).await;
    }
    let sweeper = Sweeper::new(Arc::new(store), objects.dao());
    let mut sweep = new_sweep();
    let first = sweeper.round(&mut sweep, &|| true).await.unwrap() as usize;
    let second = sweeper.round(&mut sweep, &|| true).await.unwrap() as usize;
    assert!(first > 0 && second > 0, "{first} and {second}");
    assert_eq!(first + second, policy.round_objects);
    let stay: BTreeSet<String> = (0..policy.page_records + 10).map(named).collect();
    assert_eq!(objects.left().await, stay);
}

fn version(hash: &str) -> Content {
    encode(&BinaryVersion {
        hash: hash.to_owned(),
        binary_type: BinaryType::Wheel,
        uploaded: Stamp(1),
        bytes: 1,
    })
}

#[tokio::test]
async fn data_file_keeps_its_content() {
    for objects in Objects::both() {
        let store = MemoryStore::new();
        let [kept, orphan] = [1, 2].map(|n| format!("{}-{DATA_OBJECT}{n}", hash(1)));
        for name in [&kept, &orphan] {
            objects.put_old(name).await;
        }
        let file = DataRecord::new("name".into(), kept.clone(), 1, "user".into());
        write(&store, layout().data_files().child("1"), encode(&file));
        let swept = round(&store, &objects, || true).await;
        assert_eq!((swept, objects.left().await), (Ok(1), set([kept])));
    }
}

#[tokio::test]
async fn context_keeps_deleted_jar() {
    let [objects, _] = Objects::both();
    let store = MemoryStore::new();
    for n in 1..=2 {
        objects.put_old(&hash(n)).await;
    }
    let settings = serde_json::json!({"doyen": {"class-path": ["file:///a.jar", {"name": "b", "hash": hash(1)}]}});
    let context: ContextRecord = serde_json::from_value(serde_json::json!({
        "id": "c", "name": "etl", "settings": settings.to_string(), "adhoc": false, "user": "u",
        "state": "RUNNING", "started": 1,
    }))
    .unwrap();
    write(&store, layout().context(&context.id), encode(&context));
    assert_eq!(round(&store, &objects, || true).await, Ok(1));
    assert_eq!(objects.left().await, set([hash(1)]));
}

#[tokio::test]
async fn log_keeps_its_segments() {
    let [objects, _] = Objects::both();
    let store = MemoryStore::new();
    let [named, left_over] = [9, 5].map(|end| Segment::new(IntentNumber(1), 0, end));
    let stay = [named.object(JOB), "log-of_a_user".to_owned()];
    for name in stay.iter().chain([&left_over.object(JOB)]) {
        objects.put_old(name).await;
    }
    write(
        &store,
        layout().log(JOB),
        encode(&serde_json::json!({"segments": [named]})),
    );
    assert_eq!(round(&store, &objects, || true).await, Ok(1));
    assert_eq!(objects.left().await, set(stay));
}
