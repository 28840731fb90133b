//! A data directory with its store, found and ended by its own pid.

use doyen::store::embedded::EmbeddedStore;
use doyen_core::store::key::Key;
use doyen_core::store::transaction::{
    CommitOutcome, Query, ReadOutcome, Snapshot, Transaction, TransactionId,
};
use doyen_runtime::store::MetaDataDao;
use procfs::ProcResult;
use procfs::process::Process;
use rustix::process::{Pid, Signal, kill_process};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};
use tempfile::TempDir;

/// How long an answer may take on the busiest machine.
const BUSY: Duration = Duration::from_secs(20);

/// A data directory; the store process that serves it at the end is killed with it.
pub(crate) struct Data {
    folder: TempDir,
}

impl Data {
    pub(crate) fn new() -> Self {
        Self {
            folder: tempfile::tempdir().unwrap(),
        }
    }

    pub(crate) fn path(&self) -> &Path {
        self.folder.path()
    }

    pub(crate) fn file(&self, name: &str) -> PathBuf {
        self.path().join("store").join(name)
    }

    /// A client with a long timeout, for guarantees that must hold on the busiest machine.
    pub(crate) fn patient(&self) -> EmbeddedStore {
        self.hasty_client().with_store_call(BUSY)
    }

    /// A client with a server's timeout, for tests of the outcomes after one.
    pub(crate) fn hasty_client(&self) -> EmbeddedStore {
        EmbeddedStore::open(self.path(), program()).unwrap()
    }

    /// The process that the lock file names.
    pub(crate) fn pid(&self) -> Option<Pid> {
        let text = std::fs::read_to_string(self.file("lock")).ok()?;
        let mark: serde_json::Value = serde_json::from_str(&text).ok()?;
        Pid::from_raw(i32::try_from(mark["pid"].as_i64()?).ok()?)
    }

    /// The resident memory of the store's process.
    pub(crate) fn resident_kib(&self) -> u64 {
        let status = process(self.pid().unwrap()).unwrap().status().unwrap();
        status.vmrss.unwrap()
    }

    pub(crate) fn signal(&self, signal: Signal) -> Pid {
        let pid = self.pid().unwrap();
        kill_process(pid, signal).unwrap();
        pid
    }
}

impl Drop for Data {
    fn drop(&mut self) {
        // Only a process whose command line names this folder is ours.
        let Some(pid) = self.pid() else { return };
        let words = process(pid).and_then(|process| process.cmdline());
        let line = words.unwrap_or_default().join(" ");
        if line.contains(self.path().to_str().unwrap()) {
            let _ = kill_process(pid, Signal::KILL);
        }
    }
}

pub(crate) fn program() -> PathBuf {
    PathBuf::from(env!("CARGO_BIN_EXE_doyen"))
}

/// Starts `doyen store` in the foreground of the test.
pub(crate) fn start(data_dir: &Path, more: &[&str]) -> Child {
    Command::new(program())
        .arg("store")
        .arg("--data-dir")
        .arg(data_dir)
        .args(more)
        .stdin(Stdio::null())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap()
}

pub(crate) fn process(pid: Pid) -> ProcResult<Process> {
    Process::new(pid.as_raw_nonzero().get())
}

pub(crate) fn alive(pid: Pid) -> bool {
    let stat = process(pid).and_then(|process| process.stat());
    stat.is_ok_and(|stat| stat.state != 'Z')
}

pub(crate) fn transaction(id: &str) -> Transaction {
    Transaction::new(TransactionId(id.to_owned()))
}

pub(crate) fn create(id: &str, key: &str) -> Transaction {
    transaction(id).create(Key::new(key), "{\"n\":1}".to_owned().into())
}

/// Retries a read until it succeeds: on a busy machine it may exceed the store timeout.
pub(crate) async fn snapshot(store: &EmbeddedStore, query: Query) -> Snapshot {
    let end = Instant::now() + BUSY;
    loop {
        match store.read(query.clone()).await {
            ReadOutcome::Snapshot(snapshot) => return snapshot,
            ReadOutcome::Failed { reason } => {
                assert!(Instant::now() < end, "no read within {BUSY:?}: {reason}");
            }
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

/// Commits until it is done; the outcome of each try must be one of *not done*.
pub(crate) async fn commit_at_last(store: &EmbeddedStore, key: &str) {
    let end = Instant::now() + BUSY;
    while Instant::now() < end {
        match store.commit(create("at-last", key)).await {
            CommitOutcome::Committed { .. } | CommitOutcome::Refused { .. } => return,
            CommitOutcome::Unknown | CommitOutcome::NotSent { .. } => {}
        }
    }
    panic!(
        "no commit within {BUSY:?}: {:?}",
        store.commit(create("x", "x")).await
    );
}

/// Polls a condition.
pub(crate) async fn until(what: &str, within: Duration, mut met: impl FnMut() -> bool) -> Duration {
    let start = Instant::now();
    while !met() {
        assert!(start.elapsed() < within, "not within {within:?}: {what}");
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    start.elapsed()
}
