//! Backups and restores on stores in memory, disturbed at every store operation; and bad files.

use super::format::{Header, Trailer, Writer};
use super::*;
use async_trait::async_trait;
use bytes::Bytes;
use doyen_core::identity::{ClusterId, ContextId, JobId};
use doyen_core::jobs::recovery::{Marker, RepairOptions, Repaired};
use doyen_core::records::cluster::ClusterRecord;
use doyen_core::records::job::{JobRecord, JobState, Payload};
use doyen_core::records::layout::{Layout, cluster_key};
use doyen_core::records::restore::{Callbacks, SavedRecord, StartContexts, last_written};
use doyen_core::store::encode;
use doyen_core::store::key::Key;
use doyen_core::store::transaction::{
    CommitOutcome, Query, ReadOutcome, Transaction, TransactionId,
};
use doyen_core::time::Stamp;
use doyen_metadata::folders::FolderList;
use doyen_runtime::store::memory::{MemoryBinaries, MemoryStore};
use doyen_runtime::store::{BinaryDao, Changes, MetaDataDao};
use futures_util::{FutureExt, StreamExt, stream};
use serde_json::json;
use std::collections::{BTreeMap, BTreeSet};
use std::io::Read;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, LazyLock};
use std::time::Duration;
use tokio::runtime::Runtime;

static RUNTIME: LazyLock<Runtime> = LazyLock::new(|| Runtime::new().unwrap());

#[async_trait]
impl FolderList for World {
    async fn subfolders(&self, top: &Key) -> anyhow::Result<Vec<Key>> {
        let contents = self.store.contents();
        let top = format!("{top}/");
        let below = contents
            .records()
            .filter(|(key, _)| key.as_str().starts_with(&top));
        let folders: BTreeSet<Key> = below.filter_map(|(key, _)| key.folder()).collect();
        Ok(folders.into_iter().collect())
    }
}

#[derive(Clone, Default)]
struct World {
    store: Arc<MemoryStore>,
    binaries: Arc<MemoryBinaries>,
}

/// Lets something happen to a world right after its store has answered operation number `at`.
struct Disturbed {
    world: World,
    at: usize,
    operations: Arc<AtomicUsize>,
    event: fn(&World),
}

impl Disturbed {
    fn count<T>(&self, answer: T) -> T {
        if self.operations.fetch_add(1, Ordering::SeqCst) == self.at {
            (self.event)(&self.world);
        }
        answer
    }
}

#[warn(clippy::missing_trait_methods, reason = "a wrapper forwards all")]
#[async_trait]
impl MetaDataDao for Disturbed {
    async fn commit(&self, transaction: Transaction) -> CommitOutcome {
        self.count(self.world.store.commit(transaction).await)
    }

    async fn read(&self, query: Query) -> ReadOutcome {
        self.count(self.world.store.read(query).await)
    }

    async fn watch(&self) -> Changes {
        self.world.store.watch().await
    }

    async fn store_id(&self) -> Option<String> {
        None
    }

    fn trouble(&self) -> Option<String> {
        self.world.store.trouble()
    }

    fn full_disk(&self) -> Option<String> {
        self.world.store.full_disk()
    }

    fn losses(&self) -> Option<u64> {
        self.world.store.losses()
    }
}

fn layout() -> Layout {
    Layout::new(&ClusterId::new("old"))
}

fn job(state: JobState) -> JobRecord {
    let id = JobId::new("01900000-0000-7000-8000-000000000001");
    let mut job = JobRecord::new(id, ContextId::new("etl"), "etl", "Main", Stamp(1));
    job.result = state.is_final().then(|| Payload::Object("result".into()));
    JobRecord { state, ..job }
}

impl World {
    /// With a running job, a data file, and a record of an unknown kind with an object.
    fn new() -> Self {
        let world = Self::default();
        let layout = layout();
        let job = job(JobState::Running);
        let cluster = json!({"id": "old", "secret": "hunter2", "later": 7,
            "roster": {"generation": 1, "listed": []}});
        let file = json!({"name": "a", "object": "file", "bytes": 4, "user": "u"});
        world.put("file");
        world.put("unknown");
        world.commit(|empty| {
            empty
                .create(cluster_key(), encode(&cluster))
                .create(layout.job(&job.context, &job.id), encode(&job))
                .create(layout.data_files().child("1"), encode(&file))
                .create(layout.root().child("later/kind/1"), "not JSON".into())
        });
        world
    }

    fn put(&self, name: &'static str) {
        let content = stream::iter([Ok(Bytes::from(name))]).boxed();
        self.binaries
            .put(name, content)
            .now_or_never()
            .unwrap()
            .unwrap();
    }

