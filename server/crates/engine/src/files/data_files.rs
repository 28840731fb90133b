//! How jobs get data files: they run `doyen data-file`, which asks their driver for a local copy.
//!
//! The driver listens on an abstract Unix socket, which needs no path and ends with the process. Every
//! process of the host can connect to that, so a request begins with a secret from the job's environment.
//! Request and response are one line of JSON each.
//!
//! The driver downloads a file once, checks its SHA-256, and shares the read-only copy between its
//! jobs. It removes the copy when the context ends, or about a minute after the file is deleted.

use crate::driver_setup::BinaryFetcher;
use crate::environment::DATA_FILES;
use anyhow::{anyhow, bail};
use async_trait::async_trait;
use doyen_core::identity::ContextId;
use doyen_core::jobs::relay::{FileRights, NamedFiles, Undecided};
use doyen_core::records::data::DataRecord;
use doyen_core::records::layout::Layout;
use doyen_core::store::decode;
use doyen_core::store::key::Key;
use doyen_core::store::transaction::{CommitOutcome, Query, ReadOutcome, Snapshot, Transaction};
use doyen_runtime::store::MetaDataDao;
use doyen_support::hex::random_secret;
use doyen_support::retry::RetryPolicy;
use doyen_support::task_runner::{TaskStore, run_task};
use std::collections::BTreeMap;
use std::fs::{self, Permissions};
use std::io::{self, BufRead, Write};
use std::os::linux::net::SocketAddrExt;
use std::os::unix::fs::PermissionsExt;
use std::os::unix::net::{self, SocketAddr};
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use subtle::ConstantTimeEq;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{UnixListener, UnixStream};
use tokio::sync::Semaphore;
use tokio::time::{sleep, timeout};

const REQUEST_BYTES_MAX: u64 = 8 * 1024;
const REQUEST_WITHIN: Duration = Duration::from_secs(30);
/// Further connections wait in the socket's backlog.
const CONNECTIONS_MAX: usize = 64;
/// How long a job waits for a metadata store that is unavailable: as long as the default lease.
const STORE_WITHIN: Duration = Duration::from_secs(180);
const RETRY_PAUSE: Duration = Duration::from_millis(250);
/// How often the copies of deleted files are removed, and how many records one read checks for that.
const PRUNE_INTERVAL: Duration = Duration::from_secs(60);
const PRUNE_KEYS: usize = 200;

/// The response as it is sent: the path of the copy, or the error.
type Response = Result<PathBuf, String>;

/// Who checks a job's right to a data file.
pub enum FileCheck {
    /// Uploads are not private.
    Nobody,
    /// The driver of this context.
    Driver(ContextId),
    /// The server through which the driver reads, if uploads are private there.
    Server,
}

/// A driver's copies of data files.
pub struct DataFiles {
    layout: Layout,
    metadata: Arc<dyn MetaDataDao>,
    fetcher: Arc<dyn BinaryFetcher>,
    /// It lies in the driver's temporary folder, which goes with the engine.
    folder: PathBuf,
    checked: FileCheck,
    /// The copies, by the keys of their records.
    copies: Mutex<BTreeMap<Key, PathBuf>>,
    /// Held during a download, so that jobs that start together fetch a file once.
    downloading: tokio::sync::Mutex<()>,
}

impl DataFiles {
    pub fn new(
        layout: Layout,
        metadata: Arc<dyn MetaDataDao>,
        fetcher: Arc<dyn BinaryFetcher>,
        folder: PathBuf,
        checked: FileCheck,
    ) -> Self {
        Self {
            layout,
            metadata,
            fetcher,
            folder,
            checked,
            copies: Mutex::default(),
            downloading: tokio::sync::Mutex::default(),
        }
    }

