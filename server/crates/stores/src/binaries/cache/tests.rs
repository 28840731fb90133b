//! The cache in front of a store that counts its downloads.

use super::*;
use async_trait::async_trait;
use bytes::Bytes;
use doyen_runtime::store::memory::MemoryBinaries;
use doyen_runtime::store::{Content, ObjectPage, Reach};
use futures_util::{StreamExt, stream};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use tempfile::TempDir;

#[derive(Clone, Default)]
struct Counting {
    store: MemoryBinaries,
    gets: Arc<AtomicUsize>,
    /// The disk is full while this file is there.
    full: Option<PathBuf>,
}

#[warn(clippy::missing_trait_methods, reason = "a wrapper forwards all")]
#[async_trait]
impl BinaryDao for Counting {
    async fn put(&self, name: &str, content: Content) -> Result<u64, BinaryError> {
        self.store.put(name, content).await
    }

    async fn get(&self, name: &str) -> Result<Content, BinaryError> {
        self.gets.fetch_add(1, Ordering::SeqCst);
        if self.full.as_ref().is_some_and(|path| path.exists()) {
            return Err(io::Error::from(io::ErrorKind::StorageFull).into());
        }
        self.store.get(name).await
    }

    async fn delete(&self, name: &str) -> Result<(), BinaryError> {
        self.store.delete(name).await
    }

    async fn list(&self) -> Result<Vec<String>, BinaryError> {
        self.store.list().await
    }

    async fn page(&self, after: Option<&str>) -> Result<ObjectPage, BinaryError> {
        self.store.page(after).await
    }

    async fn delete_older(&self, name: &str, age: Duration) -> Result<bool, BinaryError> {
        self.store.delete_older(name, age).await
    }

    fn reach(&self) -> Reach {
        self.store.reach()
    }
}

/// Stores a text and gives its hash.
async fn stored(dao: &dyn BinaryDao, text: &str) -> String {
    let hash = hex(&Sha256::digest(text.as_bytes()));
    let content = stream::iter([Ok(Bytes::from(text.to_owned()))]).boxed();
    dao.put(&hash, content).await.unwrap();
    hash
}

fn cache(folder: &TempDir, bytes_max: u64) -> BinaryCache {
    BinaryCache::open(folder.path(), bytes_max).unwrap()
}

