//! How a driver gets binaries and spilled payloads, and where it puts large results.
//!
//! An acknowledged job waits without a limit for an unavailable binary store, as its result does
//! (J4). If the store is available but cannot return the object, the wait has a timeout.

use super::url::Downloader;
use crate::driver_setup::{BinaryFetcher, NotFetched, ResultStore};
use crate::host_fault::{self, copy_error_or};
use async_trait::async_trait;
use bytes::Bytes;
use doyen_core::records::job::{BinaryType, ClassPathEntry, JobError};
use doyen_core::store::key::escape;
use doyen_runtime::store::{BinaryDao, BinaryError, Reach};
use doyen_stores::binaries::cache::BinaryCache;
use doyen_stores::binaries::checked::name_of;
use doyen_stores::binaries::is_transient;
use doyen_support::retry::RetryPolicy;
use futures_util::StreamExt;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::AsyncWriteExt;
use tokio::time::Instant;

/// While the binary store is unavailable.
const RETRY: RetryPolicy = RetryPolicy::backoff(Duration::from_millis(250), Duration::from_secs(5));
/// How long an available store may fail to return an object, whose blocks may be lost.
const LOST_AFTER: Duration = Duration::from_secs(60);

/// Fetches through the host's cache of binaries.
pub struct Fetcher {
    binaries: Arc<dyn BinaryDao>,
    cache: BinaryCache,
    temporary: PathBuf,
    downloader: Downloader,
}

impl Fetcher {
    pub const fn new(
        binaries: Arc<dyn BinaryDao>,
        cache: BinaryCache,
        temporary: PathBuf,
        downloader: Downloader,
    ) -> Self {
        Self {
            binaries,
            cache,
            temporary,
            downloader,
        }
    }

    /// A class-path entry given as a URI: a file of this host, or one that is fetched.
    async fn by_uri(&self, entry: &ClassPathEntry) -> Result<PathBuf, JobError> {
        if !Downloader::takes(&entry.name) {
            return self.as_engine_user(local_file(entry)?).await;
        }
        if let Some(reason) = self.downloader.why_malformed(&entry.name) {
            let message = format!("{} cannot be fetched: {reason}", entry.name);
            return Err(JobError::new("java.net.MalformedURLException", message));
        }
        let fetched = self.downloader.download(&entry.name, &self.temporary).await;
        fetched.map_err(|error| {
            let message = format!("{} cannot be fetched: {error}", entry.name);
            copy_error_or("java.io.IOException", message, &error)
        })
    }

    /// With `doyen.engine-user`, a copy of a file that is made with that account's rights; else the file.
    async fn as_engine_user(&self, path: PathBuf) -> Result<PathBuf, JobError> {
        let Some(user) = doyen_auth::engine_user::current() else {
            return Ok(path);
        };
        let copy = async {
            let mut source = tokio::fs::File::from_std(user.open(&path)?);
            let temporary = tempfile::NamedTempFile::new_in(&self.temporary)?;
            let mut file = tokio::fs::File::from_std(temporary.reopen()?);
            tokio::io::copy(&mut source, &mut file).await?;
            let name = name_of("local", path.as_os_str().as_encoded_bytes());
            let to = self.temporary.join(name);
            temporary.persist(&to)?;
            io::Result::Ok(to)
        };
        copy.await.map_err(|error| {
            let message = format!("doyen.engine-user cannot read {}: {error}", path.display());
            copy_error_or("java.io.FileNotFoundException", message, &error)
        })
    }

    /// Downloads a whole object into a new file. An interrupted download leaves no file.
    async fn download(&self, name: &str) -> Result<PathBuf, BinaryError> {
        let mut content = self.binaries.get(name).await?;
        let temporary = tempfile::NamedTempFile::new_in(&self.temporary)?;
        let mut file = tokio::fs::File::from_std(temporary.reopen()?);
        while let Some(chunk) = content.next().await {
            file.write_all(&chunk?).await?;
        }
        file.flush().await?;
        let path = self.temporary.join(escape(name));
        temporary.persist(&path).map_err(|failed| failed.error)?;
        Ok(path)
    }
}

