//! The dependencies of a driver's launcher: access to the stores, and the server's defaults.

use super::keeper_client::KeeperCommand;
use super::lock::DriverLock;
use async_trait::async_trait;
use bytes::Bytes;
use doyen_core::identity::{ContextId, Incarnation};
use doyen_core::records::job::{ClassPathEntry, JobError};
use std::io;
use std::path::PathBuf;
use std::sync::Arc;

/// Why a binary is not on this host.
#[derive(Debug)]
pub enum NotFetched {
    /// Known at once: the submission is refused, and no job remains.
    Refused(JobError),
    /// Known after a wait. The submission may have been acknowledged, so the job fails.
    Failed(JobError),
}

impl From<NotFetched> for JobError {
    fn from(why: NotFetched) -> Self {
        match why {
            NotFetched::Refused(error) | NotFetched::Failed(error) => error,
        }
    }
}

/// Brings binaries and spilled payloads to this host.
#[async_trait]
pub trait BinaryFetcher: Send + Sync + 'static {
    /// A local file with the content of a class-path entry. It is read, never changed or moved, and
    /// must stay until the driver ends or its content was fetched again.
    ///
    /// # Errors
    /// Why the job cannot be loaded.
    async fn fetch(&self, entry: &ClassPathEntry) -> Result<PathBuf, NotFetched>;

    /// A local file with the content of an object of the binary store: a spilled configuration. It
    /// lies on the file system of the driver's folder and is the caller's own.
    ///
    /// # Errors
    /// The store's error.
    async fn object(&self, name: &str) -> io::Result<PathBuf>;
}

/// Where results that do not fit into a record go.
#[async_trait]
pub trait ResultStore: Send + Sync + 'static {
    /// Stores an object under this name; one that is there already is left as it is.
    ///
    /// # Errors
    /// The store's error. The write is retried, without a limit if the error's kind is that of a
    /// broken connection (J4).
    async fn put(&self, name: &str, bytes: Bytes) -> io::Result<()>;

    /// Removes an object, so that another one can take its name. By default it stays.
    ///
    /// # Errors
    /// The store's error.
    async fn remove(&self, _name: &str) -> io::Result<()> {
        Ok(())
    }
}

/// The server's defaults for settings that a context does not set.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EngineDefaults {
    /// `python.executable`.
    pub python: String,
    /// `spark.master`; empty leaves the choice to Spark's own files.
    pub spark_master: String,
}

impl Default for EngineDefaults {
    fn default() -> Self {
        Self {
            python: "python3".into(),
            spark_master: "local[*]".into(),
        }
    }
}

/// Everything that a driver's launcher needs.
pub struct DriverSetup {
    /// The data directory, absolute.
    pub data_dir: PathBuf,
    /// The context.
    pub context: ContextId,
    /// The driver's incarnation.
    pub incarnation: Incarnation,
    /// The driver's lock, held (E2).
    pub lock: DriverLock,
    /// How a keeper is started: this program with `keeper`.
    pub keeper: KeeperCommand,
    /// Where binaries come from.
    pub binaries: Arc<dyn BinaryFetcher>,
    /// Where large results go.
    pub results: Arc<dyn ResultStore>,
    /// The server's defaults.
    pub defaults: EngineDefaults,
}