    /// Serves jobs from now on. Returns the value of their variable [`DATA_FILES`].
    pub fn serve(self) -> io::Result<String> {
        let name = format!("doyen-data-{}", uuid::Uuid::new_v4().simple());
        let listener = net::UnixListener::bind_addr(&SocketAddr::from_abstract_name(&name)?)?;
        listener.set_nonblocking(true)?;
        let files = Arc::new(self);
        let secret = random_secret()?;
        let address = format!("{name}/{secret}");
        tokio::spawn(Arc::clone(&files).accept(UnixListener::from_std(listener)?, secret.into()));
        tokio::spawn(async move {
            loop {
                sleep(PRUNE_INTERVAL).await;
                files.prune().await;
            }
        });
        Ok(address)
    }

    async fn accept(self: Arc<Self>, listener: UnixListener, secret: Arc<str>) {
        let connections = Arc::new(Semaphore::new(CONNECTIONS_MAX));
        while let Ok(permit) = Arc::clone(&connections).acquire_owned().await {
            let Ok((stream, _)) = listener.accept().await else {
                sleep(RETRY_PAUSE).await;
                continue;
            };
            let files = Arc::clone(&self);
            let secret = Arc::clone(&secret);
            tokio::spawn(async move {
                // A job that is gone needs no response.
                let _ = files.respond(stream, &secret).await;
                drop(permit);
            });
        }
    }

    async fn respond(&self, mut stream: UnixStream, secret: &str) -> io::Result<()> {
        let (reader, mut writer) = stream.split();
        let mut reader = BufReader::new(reader.take(REQUEST_BYTES_MAX));
        let mut line = String::new();
        timeout(REQUEST_WITHIN, reader.read_line(&mut line)).await??;
        let (shown, name): (String, String) = serde_json::from_str(&line)?;
        if !bool::from(shown.as_bytes().ct_eq(secret.as_bytes())) {
            return Ok(());
        }
        let response: Response = tokio::select! {
            biased;
            copy = self.copy(&name) => copy.map_err(|error| format!("{error:#}")),
            _ = reader.read_u8() => return Ok(()),
        };
        let line = serde_json::to_string(&response)? + "\n";
        writer.write_all(line.as_bytes()).await
    }

    async fn copy(&self, name: &str) -> anyhow::Result<PathBuf> {
        // One text for a missing file and a forbidden one, so that a job cannot tell them apart.
        let hint = match self.checked {
            FileCheck::Server => {
                ". If uploads are private, name another user's file in the job's configuration"
            }
            FileCheck::Driver(_) => {
                ". Uploads are private: name another user's file in the job's configuration"
            }
            FileCheck::Nobody => "",
        };
        let unknown = || anyhow!("Unknown file: {name}; GET /data lists the names{hint}");
        let key = self.layout.data_file(name).ok_or_else(unknown)?;
        let file = self.record(&key).await?.filter(|file| file.name == name);
        let file = file.ok_or_else(unknown)?;
        if let FileCheck::Driver(context) = &self.checked
            && !self.may_use(context, &key, &file).await?
        {
            return Err(unknown());
        }
        let path = self.folder.join(local_name(name));
        if path.is_file() {
            return Ok(path);
        }
        let download = async {
            let _alone = self.downloading.lock().await;
            if !path.is_file() {
                let fetched = self.fetcher.object(&file.object).await?;
                // The context's jobs share it.
                fs::set_permissions(&fetched, Permissions::from_mode(0o444))?;
                fs::create_dir_all(&self.folder)?;
                fs::rename(fetched, &path)?;
                self.copies().insert(key, path.clone());
            }
            io::Result::Ok(())
        };
        let downloaded = download.await;
        downloaded.map_err(|error| anyhow!("Failed to read file {name}: {error}"))?;
        Ok(path)
    }

    /// Whether the context or one of its unfinished jobs has the right to a file.
    async fn may_use(
        &self,
        context: &ContextId,
        key: &Key,
        file: &DataRecord,
    ) -> anyhow::Result<bool> {
        let files = [(key.clone(), file.clone())].into();
        let mut rights = FileRights::new(self.layout.clone(), context.clone(), files);
        let forbidden = run_task(&mut rights, self, |object| self.named_in(object)).await?;
        Ok(forbidden.is_empty())
    }