/// Retries without a limit while the store is unreachable, and for [`LOST_AFTER`] while it is
/// reachable. Also returns whether it had to wait.
async fn patiently<T, R>(
    binaries: &dyn BinaryDao,
    what: &str,
    get: impl Fn() -> R,
) -> (Result<T, BinaryError>, bool)
where
    R: Future<Output = Result<T, BinaryError>>,
{
    let mut retry = RETRY.start();
    let mut fails_since: Option<Instant> = None;
    let mut waited = false;
    loop {
        let error = match get().await {
            Err(BinaryError::Backend(error)) if is_transient(error.kind()) => error,
            other => return (other, waited),
        };
        if binaries.reach() == Reach::Reached {
            let since = fails_since.get_or_insert_with(Instant::now);
            if since.elapsed() >= LOST_AFTER {
                return (Err(BinaryError::Backend(error)), waited);
            }
        } else {
            fails_since = None;
        }
        tracing::warn!(%error, what, "a job waits for the binary store");
        tokio::time::sleep(retry.next_pause()).await;
        waited = true;
    }
}

#[async_trait]
impl BinaryFetcher for Fetcher {
    async fn fetch(&self, entry: &ClassPathEntry) -> Result<PathBuf, NotFetched> {
        let Some(hash) = &entry.hash else {
            return self.by_uri(entry).await.map_err(NotFetched::Refused);
        };
        let extension = match entry.binary_type {
            BinaryType::Jar => "jar",
            BinaryType::Egg => "egg",
            BinaryType::Wheel => "whl",
            BinaryType::Uri | BinaryType::Executable => "bin",
        };
        let binaries = self.binaries.as_ref();
        let fetched = patiently(binaries, &entry.name, || {
            self.cache.fetch(binaries, hash, extension)
        });
        let (fetched, waited) = fetched.await;
        fetched.map_err(|error| {
            if let (fault @ Some(_), BinaryError::Backend(cause)) =
                (host_fault::of_copy(&error), &error)
            {
                let message = format!("{} cannot be copied to the host: {cause}", entry.name);
                let error = JobError::new("java.io.IOException", message);
                return NotFetched::Refused(host_fault::tagged(fault, error));
            }
            let message = format!("{}: {error}", entry.name);
            let error = JobError::new("java.io.IOException", message);
            match waited {
                true => NotFetched::Failed(error),
                false => NotFetched::Refused(error),
            }
        })
    }

    async fn object(&self, name: &str) -> io::Result<PathBuf> {
        let (made, _) = patiently(self.binaries.as_ref(), name, || self.download(name)).await;
        made.map_err(io::Error::other)
    }
}

/// A file of this host.
fn local_file(entry: &ClassPathEntry) -> Result<PathBuf, JobError> {
    let path = entry
        .name
        .strip_prefix("file://")
        .or_else(|| entry.name.strip_prefix("file:"));
    // If jobs run under another account, only that account's rights may reveal which files exist.
    let is_checked_later = doyen_auth::engine_user::current().is_some();
    match path
        .map(PathBuf::from)
        .filter(|path| is_checked_later || path.is_file())
    {
        Some(path) => Ok(path),
        None => {
            let message = format!("{} is not a file on this host", entry.name);
            Err(JobError::new("java.io.FileNotFoundException", message))
        }
    }
}

/// Puts large results into the binary store.
pub struct Results(pub Arc<dyn BinaryDao>);

#[async_trait]
impl ResultStore for Results {
    async fn put(&self, name: &str, bytes: Bytes) -> io::Result<()> {
        let content = futures_util::stream::once(async move { Ok::<_, BinaryError>(bytes) });
        self.0
            .put(name, content.boxed())
            .await
            .map(|_| ())
            .map_err(|error| match &error {
                BinaryError::Backend(cause) => io::Error::new(cause.kind(), error),
                _ => io::Error::other(error),
            })
    }