    fn commit(&self, build: impl FnOnce(Transaction) -> Transaction) {
        let transaction = build(Transaction::new(TransactionId("test".into())));
        let outcome = self.store.commit(transaction).now_or_never();
        assert!(matches!(outcome, Some(CommitOutcome::Committed { .. })));
    }

    fn end_the_job_and_delete_the_file(&self) {
        let layout = layout();
        let job = job(JobState::Finished);
        self.put("result");
        self.commit(|empty| {
            empty
                .delete_any(layout.job(&job.context, &job.id))
                .create(layout.done(&job.id), encode(&job))
                .delete_any(layout.data_files().child("1"))
        });
        self.binaries
            .delete("file")
            .now_or_never()
            .unwrap()
            .unwrap();
    }

    fn site(&self) -> Site {
        Site {
            runtime: RUNTIME.handle().clone(),
            metadata: self.store.clone(),
            binaries: self.binaries.clone(),
            folders: Arc::new(self.clone()),
            store_kind: doyen_config::StoreKind::Embedded,
        }
    }

    /// The site, and its count of store operations.
    fn disturbed(&self, at: usize, event: fn(&Self)) -> (Site, Arc<AtomicUsize>) {
        let world = self.clone();
        let operations = Arc::<AtomicUsize>::default();
        let metadata = Arc::new(Disturbed {
            world,
            at,
            operations: operations.clone(),
            event,
        });
        let site = Site {
            metadata,
            ..self.site()
        };
        (site, operations)
    }

    fn cluster(&self) -> Option<ClusterRecord> {
        self.store.contents().get(&cluster_key())?.value.read().ok()
    }

    /// The records of its cluster by path, without the random id of that cluster.
    fn records(&self) -> BTreeMap<String, String> {
        let root = format!("c/{}/", self.cluster().unwrap().id);
        let contents = self.store.contents();
        let records = contents.records().filter(|(key, _)| **key != cluster_key());
        let path = |key: &Key| key.as_str().strip_prefix(&root).unwrap().to_owned();
        records
            .map(|(key, stored)| (path(key), stored.value.replace(&root, "")))
            .collect()
    }
}

fn backup_of(site: &Site) -> (Vec<u8>, Summary) {
    let mut file = Vec::new();
    let summary = create(site, Some(b"# tokens\n"), &mut file).unwrap();
    (file, summary)
}

/// Verifies `file`, and then restores what `second_pass` gives.
fn restore_from(site: &Site, file: &[u8], second_pass: &[u8]) -> anyhow::Result<Restored> {
    let options = RestoreOptions {
        contexts: StartContexts::default(),
        callbacks: Callbacks::default(),
        reuses_binaries: false,
        retention: Duration::from_secs(3_600),
    };
    restore(site, verify(file)?, second_pass, &options, |_| Ok(()))
}

fn plain(file: &[u8]) -> Vec<u8> {
    let mut plain = Vec::new();
    flate2::read::GzDecoder::new(file)
        .read_to_end(&mut plain)
        .unwrap();
    plain
}

/// Whenever a job ends and a file is deleted, the backup misses no job and no object.
#[test]
fn concurrent_changes_lose_nothing() {
    let mut outcomes = BTreeSet::new();
    for at in 0.. {
        let (site, operations) = World::new().disturbed(at, World::end_the_job_and_delete_the_file);
        let (file, summary) = backup_of(&site);
        assert_eq!(summary.problems, [""; 0], "at {at}");
        let new = World::default();
        restore_from(&new.site(), &file, &file).unwrap();
        let records = new.records();
        let objects = new.site().object_names().unwrap();
        let jobs = records
            .values()
            .filter_map(|value| serde_json::from_str::<JobRecord>(value).ok());
        let [job] = &jobs.collect::<Vec<_>>()[..] else {
            panic!("at {at}: {records:?}");
        };
        let has = |name: &str| objects.iter().any(|object| object == name);
        assert!(has("unknown") && records["later/kind/1"] == "not JSON");
        assert!(has("result") || job.result.is_none(), "at {at}");
        assert!(has("file") || !records.contains_key("data/1"), "at {at}");
        outcomes.insert((job.state.name(), records.contains_key("data/1")));
        if operations.load(Ordering::SeqCst) <= at {
            break;
        }
    }
    let expected = [("ERROR", true), ("ERROR", false), ("FINISHED", false)];
    assert!(outcomes.is_superset(&expected.into()), "{outcomes:?}");
}

#[test]
fn missing_object_is_reported() {
    let world = World::new();
    world
        .binaries
        .delete("file")
        .now_or_never()
        .unwrap()
        .unwrap();
    let (file, summary) = backup_of(&world.site());
    assert_eq!(
        summary.problems,
        ["data/1 names file, which the binary store lacks"]
    );
    assert_eq!(json!(verify(&file[..]).unwrap().summary), json!(summary));
}