    async fn named_in(&self, object: String) -> NamedFiles {
        let fetch = async {
            let path = self.fetcher.object(&object).await?;
            let text = tokio::fs::read_to_string(&path).await;
            tokio::fs::remove_file(&path).await.and(text)
        };
        let text = fetch.await.map_err(|error| {
            Undecided::new(format!("cannot read the configuration of a job: {error}"))
        })?;
        Ok(self.layout.data_files_in(&text).into_keys().collect())
    }

    async fn read(&self, query: Query) -> anyhow::Result<Snapshot> {
        let mut retry = RetryPolicy::every(RETRY_PAUSE).within(STORE_WITHIN).start();
        loop {
            match self.metadata.read(query.clone()).await {
                ReadOutcome::Snapshot(found) => return Ok(found),
                ReadOutcome::Failed { .. } if retry.wait().await => {}
                ReadOutcome::Failed { reason } => {
                    bail!("the store is out of reach: {reason}");
                }
            }
        }
    }

    async fn record(&self, key: &Key) -> anyhow::Result<Option<DataRecord>> {
        let found = self.read(Query::keys([key.clone()])).await?;
        let stored = found.records.get(key);
        let file = stored.map(|stored| decode::<DataRecord>(key, "a data file", stored));
        let file = file.transpose().map_err(|error| anyhow!("{error}"))?;
        Ok(file.map(|file| file.value))
    }

    /// Removes the copies of files that were deleted.
    async fn prune(&self) {
        let keys: Vec<Key> = self.copies().keys().cloned().collect();
        for keys in keys.chunks(PRUNE_KEYS) {
            let read = self.metadata.read(Query::keys(keys.to_vec())).await;
            let ReadOutcome::Snapshot(found) = read else {
                return;
            };
            let deleted = keys.iter().filter(|key| !found.records.contains_key(key));
            for path in deleted.filter_map(|key| self.copies().remove(key)) {
                match fs::remove_file(&path) {
                    Err(error) if error.kind() != io::ErrorKind::NotFound => {
                        tracing::warn!(%error, ?path, "the copy of a deleted data file stays");
                    }
                    Ok(()) | Err(_) => {}
                }
            }
        }
    }

    fn copies(&self) -> MutexGuard<'_, BTreeMap<Key, PathBuf>> {
        self.copies.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Uses the same retries as every other read of data files.
#[async_trait]
impl TaskStore for DataFiles {
    async fn read_for_task(&self, query: Query) -> ReadOutcome {
        let failed = |error: anyhow::Error| ReadOutcome::Failed {
            reason: error.to_string(),
        };
        self.read(query)
            .await
            .map_or_else(failed, ReadOutcome::Snapshot)
    }

    async fn commit_for_task(&self, transaction: Transaction) -> CommitOutcome {
        self.metadata.commit(transaction).await
    }
}

/// A name that a JVM can open in any locale, and that Hadoop does not treat as a pattern or a
/// hidden file. The upload time in it keeps it unique.
fn local_name(name: &str) -> String {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '-' | '_');
    let plain = name.replace(|c| !is_plain(c), "_");
    match plain.starts_with(['.', '_']) {
        true => format!("file{plain}"),
        false => plain,
    }
}

/// Asks the driver of this process's job for a copy.
pub fn request(name: &str) -> anyhow::Result<PathBuf> {
    let address = std::env::var(DATA_FILES).unwrap_or_default();
    let Some((socket, secret)) = address.split_once('/') else {
        bail!("only a job can run this command ({DATA_FILES} is not set); use GET /data/<name>");
    };
    if name.len() > 1_024 {
        bail!("Unknown file: its name is too long");
    }
    let exchange = || -> io::Result<Response> {
        let mut stream = net::UnixStream::connect_addr(&SocketAddr::from_abstract_name(socket)?)?;
        stream.write_all((serde_json::to_string(&(secret, name))? + "\n").as_bytes())?;
        let mut line = String::new();
        io::BufReader::new(stream).read_line(&mut line)?;
        Ok(serde_json::from_str(&line)?)
    };
    let response = exchange().map_err(|error| {
        anyhow!("the job's driver does not respond ({error}); only its host has data files")
    })?;
    response.map_err(anyhow::Error::msg)
}
