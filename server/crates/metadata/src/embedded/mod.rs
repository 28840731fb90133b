//! The embedded store: one small `doyen store` process per data directory, and its clients.
//!
//! A paused process that holds a database's write lock blocks every other writer. So a single process
//! owns the SQLite file, and serves transactions, reads and events over a Unix socket. A client that
//! finds the socket dead starts that process, and a file lock admits only one. If it stops
//! responding, it is killed and started again.
//!
//! ```text
//! data-dir/store/          0700
//!   lock                   held (flock) by the store process, and names it
//!   socket                 0600
//!   meta.sqlite -wal -shm  the records
//!   store.log  .1 .2 .3    the store process's log, rotated
//! ```
//!
//! Each commit is synced before its response. Other designs were rejected:
//!
//! | alternative | why not |
//! | --- | --- |
//! | all processes open SQLite | when measured, 4 to 28 % of SIGSTOPs hit the holder of the write lock |
//! | LMDB | writers block behind a paused one without a timeout |
//! | redb, fjall | also single-process, and similarly fast; SQLite opens with common tools |
//! | the singleton holder serves the database | it would be unavailable exactly during a failover |

mod client;
mod connection;
mod database;
mod events;
mod folder;
#[doc(hidden)]
pub mod frame;
mod inspect;
mod link;
#[doc(hidden)]
pub mod listing;
mod log;
mod process;
mod serve;
mod worker;

pub use client::EmbeddedStore;
pub use database::FORMAT;
#[doc(hidden)]
pub use folder::refuse_network_file_system;
#[doc(hidden)]
pub use inspect::{inspect, serving_process};
pub use serve::{Ended, IDLE_EXIT, run_store, serve};

use std::path::{Path, PathBuf};

/// Why the embedded store cannot be opened or cannot continue. Nothing was changed.
#[derive(Debug, thiserror::Error)]
pub enum StoreError {
    /// The data directory may be shared by several hosts, but the store's process serves only one.
    #[error(
        "the embedded store is for one host, and `{path}` is on a network file system ({kind}): \
         set `doyen.data-dir` to a folder of a local disk, or `doyen.store` to a store that \
         several hosts can share"
    )]
    NetworkFileSystem {
        /// The data directory.
        path: PathBuf,
        /// The kind of file system.
        kind: &'static str,
    },
    /// A file or folder of the store cannot be used.
    #[error("`{path}` of the embedded store: {doing} failed: {source}; see `doyen.data-dir`")]
    File {
        /// The file or folder.
        path: PathBuf,
        /// The operation that failed.
        doing: &'static str,
        /// The system's error.
        source: std::io::Error,
    },
    /// A newer release wrote the data.
    #[error(
        "`{path}` has data format {found}, and this release knows formats up to {known}: run the \
         release that wrote it, or a newer one, or set another `doyen.data-dir`"
    )]
    NewerFormat {
        /// The database.
        path: PathBuf,
        /// Its format.
        found: i64,
        /// The newest format that this release knows.
        known: i64,
    },
    /// The database cannot be used, or is no longer reliable.
    #[error("the database `{path}` of the embedded store: {reason}")]
    Database {
        /// The database.
        path: PathBuf,
        /// SQLite's error.
        reason: String,
    },
}

impl StoreError {
    /// An error of a file operation.
    fn file(path: &Path, doing: &'static str) -> impl FnOnce(std::io::Error) -> Self {
        let path = path.to_owned();
        move |source| Self::File {
            path,
            doing,
            source,
        }
    }
}