    async fn remove(&self, name: &str) -> io::Result<()> {
        self.0.delete(name).await.map_err(io::Error::other)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use doyen_runtime::store::Content;
    use doyen_stores::binaries::hdfs::HdfsOptions;
    use std::sync::atomic::{AtomicUsize, Ordering};

    // These names are valid hashes too.
    const DENIED: &str = "dddddddddddddddddddddddddddddddd";
    const LOST: &str = "11111111111111111111111111111111";

    /// Fails twice in different ways, then returns its object. It never returns [`LOST`].
    struct FlakyStore {
        gets: AtomicUsize,
        reach: Reach,
    }

    #[async_trait]
    impl BinaryDao for FlakyStore {
        async fn put(&self, _: &str, _: Content) -> Result<u64, BinaryError> {
            Ok(0)
        }

        async fn get(&self, name: &str) -> Result<Content, BinaryError> {
            let unavailable = |kind| BinaryError::Backend(io::Error::new(kind, "no route"));
            let broken = Err(unavailable(io::ErrorKind::ConnectionAborted));
            let pieces = match (name, self.gets.fetch_add(1, Ordering::SeqCst)) {
                (DENIED, _) => return Err(unavailable(io::ErrorKind::PermissionDenied)),
                (LOST, _) => return Err(unavailable(io::ErrorKind::ConnectionAborted)),
                (_, 0) => return Err(unavailable(io::ErrorKind::ConnectionRefused)),
                (_, 1) => vec![Ok(Bytes::from_static(b"ha")), broken],
                _ => vec![Ok(Bytes::from_static(b"whole"))],
            };
            Ok(futures_util::stream::iter(pieces).boxed())
        }

        async fn delete(&self, _: &str) -> Result<(), BinaryError> {
            Ok(())
        }

        async fn list(&self) -> Result<Vec<String>, BinaryError> {
            Ok(Vec::new())
        }

        fn reach(&self) -> Reach {
            self.reach.clone()
        }
    }

    fn fetcher(folder: &tempfile::TempDir, reach: Reach) -> Fetcher {
        let temporary = folder.path().join("tmp");
        std::fs::create_dir(&temporary).unwrap();
        let cache = BinaryCache::open(&folder.path().join("cache"), 1024).unwrap();
        let gets = AtomicUsize::new(0);
        let downloader = Downloader::new(None, HdfsOptions::new(""));
        Fetcher::new(
            Arc::new(FlakyStore { gets, reach }),
            cache,
            temporary,
            downloader,
        )
    }

    #[tokio::test]
    async fn waits_for_outage_not_refusal() {
        let folder = tempfile::tempdir().unwrap();
        let fetcher = fetcher(&folder, Reach::Reached);
        let file = fetcher.object("config-1").await.unwrap();
        assert_eq!(std::fs::read(&file).unwrap(), b"whole");
        let files = std::fs::read_dir(&fetcher.temporary).unwrap().count();
        assert_eq!(files, 1, "nothing is left of what broke off");
        assert!(fetcher.object(DENIED).await.is_err());
    }

    /// Only if the store is available.
    #[tokio::test(start_paused = true)]
    async fn lost_object_fails_the_job() {
        let folder = tempfile::tempdir().unwrap();
        let begun = Instant::now();
        let lost = fetcher(&folder, Reach::Reached).object(LOST).await;
        assert!(lost.unwrap_err().to_string().contains("no route"));
        assert!((LOST_AFTER..2 * LOST_AFTER).contains(&begun.elapsed()));

        let folder = tempfile::tempdir().unwrap();
        let fetcher = fetcher(&folder, Reach::Lost("it is unavailable".to_owned()));
        let waits = tokio::time::timeout(100 * LOST_AFTER, fetcher.object(LOST));
        assert!(
            waits.await.is_err(),
            "it waits for a store that is unavailable"
        );
    }

    #[tokio::test(start_paused = true)]
    async fn refusal_becomes_failure_after_wait() {
        let folder = tempfile::tempdir().unwrap();
        let fetcher = fetcher(&folder, Reach::Reached);
        let entry = |hash: &str| ClassPathEntry {
            name: "quick".to_owned(),
            binary_type: BinaryType::Executable,
            hash: Some(hash.to_owned()),
        };
        let denied = fetcher.fetch(&entry(DENIED)).await.unwrap_err();
        assert!(matches!(denied, NotFetched::Refused(_)), "{denied:?}");
        let lost = fetcher.fetch(&entry(LOST)).await.unwrap_err();
        assert!(
            matches!(&lost, NotFetched::Failed(error) if error.message.contains("no route")),
            "{lost:?}"
        );
    }
}