#[test]
fn restore_renews_secret_and_keeps_ages() {
    let old = World::new();
    let new = World::default();
    std::thread::sleep(Duration::from_millis(5));
    let (file, _) = backup_of(&old.site());
    assert!(!String::from_utf8_lossy(&plain(&file)).contains("hunter2"));
    restore_from(&new.site(), &file, &file).unwrap();
    let cluster = new.cluster().unwrap();
    assert_eq!(
        (cluster.secret.0.len(), &cluster.rest["later"]),
        (64, &json!(7))
    );
    let age = |world: &World| {
        let key = Layout::new(&world.cluster().unwrap().id)
            .data_files()
            .child("1");
        last_written(world.store.contents().get(&key).unwrap())
    };
    assert_eq!(age(&new), age(&old));
}

#[test]
fn interrupted_restore_can_be_repeated() {
    let file = plain(&backup_of(&World::new().site()).0);
    let whole = World::default();
    restore_from(&whole.site(), &file, &file).unwrap();
    for length in (0..file.len()).step_by(7) {
        let new = World::default();
        let error = restore_from(&new.site(), &file, &file[..length])
            .unwrap_err()
            .to_string();
        assert!(
            error.contains("half restored") && new.cluster().is_none(),
            "{error}"
        );
        assert!(Marker::of(&new.site().read([cluster_key()]).unwrap()).is_some());
        restore_from(&new.site(), &file, &file).unwrap();
        assert_eq!(new.records(), whole.records());
        let content = new.binaries.get("file").now_or_never().unwrap().unwrap();
        let parts: Vec<Bytes> = content
            .map(|part| part.unwrap())
            .collect()
            .now_or_never()
            .unwrap();
        assert_eq!(parts.concat(), b"file");
    }
}

/// A lost response does not stop it.
#[test]
fn only_second_restore_stops_the_first() {
    let take_over = |world: &World| {
        let contents = world.store.contents();
        if let (Some(marker), None) = (contents.get(&cluster_key()), world.cluster()) {
            world.commit(|empty| empty.put_any(cluster_key(), marker.value.clone()));
        }
    };
    let (file, _) = backup_of(&World::new().site());
    let (site, operations) = World::default().disturbed(usize::MAX, |_| ());
    restore_from(&site, &file, &file).unwrap();
    for at in 0..operations.load(Ordering::SeqCst) - 1 {
        let (site, _) = World::default().disturbed(at, |world| world.store.lose_next_answer());
        restore_from(&site, &file, &file).unwrap();
        let (site, _) = World::default().disturbed(at, take_over);
        let error = restore_from(&site, &file, &file).err();
        let error = error.map(|error| error.to_string()).unwrap_or_default();
        assert_eq!(
            error.contains("another `doyen restore`"),
            at > 0,
            "at {at}: {error}"
        );
    }
}

#[test]
fn largest_records_are_restored() {
    let old = World::new();
    let new = World::default();
    for (number, bytes) in (0..300)
        .map(|_| 10)
        .chain([200_000, 261_990, 200_000])
        .enumerate()
    {
        let key = layout().root().child(&format!("large/{number:03}"));
        old.commit(|empty| empty.create(key, "x".repeat(bytes).into()));
    }
    let (file, _) = backup_of(&old.site());
    restore_from(&new.site(), &file, &file).unwrap();
    let large = |world: &World| {
        let mut records = world.records();
        records.retain(|path, _| path.starts_with("large/"));
        records
    };
    assert!(large(&new) == large(&old));
}

#[test]
fn truncated_or_changed_file_is_refused() {
    let (compressed, summary) = backup_of(&World::new().site());
    for file in [plain(&compressed), compressed] {
        for at in 1..file.len() {
            let error = verify(&file[..at]).err().unwrap().to_string();
            assert!(error.starts_with("is cut short"), "at {at}: {error}");
            let mut changed = file.clone();
            changed[at] ^= 0x10;
            // Some bytes of gzip, such as its time, are no content.
            if let Ok(verified) = verify(&changed[..]) {
                assert_eq!(verified.summary.checksum, summary.checksum);
                assert_eq!(plain(&changed), plain(&file), "at {at}");
            }
        }
        assert!(verify(&[&file[..], &file[..]].concat()[..]).is_err());
    }
}

