//! Servers, stores and content of these tests.

use bytes::Bytes;
use doyen::storage::binaries::hdfs::{HdfsBinaries, HdfsOptions};
use doyen_runtime::store::{BinaryDao, BinaryError, Content};
use doyen_tests::services::hdfs;
use futures_util::{StreamExt, stream};
use std::fmt::Debug;
use std::time::{Duration, Instant};
use tokio::sync::oneshot;

/// The timeout of a response in these tests.
pub(crate) const CALL: Duration = Duration::from_secs(3);
/// The time limit of every failure: a few timeouts, and what a busy machine adds.
const ENDS_WITHIN: Duration = Duration::from_secs(40);
/// 64 pieces of this make 4 MiB.
const PIECE: usize = 64 * 1024;

/// HDFS with so many DataNodes.
pub(crate) async fn servers(datanodes: usize, has_standby: bool) -> hdfs::Hdfs {
    let options = hdfs::Options {
        datanodes,
        has_standby,
        ..Default::default()
    };
    started(options).await
}

/// The same with one DataNode and Kerberos.
pub(crate) async fn secured(identity: hdfs::Identity) -> hdfs::Hdfs {
    let options = hdfs::Options {
        kerberos: Some(identity),
        ..Default::default()
    };
    started(options).await
}

async fn started(options: hdfs::Options) -> hdfs::Hdfs {
    let started = hdfs::Hdfs::start(options, &mut |_| ()).await;
    started.unwrap_or_else(|error| panic!("no HDFS: {error:#}"))
}

pub(crate) fn options(servers: &hdfs::Hdfs, folder: &str) -> HdfsOptions {
    let mut options = HdfsOptions::new(&format!("{}{folder}", servers.url()));
    options.config_dir = Some(servers.config_dir());
    options.call_timeout = CALL;
    options
}

pub(crate) fn store(servers: &hdfs::Hdfs, folder: &str) -> HdfsBinaries {
    HdfsBinaries::open(options(servers, folder)).unwrap()
}

pub(crate) fn content(text: &str) -> Content {
    stream::iter([Ok(Bytes::from(text.to_owned()))]).boxed()
}

/// 8 MiB that pause in the middle. The receiver signals the pause, and the sender ends it.
pub(crate) fn halves(byte: u8) -> (Content, oneshot::Receiver<()>, oneshot::Sender<()>) {
    paused(byte, 64)
}

/// The same with this many pieces after the pause.
pub(crate) fn paused(
    byte: u8,
    rest: usize,
) -> (Content, oneshot::Receiver<()>, oneshot::Sender<()>) {
    let (middle, is_middle) = oneshot::channel();
    let (go_on, goes_on) = oneshot::channel();
    let half = move || stream::repeat_with(move || Ok(Bytes::from(vec![byte; PIECE]))).take(64);
    let pause = stream::once(async move {
        let _ = middle.send(());
        let _ = goes_on.await;
        Ok(Bytes::new())
    });
    let all = half().chain(pause).chain(half().take(rest)).boxed();
    (all, is_middle, go_on)
}

/// Whether an object is what [`halves`] makes.
pub(crate) async fn is_whole(store: &HdfsBinaries, name: &str, byte: u8) -> bool {
    let found = bytes(store, name).await.unwrap();
    found.len() == 128 * PIECE && found.iter().all(|found| *found == byte)
}

pub(crate) async fn bytes(store: &HdfsBinaries, name: &str) -> Result<Vec<u8>, BinaryError> {
    let mut content = store.get(name).await?;
    let mut whole = Vec::new();
    while let Some(piece) = content.next().await {
        whole.extend_from_slice(&piece?);
    }
    Ok(whole)
}

/// Stores an object of its name.
pub(crate) async fn keep(store: &HdfsBinaries, name: &str) {
    store.put(name, content(name)).await.unwrap();
    kept(store, &[name]).await;
}

/// These objects are there and whole.
pub(crate) async fn kept(store: &HdfsBinaries, names: &[&str]) {
    for name in names {
        assert_eq!(bytes(store, name).await.unwrap(), name.as_bytes());
    }
}

/// Nothing has this name, for any reader.
pub(crate) async fn absent(store: &HdfsBinaries, name: &str) {
    let found = bytes(store, name).await;
    assert!(matches!(found, Err(BinaryError::NotFound(_))), "{found:?}");
    let listed = store.list().await.unwrap();
    assert!(!listed.iter().any(|listed| listed == name), "{listed:?}");
}

/// Asserts that it fails in time, with all of these words.
pub(crate) async fn fails<T: Debug>(
    parts: &[&str],
    work: impl Future<Output = Result<T, BinaryError>>,
) {
    let begun = Instant::now();
    let text = work.await.unwrap_err().to_string();
    let took = begun.elapsed();
    eprintln!("after {took:?}: {text}");
    assert!(took < ENDS_WITHIN, "{took:?}: {text}");
    for part in parts {
        assert!(text.contains(part), "no `{part}` in: {text}");
    }
    assert!(!text.contains('\n') && !text.contains("\tat "), "{text}");
}

/// It ends in time; a failure, after which it may be done again, names the DataNodes.
pub(crate) async fn ends<T>(
    work: impl Future<Output = Result<T, BinaryError>>,
) -> Result<T, BinaryError> {
    let begun = Instant::now();
    let done = work.await;
    let took = begun.elapsed();
    assert!(took < ENDS_WITHIN, "{took:?}");
    if let Err(error) = &done {
        let text = error.to_string();
        eprintln!("after {took:?}: {text}");
        assert!(text.contains("DataNode"), "{text}");
    }
    done
}
