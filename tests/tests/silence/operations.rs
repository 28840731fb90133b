//! Every operation of the stores' traits, and clients that run them.

use bytes::Bytes;
use doyen::store::folders::FolderList;
use doyen_core::store::key::Key;
use doyen_core::store::transaction::{
    CommitOutcome, Query, ReadOutcome, Transaction, TransactionId,
};
use doyen_runtime::store::{BinaryDao, BinaryError, MetaDataDao};
use futures_util::{StreamExt, TryStreamExt, stream};
use std::collections::BTreeSet;
use std::fmt::Debug;
use std::sync::Arc;
use std::time::Duration;

/// The folder and the object whose content does not fit into the buffers of a connection.
pub(super) const LARGE: &str = "large";
pub(super) const LARGE_BYTES: usize = 5 << 20;
/// A folder that no client adds to. A walk sends a message for each folder, so in one that grows with
/// each cut, the cut would never reach the last message.
const TREE: &str = "tree";
const RECORD_BYTES: usize = 200 << 10;

/// An error is the reason for another try.
pub(super) type Attempt = Result<(), String>;

pub(super) trait Client {
    type Operation: Copy + Debug + PartialEq + 'static;
    /// With the method of the store that each one calls. The first one connects.
    const OPERATIONS: &'static [(Self::Operation, &'static str)];

    /// Stores what the operation needs.
    async fn prepare(&self, operation: Self::Operation) -> Attempt;

    async fn run(&self, operation: Self::Operation) -> Attempt;

    /// What a silent client must not prevent: writing, and reading that back.
    async fn work(&self) -> Attempt;
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum RecordOperation {
    Connect,
    Commit,
    Read,
    ReadLarge,
    Subfolders,
}

pub(super) struct Records {
    pub(super) store: Arc<dyn MetaDataDao>,
    /// `None` if folders are not listed over a connection.
    pub(super) folders: Option<Arc<dyn FolderList>>,
    pub(super) key: Key,
    pub(super) value: String,
}

impl Records {
    pub(super) fn new(store: impl MetaDataDao, subject: &str) -> Self {
        Self::shared(Arc::new(store), subject)
    }

    pub(super) fn shared(store: Arc<dyn MetaDataDao>, subject: &str) -> Self {
        Self {
            store,
            folders: None,
            key: Key::new(format!("c/{subject}/record")),
            value: "{}".to_owned(),
        }
    }

    /// A refusal is a response too: the silent client's commit may have been carried out.
    async fn commit(&self, build: impl FnOnce(Transaction, Key) -> Transaction) -> Attempt {
        let empty = Transaction::new(TransactionId("silence".to_owned()));
        match self.store.commit(build(empty, self.key.clone())).await {
            CommitOutcome::Committed { .. } | CommitOutcome::Refused { .. } => Ok(()),
            failed => Err(format!("{failed:?}")),
        }
    }

    /// Returns the number of records.
    async fn read(&self, query: Query) -> Result<usize, String> {
        match self.store.read(query).await {
            ReadOutcome::Snapshot(found) => Ok(found.records.len()),
            ReadOutcome::Failed { reason } => Err(reason),
        }
    }

    async fn store_large(&self) -> Attempt {
        let key = |number: usize| Key::new(LARGE).child(&number.to_string());
        let last = LARGE_BYTES / RECORD_BYTES;
        if self.read(Query::keys([key(last)])).await? == 0 {
            let value = format!("\"{}\"", "x".repeat(RECORD_BYTES));
            for number in 0..=last {
                self.commit(|new, _| new.create(key(number), value.as_str().into()))
                    .await?;
            }
        }
        Ok(())
    }

    async fn store_tree(&self) -> Attempt {
        for path in ["a/record", "b/c/record"] {
            let key = Key::new(format!("{TREE}/{path}"));
            self.commit(|new, _| new.create(key, self.value.as_str().into()))
                .await?;
        }
        Ok(())
    }
}

