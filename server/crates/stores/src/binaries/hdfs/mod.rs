//! Binaries in HDFS, through the crate `hdfs-native`.
//!
//! ```text
//! <folder of the configuration>/
//!   doyen/objects/<escaped name>   the objects
//!   doyen/overflow/<x>/<y>/<same>  those that came while that folder was full
//!   doyen/tmp/<random>             what is being written
//!   <hash>                         binaries of the predecessor: read, never listed
//!   job_results/<job>              its results, the same
//! ```
//!
//! | behaviour of HDFS or the crate | how it is handled |
//! | --- | --- |
//! | the crate waits forever for a hung NameNode, even if the other one is active | `names.rs`: every request has a timeout, after which each NameNode is probed |
//! | the NameNode offers a dead DataNode for minutes, and the crate accepts it | `upload.rs`: retries with new names and fewer replicas, which are added later |
//! | a write that lost a DataNode needs a replacement, and fails without one | policy `NEVER`: the others continue |
//! | a close that fails may have closed the file; one that succeeds may have lost bytes | the lease is recovered, and the length compared |
//! | a dropped writer keeps its connections | a task ends each writer |
//! | `create` with `overwrite` takes a file from a live writer | every file has a random name until it is complete |
//! | reading past the end panics | reads stop at the file's length |
//! | the Kerberos library blocks its thread, for a minute if a KDC hangs | `apart.rs` beside this folder: dedicated threads |
//! | exceptions include their stack traces | `failure.rs`: one line, with the place and the remedy |
//!
//! | failure | effect |
//! | --- | --- |
//! | HDFS is unavailable at a server's start | the server is not ready until HDFS has answered |
//! | HDFS becomes unavailable later | the server stays ready; jobs with cached binaries and small results continue |
//! | blocks of a binary are lost or corrupt | a job that needs it fails after 60 s with HDFS's error |
//! | the NameNode restarts | uploads wait for at least 20 s, and then fail |
//! | a NameNode hangs | each request times out after 10 s, and is retried once |
//! | a DataNode dies, or hangs for 10 s | reads and uploads continue with the others; a single replica is written again |
//!
//! `objects` is full at `dfs.namenode.fs-limits.max-directory-items`, by default 1,048,576 files.
//! New files follow `dfs.replication` and `dfs.blocksize`. An open file counts a whole block for
//! each replica against a quota. The client delegates forwardable Kerberos tickets to the NameNode;
//! `kadmin.local modprinc -allow_forwardable PRINCIPAL` prevents that.
//!
//! spark-jobserver writes `<dir>/<hash>` in place, so a crash leaves a truncated file that looks
//! complete. Doyen renames a complete file into place, without overwriting. HDFS has no conditional
//! delete, so an old object is renamed away, checked again, and restored if an upload renewed it
//! meanwhile. Ages come from the NameNode's clock.

mod dial;
mod failure;
mod file;
mod folder;
mod login;
mod names;
mod properties;
#[doc(hidden)]
pub mod quota;
mod reach;
mod site;
mod store;
mod upload;

pub use file::read_file;
pub use folder::HdfsFolder;
pub use login::KeytabLogin;
pub use properties::{hive_properties, impersonating_users, yarn_properties};
pub use reach::ask;
pub use store::HdfsBinaries;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

/// How HDFS is reached.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HdfsOptions {
    /// `hdfs://HOST:PORT/FOLDER`, `hdfs://NAME-SERVICE/FOLDER`, or `/FOLDER` of Hadoop's default
    /// file system.
    pub dir: String,
    /// Where `core-site.xml` and `hdfs-site.xml` lie; `None`: `HADOOP_CONF_DIR`, else
    /// `HADOOP_HOME/etc/hadoop`.
    pub config_dir: Option<PathBuf>,
    /// The user without Kerberos; `None`: `HADOOP_USER_NAME`, else the user of this process.
    pub user: Option<String>,
    /// The Kerberos principal; `None`: that of the ticket cache.
    pub kerberos_principal: Option<String>,
    /// The key of the principal; `None`: its tickets are in the cache.
    pub kerberos_keytab: Option<PathBuf>,
    /// The timeout of one request to a NameNode.
    pub call_timeout: Duration,
}

impl HdfsOptions {
    /// The options for this folder, with the default timeout.
    #[must_use]
    pub fn new(dir: &str) -> Self {
        Self {
            dir: dir.to_owned(),
            config_dir: None,
            user: None,
            kerberos_principal: None,
            kerberos_keytab: None,
            call_timeout: Duration::from_secs(10),
        }
    }

    /// Validates the options without contacting HDFS.
    ///
    /// # Errors
    ///
    /// The first invalid option.
    pub fn check(&self) -> Result<(), HdfsConfigError> {
        site::Site::find(self).map(|_| ())
    }

    /// The variables of the environment on which Hadoop's files depend.
    #[doc(hidden)]
    pub fn environment(&self) -> BTreeMap<String, String> {
        let site = site::Site::find(self);
        site.map(|site| site.properties.environment)
            .unwrap_or_default()
    }

    /// What Hadoop's Java client needs to reach this HDFS as we do. It logs in with these two
    /// variables unless a Spark setting names another principal.
    #[doc(hidden)]
    pub fn environment_of_jobs(&self) -> BTreeMap<String, String> {
        let mut environment = self.environment();
        if let Some(principal) = &self.kerberos_principal {
            environment.insert("KRB5PRINCIPAL".to_owned(), principal.clone());
        }
        if let Some(keytab) = &self.kerberos_keytab {
            environment.insert("KRB5KEYTAB".to_owned(), keytab.display().to_string());
        }
        environment
    }

    /// Whether Hadoop's files require Kerberos.
    #[must_use]
    pub fn has_kerberos(&self) -> bool {
        site::Site::find(self).is_ok_and(|site| site.has_kerberos)
    }
}

/// Why the binary store in HDFS cannot be opened. No request was sent.
#[derive(Debug, thiserror::Error)]
pub enum HdfsConfigError {
    /// The folder's URL is malformed.
    #[error("`{dir}` is not an HDFS folder ({reason}): write e.g. hdfs://namenode:8020/doyen")]
    Dir {
        /// The configured value.
        dir: String,
        /// What is wrong.
        reason: String,
    },
    /// A file of Hadoop's configuration cannot be read.
    #[error("cannot read {path}: {reason}; see HADOOP_CONF_DIR")]
    File {
        /// The file.
        path: PathBuf,
        /// What is wrong.
        reason: String,
    },
    /// The client refuses the configuration.
    #[error("cannot create a client for {url}: {reason}; see the files in HADOOP_CONF_DIR")]
    Client {
        /// The HDFS.
        url: String,
        /// The client's error.
        reason: String,
    },
}
