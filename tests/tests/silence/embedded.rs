//! The embedded store.

use super::gate::{Cut, Gate, Part};
use super::harness::{Role, Site, check};
use super::operations::{LARGE, RecordOperation, Records};
use super::protocol::find;
use doyen::store::embedded::EmbeddedStore;
use doyen::store::zookeeper::Watched;
use doyen_core::store::key::Key;
use doyen_tests::cli;
use doyen_tests::fixtures::SOON;
use doyen_tests::running::ChildProcess;
use std::time::Duration;
use tempfile::TempDir;

struct Store {
    folder: TempDir,
    reads_large: bool,
}

impl Site for Store {
    type Client = Records;

    fn open(&self, gate: &mut Gate, _: Role, subject: &str) -> Records {
        // A driver sends what a server sends, and its watch.
        let watched = Watched::Part {
            records: Vec::new(),
            folder: Key::new("c").child(subject),
        };
        // This client can neither kill the store nor start another.
        let data_dir = gate.embedded(self.folder.path().to_owned());
        let store = EmbeddedStore::open_watching(&data_dir, "false".into(), watched);
        Records::new(store.unwrap().with_store_call(SOON), subject)
    }

    /// Folders are read from the database's file, where a reader blocks nobody.
    fn skips(&self, operation: RecordOperation) -> bool {
        operation == RecordOperation::Subfolders
            || (operation == RecordOperation::ReadLarge) != self.reads_large
    }

    fn closes_within(&self, cut: &Cut) -> Option<Duration> {
        let has_unread_response = find(&cut.message, format!("\"{LARGE}\"").as_bytes()).is_some();
        (cut.part != Part::Whole || has_unread_response).then_some(Duration::from_secs(10))
    }
}

pub(super) async fn check_small_operations() {
    check_store(false).await;
}

#[needs(Heavy)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_large_response() {
    check_store(true).await;
}

async fn check_store(reads_large: bool) {
    let folder = tempfile::tempdir().unwrap();
    let store = Store {
        folder,
        reads_large,
    };
    let mut command = cli::doyen("store --data-dir");
    command.arg(store.folder.path());
    let _process = ChildProcess::start(command, store.folder.path(), "process").unwrap();
    check("the embedded store", &store).await;
}