impl Client for Records {
    type Operation = RecordOperation;
    const OPERATIONS: &'static [(RecordOperation, &'static str)] = &[
        (RecordOperation::Connect, "store_id watch"),
        (RecordOperation::Commit, "commit"),
        (RecordOperation::Read, "read"),
        (RecordOperation::ReadLarge, "read"),
        (RecordOperation::Subfolders, "subfolders all_below release"),
    ];

    async fn prepare(&self, operation: RecordOperation) -> Attempt {
        match operation {
            RecordOperation::ReadLarge => self.store_large().await,
            RecordOperation::Subfolders => self.store_tree().await,
            _ => Ok(()),
        }
    }

    async fn run(&self, operation: RecordOperation) -> Attempt {
        let own = Query::keys([self.key.clone()]);
        match operation {
            RecordOperation::Connect => {
                self.store.store_id().await.ok_or("the store has no id")?;
                self.store.watch().await.next().await;
                self.read(own).await.map(drop)
            }
            RecordOperation::Commit => {
                self.commit(|new, key| new.create(key, self.value.as_str().into()))
                    .await?;
                self.commit(|new, key| new.put_any(key, self.value.as_str().into()))
                    .await
            }
            RecordOperation::Read => self.read(own).await.map(drop),
            RecordOperation::ReadLarge => {
                let query = Query::default().with_folder(Key::new(LARGE));
                self.read(query.with_page(Key::new("c"), 1)).await.map(drop)
            }
            RecordOperation::Subfolders => {
                let folders = self.folders.as_ref().unwrap();
                let top = Key::new(TREE);
                let listed = folders.subfolders(&top).await;
                let listed = listed.and(folders.all_below(&top).await);
                folders.release().await;
                listed.map(drop).map_err(|error| error.to_string())
            }
        }
    }

    async fn work(&self) -> Attempt {
        self.run(RecordOperation::Commit).await?;
        match self.read(Query::keys([self.key.clone()])).await? {
            1 => Ok(()),
            _ => Err("the committed record is missing".to_owned()),
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ObjectOperation {
    Connect,
    Put,
    PutInParts,
    PutAgain,
    Get,
    Delete,
    DeleteOlder,
    List,
    Page,
}

pub(super) struct Objects {
    pub(super) store: Box<dyn BinaryDao>,
    pub(super) name: String,
    /// An upload of more than this takes several messages.
    pub(super) part_bytes: usize,
    /// Of a driver, which may not sweep, and reads only its job's binary: the name of that.
    pub(super) binary: Option<String>,
}

impl Objects {
    pub(super) fn new(store: impl BinaryDao, subject: &str, part_bytes: usize) -> Self {
        Self {
            store: Box::new(store),
            name: subject.to_owned(),
            part_bytes,
            binary: None,
        }
    }

    async fn put(&self, name: &str, bytes: usize) -> Result<u64, BinaryError> {
        let content = stream::iter([Ok(Bytes::from(vec![7; bytes]))]);
        self.store.put(name, content.boxed()).await
    }

    async fn get(&self, name: &str) -> Result<(), BinaryError> {
        let mut content = self
            .store
            .get(self.binary.as_deref().unwrap_or(name))
            .await?;
        while content.try_next().await?.is_some() {}
        Ok(())
    }
}

impl Client for Objects {
    type Operation = ObjectOperation;
    const OPERATIONS: &'static [(ObjectOperation, &'static str)] = &[
        (ObjectOperation::Connect, "delete"),
        (ObjectOperation::Put, "put"),
        (ObjectOperation::PutInParts, "put"),
        (ObjectOperation::PutAgain, "put"),
        (ObjectOperation::Get, "get"),
        (ObjectOperation::Delete, "delete"),
        (ObjectOperation::DeleteOlder, "delete_older"),
        (ObjectOperation::List, "list"),
        (ObjectOperation::Page, "page"),
    ];

    async fn prepare(&self, operation: ObjectOperation) -> Attempt {
        use ObjectOperation::{Delete, DeleteOlder, Get, PutAgain};
        let stored = match operation {
            _ if self.binary.is_some() => return Ok(()),
            PutAgain | Delete | DeleteOlder => self.put(&self.name, 10).await,
            Get if self.store.get(LARGE).await.is_err() => self.put(LARGE, LARGE_BYTES).await,
            _ => return Ok(()),
        };
        stored.map(drop).map_err(|error| error.to_string())
    }

    async fn run(&self, operation: ObjectOperation) -> Attempt {
        let Self { store, name, .. } = self;
        let outcome = match operation {
            ObjectOperation::Connect | ObjectOperation::Delete => store.delete(name).await,
            ObjectOperation::Put | ObjectOperation::PutAgain => self.put(name, 10).await.map(drop),
            ObjectOperation::PutInParts => self.put(name, self.part_bytes + 10).await.map(drop),
            ObjectOperation::Get => self.get(LARGE).await,
            ObjectOperation::DeleteOlder => {
                store.delete_older(name, Duration::ZERO).await.map(drop)
            }
            ObjectOperation::List => store.list().await.map(drop),
            ObjectOperation::Page => store.page(None).await.map(drop),
        };
        outcome.map_err(|error| error.to_string())
    }

    async fn work(&self) -> Attempt {
        self.run(ObjectOperation::Put).await?;
        self.get(&self.name)
            .await
            .map_err(|error| error.to_string())?;
        if self.binary.is_none() {
            self.run(ObjectOperation::DeleteOlder).await?;
        }
        self.run(ObjectOperation::Delete).await
    }
}

/// The methods that are not `async` ask no store.
#[test]
fn every_method_has_an_operation() {
    let sources = [
        include_str!("../../../runtime/src/store/mod.rs"),
        include_str!("../../../server/crates/metadata/src/folders.rs"),
    ];
    let declared: BTreeSet<&str> = sources
        .iter()
        .flat_map(|source| source.split("pub trait ").skip(1))
        .flat_map(|rest| rest.split_once("\n}").unwrap().0.split("async fn ").skip(1))
        .map(|rest| rest.split_once('(').unwrap().0)
        .collect();
    let of_records = Records::OPERATIONS.iter().map(|(_, methods)| *methods);
    let all = of_records.chain(Objects::OPERATIONS.iter().map(|(_, methods)| *methods));
    let listed: BTreeSet<&str> = all.flat_map(str::split_whitespace).collect();
    assert_eq!(listed, declared);
}
