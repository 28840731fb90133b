//! Binaries as files. They have no messages: a paused process holds a lock, an upload or a download.
//! A put that conflicts with the lock must fail: the holder may delete the file when it resumes.

use super::operations::{Client, ObjectOperation, Objects};
use ObjectOperation::{Put, PutAgain, PutInParts};
use bytes::Bytes;
use doyen_stores::binaries::checked::name_of;
use doyen_stores::binaries::files::FileBinaries;
use futures_util::future::join_all;
use futures_util::{StreamExt, stream};
use std::fs::{self, File};
use std::time::Duration;
use tokio::sync::oneshot;
use tokio::time::timeout;

/// The 10 s for which a put waits, and what a busy machine adds.
const LIMIT: Duration = Duration::from_secs(40);

#[derive(Clone, Copy, Debug)]
enum Lock {
    Shared,
    Exclusive,
}

async fn check(operation: ObjectOperation, lock: Lock, is_damaged: bool) {
    let folder = tempfile::tempdir().unwrap();
    let name = name_of("object", &[7; 10]);
    let client = Objects::new(FileBinaries::open(folder.path()).unwrap(), &name, 0);
    let (began, has_begun) = oneshot::channel();
    let half = stream::once(async {
        began.send(()).unwrap();
        Ok(Bytes::from_static(&[7; 5]))
    });
    let mut upload = client
        .store
        .put(&name, half.chain(stream::pending()).boxed());
    tokio::select! {
        ended = &mut upload => panic!("{ended:?}"),
        _ = has_begun => {}
    }
    let client = Objects {
        binary: Some(name.clone()),
        ..Objects::new(FileBinaries::open(folder.path()).unwrap(), &name, 0)
    };
    client.run(Put).await.unwrap();
    let _download = client.store.get(&name).await.unwrap();
    let shards = fs::read_dir(folder.path().join("binaries")).unwrap();
    let mut paths = shards.map(|shard| shard.unwrap().path().join(&name));
    let path = paths.find(|path| path.exists()).unwrap();
    if is_damaged {
        fs::write(&path, "damaged").unwrap();
    }
    let holder = File::open(&path).unwrap();
    match lock {
        Lock::Shared => holder.lock_shared().unwrap(),
        Lock::Exclusive => holder.lock().unwrap(),
    }
    let case = format!("{operation:?}, {lock:?}, damaged: {is_damaged}");
    let outcome = timeout(LIMIT, client.run(operation)).await.expect(&case);
    let conflicts = is_damaged || matches!(lock, Lock::Exclusive);
    if conflicts && matches!(operation, Put | PutInParts | PutAgain) {
        assert!(outcome.expect_err(&case).contains("a stalled process"));
        // A sweep resumes.
        fs::remove_file(path).unwrap();
        client.work().await.expect(&case);
    } else {
        outcome.expect(&case);
    }
}

pub(super) async fn check_all() {
    let mut cases = Vec::new();
    for (operation, _) in Objects::OPERATIONS {
        for lock in [Lock::Shared, Lock::Exclusive] {
            cases.extend([false, true].map(|is_damaged| check(*operation, lock, is_damaged)));
        }
    }
    join_all(cases).await;
}