#[test]
fn escaping_path_is_refused() {
    let header =
        json!({"release": "", "created": 0, "cluster": "c", "cluster_fields": {}, "store": ""});
    let header: Header = serde_json::from_value(header).unwrap();
    for path in [
        "../x",
        "/etc/x",
        "a/../../x",
        "..",
        "",
        "a//b",
        "a\nb/c",
        "a/=b/c",
    ] {
        let record = SavedRecord::new(path, Stamp(0), "{}".into());
        let line = serde_json::to_vec(&record).unwrap();
        for (kind, bytes) in [
            ("records", &line[..]),
            ("object", path.as_bytes()),
            ("later", b""),
        ] {
            let mut file = Vec::new();
            let mut writer = Writer::new(&mut file, &header).unwrap();
            writer.entry(kind, bytes).unwrap();
            writer.finish(&Trailer::default()).unwrap();
            let error = verify(&file[..]).err().unwrap().to_string();
            assert!(
                error.contains("entry 2 is invalid"),
                "{kind} {path}: {error}"
            );
        }
    }
}

fn repaired(world: &World) -> anyhow::Result<Repaired> {
    repair(&world.site(), &RepairOptions::default())
}

#[test]
fn competing_repairs_leave_one_cluster() {
    let whole = World::new();
    repaired(&whole).unwrap();
    for at in 0.. {
        let world = World::new();
        let (site, operations) = world.disturbed(at, |world| {
            std::thread::scope(|scope| drop(scope.spawn(|| repaired(world)).join().unwrap()));
        });
        let first = repair(&site, &RepairOptions::default());
        assert!(world.records().keys().eq(whole.records().keys()), "at {at}");
        assert_eq!(world.cluster().unwrap().rest["later"], 7);
        if operations.load(Ordering::SeqCst) <= at {
            assert_eq!(first.unwrap().copied.unwrap().contents.unfinished_jobs, 1);
            break;
        }
    }
}

/// It leaves an undamaged cluster alone.
#[test]
fn repair_lists_deleted_objects() {
    let world = World::new();
    RUNTIME.block_on(world.binaries.delete("file")).unwrap();
    let problems = repaired(&world).unwrap().problems;
    assert_eq!(
        problems,
        ["data/1 names file, which the binary store lacks"]
    );
    let cluster = world.cluster();
    assert!(
        repaired(&world)
            .unwrap_err()
            .to_string()
            .contains("--force")
    );
    assert_eq!(world.cluster(), cluster);
}

#[test]
fn repair_keeps_unreadable_record() {
    let world = World::new();
    world.commit(|empty| empty.create(layout().contexts().child("odd"), "[]".into()));
    assert!(repaired(&world).unwrap().problems[0].starts_with("context/odd"));
    assert_eq!(world.records()["unreadable/context/odd"], "[]");
    assert_eq!(world.cluster().unwrap().rest["former"], json!(["old"]));
}

#[test]
fn damaged_cluster_record_is_repaired() {
    let world = World::new();
    repaired(&world).unwrap();
    let cluster = world.cluster().unwrap();
    let mut damaged = json!(cluster);
    damaged["former"] = json!(1);
    world.commit(|empty| empty.put_any(cluster_key(), encode(&damaged)));
    assert_eq!(world.cluster(), None);

    let (file, summary) = backup_of(&world.site());
    let restored = World::default();
    assert!(summary.problems[0].contains("damaged field of the record `cluster`"));
    restore_from(&restored.site(), &file, &file).unwrap();
    let problems = repaired(&world).unwrap().problems;
    assert_eq!(problems[0], "the record `cluster` was damaged");
    assert_eq!(world.cluster().unwrap().rest["former"], json!([cluster.id]));
    for world in [&world, &restored] {
        assert_eq!(world.cluster().unwrap().rest["later"], 7);
        assert!(world.records().contains_key("data/1"));
    }

    world.commit(|empty| empty.put_any(cluster_key(), "{".into()));
    let refusal = create(&world.site(), None, Vec::<u8>::new()).err().unwrap();
    assert!(refusal.to_string().contains("doyen repair"));
    repaired(&world).unwrap();
    assert!(world.records().contains_key("data/1"));
}

#[test]
fn repair_does_not_guess_the_cluster() {
    let world = World::new();
    let other = Layout::new(&ClusterId::new("other")).pulse();
    world.commit(|empty| {
        empty
            .delete_any(cluster_key())
            .create(layout().pulse(), "{}".into())
            .create(other.clone(), "{}".into())
    });
    assert!(
        repaired(&world)
            .unwrap_err()
            .to_string()
            .contains("old, other")
    );
    let options = RepairOptions {
        cluster: Some(ClusterId::new("old")),
        ..RepairOptions::default()
    };
    repair(&world.site(), &options).unwrap();
    world.commit(|empty| empty.delete_any(other));
    assert!(world.records().contains_key("data/1"));
}