fn files(folder: &TempDir) -> Vec<PathBuf> {
    let mut files = cached(folder.path()).unwrap();
    files.sort();
    files.into_iter().map(|(_, _, path)| path).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn concurrent_callers_download_once() {
    let folder = tempfile::tempdir().unwrap();
    let dao = Counting::default();
    let hash = stored(&dao, "a jar").await;
    let cache = Arc::new(cache(&folder, 1_000));
    let callers: Vec<_> = (0..16)
        .map(|_| {
            let cache = cache.clone();
            let dao = dao.clone();
            let hash = hash.clone();
            tokio::spawn(async move { cache.fetch(&dao, &hash, "jar").await.unwrap() })
        })
        .collect();
    for caller in callers {
        let path = caller.await.unwrap();
        assert_eq!(fs::read_to_string(&path).unwrap(), "a jar");
        assert_eq!(path, folder.path().join(format!("{hash}.jar")));
    }
    assert_eq!(dao.gets.load(Ordering::SeqCst), 1);
}

#[tokio::test]
async fn full_disk_evicts_cached_files() {
    let folder = tempfile::tempdir().unwrap();
    let mut dao = Counting::default();
    let old = stored(&dao, "old").await;
    let new = stored(&dao, "new").await;
    let cache = cache(&folder, 1_000);
    dao.full = Some(cache.fetch(&dao, &old, "jar").await.unwrap());
    let path = cache.fetch(&dao, &new, "jar").await.unwrap();
    assert_eq!(files(&folder), [path]);
}

#[test]
fn folder_is_judged_behind_links() {
    use std::os::unix::fs::{PermissionsExt, symlink};
    let folder = tempfile::tempdir().unwrap();
    let real = folder.path().join("private");
    let link = folder.path().join("cache");
    fs::create_dir(&real).unwrap();
    symlink(&real, &link).unwrap();
    let cache = BinaryCache::open(&link, 1_000).unwrap();
    assert_eq!(cache.folder, fs::canonicalize(&real).unwrap());
    fs::set_permissions(&real, fs::Permissions::from_mode(0o777)).unwrap();
    let refused = BinaryCache::open(&link, 1_000).unwrap_err().to_string();
    assert!(refused.contains("spark.jobserver.daorootdir"), "{refused}");
}

#[test]
fn foreign_link_is_not_followed() {
    let ours = rustix::process::getuid().as_raw();
    assert!(may_lead_us(0) && may_lead_us(ours) && !may_lead_us(ours + 1));
}

#[test]
#[ignore = "needs Root"]
fn cache_behind_foreign_link_is_refused() {
    let folder = tempfile::tempdir().unwrap();
    let real = folder.path().join("private");
    let link = folder.path().join("cache");
    fs::create_dir(&real).unwrap();
    std::os::unix::fs::symlink(&real, &link).unwrap();
    std::os::unix::fs::lchown(&link, Some(1), None).expect("remedy: run the tests as root");
    let refused = BinaryCache::open(&link.join(""), 1_000).unwrap_err();
    assert!(refused.to_string().contains("another user"), "{refused}");
    assert_eq!(fs::read_dir(&real).unwrap().count(), 0, "nothing is made");
}

#[tokio::test]
async fn file_from_another_process_is_reused() {
    let folder = tempfile::tempdir().unwrap();
    let dao = Counting::default();
    let hash = stored(&dao, "an egg").await;
    for _ in 0..2 {
        cache(&folder, 1_000)
            .fetch(&dao, &hash, "egg")
            .await
            .unwrap();
    }
    assert_eq!(dao.gets.load(Ordering::SeqCst), 1);
}

#[tokio::test]
async fn damaged_object_leaves_nothing() {
    let folder = tempfile::tempdir().unwrap();
    let dao = Counting::default();
    let hash = "0".repeat(63) + "1";
    let content = stream::iter([Ok(Bytes::from_static(b"other"))]).boxed();
    dao.put(&hash, content).await.unwrap();
    let cache = cache(&folder, 1_000);
    let text = cache
        .fetch(&dao, &hash, "jar")
        .await
        .unwrap_err()
        .to_string();
    assert!(text.contains(&hash) && text.contains("damaged"), "{text}");
    let missing = cache.fetch(&dao, &"1".repeat(64), "jar").await;
    assert!(matches!(missing, Err(BinaryError::NotFound(_))));
    assert!(files(&folder).is_empty());
    let temporaries = fs::read_dir(folder.path().join(TEMPORARIES)).unwrap();
    assert_eq!(temporaries.count(), 0);
}

#[tokio::test]
async fn hash_without_leading_zeros() {
    let folder = tempfile::tempdir().unwrap();
    let dao = MemoryBinaries::new();
    let text = (0..).map(|n| n.to_string()).find(|text| {
        let digest = Sha256::digest(text.as_bytes());
        digest[0] == 0
    });
    let text = text.unwrap();
    let full = hex(&Sha256::digest(text.as_bytes()));
    let short = full.trim_start_matches('0');
    let content = stream::iter([Ok(Bytes::from(text.clone()))]).boxed();
    dao.put(short, content).await.unwrap();
    let path = cache(&folder, 1_000)
        .fetch(&dao, short, "whl")
        .await
        .unwrap();
    assert_eq!(fs::read_to_string(path).unwrap(), text);
}

/// Files that are not ours stay.
#[tokio::test]
async fn evicts_least_recently_used() {
    let folder = tempfile::tempdir().unwrap();
    let dao = MemoryBinaries::new();
    let foreign = folder.path().join("wordcount-20240305_101011_120.jar");
    fs::write(&foreign, "x".repeat(5_000)).unwrap();
    let cache = cache(&folder, 250);
    let mut paths = Vec::new();
    for (age, letter) in ["a", "b", "c"].into_iter().enumerate() {
        let hash = stored(&dao, &letter.repeat(80)).await;
        let path = cache.fetch(&dao, &hash, "jar").await.unwrap();
        let seconds = 100 - u64::try_from(age).unwrap();
        let file = File::options().append(true).open(&path).unwrap();
        file.set_modified(SystemTime::now() - Duration::from_secs(seconds))
            .unwrap();
        paths.push((hash, path));
    }
    assert_eq!(files(&folder).len(), 3);
    // The oldest is used again, so the second one is the least recently used.
    cache.fetch(&dao, &paths[0].0, "jar").await.unwrap();
    let hash = stored(&dao, &"d".repeat(80)).await;
    cache.fetch(&dao, &hash, "jar").await.unwrap();
    assert!(paths[0].1.exists() && !paths[1].1.exists() && paths[2].1.exists());
    assert!(foreign.exists());
    let large = stored(&dao, &"e".repeat(251)).await;
    let large = cache.fetch(&dao, &large, "jar").await.unwrap();
    assert_eq!(fs::read(&large).unwrap().len(), 251);
    assert!(paths.iter().all(|(_, path)| !path.exists()) && foreign.exists());
    cache.fetch(&dao, &hash, "jar").await.unwrap();
    assert!(!large.exists(), "what is above the limit goes first");
}

#[tokio::test]
async fn names_cannot_escape_the_folder() {
    let folder = tempfile::tempdir().unwrap();
    let dao = MemoryBinaries::new();
    let cache = cache(&folder, 1_000);
    let hash = "a".repeat(64);
    for (hash, extension) in [
        ("../../etc/passwd", "jar"),
        (hash.as_str(), "../x"),
        (hash.as_str(), ""),
        ("ABCDEFABCDEFABCDEFABCDEFABCDEFABCD", "jar"),
    ] {
        let refused = cache.fetch(&dao, hash, extension).await;
        assert!(
            matches!(refused, Err(BinaryError::Content(_))),
            "{hash} {extension}"
        );
    }
}
