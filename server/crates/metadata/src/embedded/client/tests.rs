//! Tests of the embedded store's client against its server.

use super::*;
use crate::embedded::serve;
use doyen_core::store::key::Key;
use doyen_core::store::transaction::TransactionId;
use futures_util::StreamExt;

const PATIENCE: Duration = Duration::from_secs(60);

async fn next_record(changes: &mut Changes) -> String {
    loop {
        let change = timeout(PATIENCE, changes.next()).await.unwrap().unwrap();
        if let Change::Record(key) = change {
            return key.to_string();
        }
    }
}

#[tokio::test]
async fn driver_gets_only_its_changes() {
    let folder = tempfile::tempdir().unwrap();
    let data_dir = folder.path().to_owned();
    let served = tokio::spawn(async move { serve(&data_dir, PATIENCE).await });
    let open = |watched| {
        let store = EmbeddedStore::open_watching(folder.path(), "false".into(), watched);
        store.unwrap().with_store_call(PATIENCE)
    };
    let server = open(Watched::All);
    let driver = open(Watched::Part {
        records: vec![Key::new("context/a")],
        folder: Key::new("job/a"),
    });
    // Once a read is answered, the store has the watch, which was sent before it.
    let read = driver.read(Query::default()).await;
    assert!(matches!(read, ReadOutcome::Snapshot(_)), "{read:?}");
    let mut all = server.watch().await;
    let mut own = driver.watch().await;
    for key in ["job/b/1", "context/a", "context/b", "job/a/2"] {
        let id = TransactionId(key.to_owned());
        let create = Transaction::new(id).create(Key::new(key), "{}".into());
        let outcome = server.commit(create).await;
        assert!(matches!(outcome, CommitOutcome::Committed { .. }));
        assert_eq!(next_record(&mut all).await, key);
    }
    assert_eq!(next_record(&mut own).await, "context/a");
    assert_eq!(next_record(&mut own).await, "job/a/2");
    served.abort();
}
