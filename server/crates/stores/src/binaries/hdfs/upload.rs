//! Writes a file to HDFS under a temporary name.
//!
//! A separate task writes, so that it can clean up after the caller has gone: a dropped writer of
//! the crate keeps its DataNodes busy forever.

use super::failure::{Failure, Kind};
use super::names::NameNodes;
use bytes::Bytes;
use doyen_runtime::store::{BinaryError, Content};
use doyen_support::retry::RetryPolicy;
use futures_util::StreamExt;
use hdfs_native::file::FileWriter;
use hdfs_native::{Client, HdfsError, WriteOptions};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::{Mutex, mpsc};
use tokio::time::timeout;

/// Files are for this user alone.
const FILE_MODE: u32 = 0o600;
/// Tries with two replicas after one with all; later ones have a single replica.
const TRIES_WITH_TWO: u32 = 6;
/// A try that lasts longer met a DataNode that hangs: two replicas would meet it again.
const SLOW: Duration = Duration::from_secs(1);
/// While a DataNode is dead, a file is one block if it can be: each new one may meet the dead one.
const ONE_BLOCK_BYTES: u64 = 4 * 1024 * 1024 * 1024;
/// An abandoned writer ends by itself after the crate's minute without an acknowledgement.
const ABANDONED: Duration = Duration::from_secs(150);
/// How often it is checked whether a file is closed, or complete.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// A closed file of the right length; deleted when dropped before it was published.
pub(super) struct ClosedFile {
    pub(super) file: Temporary,
    pub(super) length: u64,
    /// The replicas that it should have and has not.
    pub(super) replication: Option<u32>,
}

/// A path that is deleted when this is dropped.
pub(super) struct Temporary {
    names: Arc<NameNodes>,
    pub(super) path: String,
    pub(super) is_published: bool,
}

impl Drop for Temporary {
    fn drop(&mut self) {
        let Ok(runtime) = tokio::runtime::Handle::try_current() else {
            return;
        };
        if !self.is_published {
            let names = Arc::clone(&self.names);
            let path = std::mem::take(&mut self.path);
            // What cannot be deleted now is swept later.
            runtime.spawn(async move { names.delete(&path).await });
        }
    }
}

/// Writes the content, piece by piece, and closes the file.
pub(super) async fn write(
    names: &Arc<NameNodes>,
    mut content: Content,
    place: impl Fn(&Failure) -> BinaryError,
) -> Result<ClosedFile, BinaryError> {
    let (sender, pieces) = mpsc::channel(1);
    let mut writing = tokio::spawn(carry(Arc::clone(names), pieces));
    let limit = names.data_step();
    loop {
        // `None` ends the content. Without it, the task knows that this put was cancelled.
        let piece = content.next().await.transpose()?;
        let is_last = piece.is_none();
        match timeout(limit, sender.send(piece)).await {
            Ok(Ok(())) if !is_last => {}
            Ok(Ok(()) | Err(_)) => break,
            Err(_) => return Err(place(&Failure::stalled(limit))),
        }
    }
    match timeout(limit, &mut writing).await {
        Ok(Ok(written)) => written.map_err(|failure| place(&failure)),
        Ok(Err(panicked)) => Err(place(&Failure::new(Kind::Other, panicked.to_string()))),
        Err(_) => Err(place(&Failure::stalled(limit))),
    }
}

async fn carry(
    names: Arc<NameNodes>,
    mut pieces: mpsc::Receiver<Option<Bytes>>,
) -> Result<ClosedFile, Failure> {
    let given_up = || Failure::new(Kind::Other, "the upload was cancelled");
    let first = pieces.recv().await.ok_or_else(given_up)?;
    let mut next = match first {
        Some(_) => pieces.recv().await.ok_or_else(given_up)?,
        None => None,
    };
    let (mut file, replication) = begin(&names, first.unwrap_or_default(), next.is_none()).await?;
    while let Some(piece) = next.take() {
        let failed = match file.write(piece).await {
            Ok(()) => match pieces.recv().await {
                Some(piece) => {
                    next = piece;
                    None
                }
                None => Some(given_up()),
            },
            Err(error) => Some(Failure::of_data(error)),
        };
        if let Some(failure) = failed {
            file.abandon();
            return Err(failure);
        }
    }
    let (temporary, length) = file.close(&names).await?;
    Ok(ClosedFile {
        file: temporary,
        length,
        replication,
    })
}

/// Opens a file and writes the first bytes, which selects its DataNodes. The NameNode offers a dead
/// one for minutes, and the crate accepts it, so this retries under new names, with fewer replicas.
/// Returns the intended replication if the file has less. If these bytes are the whole content, as
/// is usual, it also closes the file, which can fail for the same reasons.
async fn begin(
    names: &Arc<NameNodes>,
    first: Bytes,
    is_whole: bool,
) -> Result<(Open, Option<u32>), Failure> {
    let begun = Instant::now();
    let normal = names.site.block_bytes;
    let mut replicas = None;
    let mut wanted = None;
    let mut block = normal;
    for number in 0.. {
        let tried = Instant::now();
        let mut file = Open::create(names, replicas, block).await?;
        let written = match file.write(first.clone()).await {
            Ok(()) if is_whole => file.end(names.call()).await,
            Ok(()) => file.sync(names.call()).await,
            Err(error) => Err(Failure::of_data(error)),
        };
        let Err(failure) = written else {
            return Ok((file, replicas.and(wanted)));
        };
        tracing::debug!(
            trouble = ?failure,
            ?replicas,
            "retrying an HDFS write with a new file"
        );
        if wanted.is_none() {
            let status = names.status(&file.temporary.path).await;
            match status {
                Ok(status) => wanted = status.replication,
                Err(failure) => {
                    file.abandon();
                    return Err(failure);
                }
            }
        }
        file.abandon();
        let no_room = matches!(failure.kind, Kind::Full | Kind::Quota);
        let is_node = matches!(failure.kind, Kind::DataNode) || failure.may_pass();
        if begun.elapsed() > names.data_step() || !(is_node || no_room && block != normal) {
            return Err(failure);
        }
        block = if no_room { normal } else { ONE_BLOCK_BYTES };
        let replicas_max = if number < TRIES_WITH_TWO && tried.elapsed() < SLOW {
            2
        } else {
            1
        };
        replicas = Some(wanted.unwrap_or(1).min(replicas_max));
    }
    Err(Failure::new(Kind::DataNode, "no DataNode accepts a block"))
}

/// A file that is being written.
struct Open {
    temporary: Temporary,
    writer: Arc<Mutex<FileWriter>>,
    length: u64,
    is_closed: bool,
}

impl Open {
    async fn create(
        names: &Arc<NameNodes>,
        replication: Option<u32>,
        block: u64,
    ) -> Result<Self, Failure> {
        let created = names.ask(|client| {
            // Each attempt has a new name: one whose response was lost holds its name and lease.
            let path = names.temporary();
            let mut options = WriteOptions::default()
                .permission(FILE_MODE)
                .block_size(block);
            options.replication = replication.or(names.site.replication);
            async move { Ok((client.create(&path, options).await?, path)) }
        });
        let (writer, path) = created.await?;
        Ok(Self {
            temporary: Temporary {
                names: Arc::clone(names),
                path,
                is_published: false,
            },
            writer: Arc::new(Mutex::new(writer)),
            length: 0,
            is_closed: false,
        })
    }

    async fn write(&mut self, piece: Bytes) -> hdfs_native::Result<()> {
        let written = self.writer.lock().await.write_bytes(piece).await?;
        self.length += u64::try_from(written).unwrap_or(0);
        Ok(())
    }

    /// Checks that all DataNodes of the block accept it, since any may be dead.
    async fn sync(&mut self, limit: Duration) -> Result<(), Failure> {
        let writer = Arc::clone(&self.writer);
        // Never dropped in the middle: the writer would forget its DataNodes, and keep them busy.
        let syncing = tokio::spawn(async move { writer.lock().await.hsync().await });
        match timeout(limit, syncing).await {
            // Of an erasure-coded folder, which has no such call.
            Ok(Ok(Ok(()) | Err(HdfsError::OperationFailed(_)))) => Ok(()),
            Ok(Ok(Err(error))) => Err(Failure::of_data(error)),
            Ok(Err(panicked)) => Err(Failure::new(Kind::Other, panicked.to_string())),
            Err(_) => Err(Failure::stalled(limit)),
        }
    }

    /// Ends the last block, which its DataNodes sync, and closes the file.
    async fn end(&mut self, limit: Duration) -> Result<(), Failure> {
        let ended = timeout(limit, async { self.writer.lock().await.close().await }).await;
        ended
            .map_err(|_| Failure::stalled(limit))?
            .map_err(Failure::of_data)?;
        self.is_closed = true;
        Ok(())
    }

    /// Closes the file, and checks that it is complete.
    async fn close(mut self, names: &NameNodes) -> Result<(Temporary, u64), Failure> {
        let path = &self.temporary.path.clone();
        if !self.is_closed && self.end(names.data_step()).await.is_err() {
            // The answer may be lost and the file closed; else the NameNode closes it now.
            let recover = |client: Client| async move { client.recover_lease(path).await };
            until(names, recover).await?;
        }
        // A close after a failure may succeed with a part of the file, or with none.
        let found = names.status(path).await?.length;
        if u64::try_from(found) != Ok(self.length) {
            let said = format!("{found} of {} bytes arrived", self.length);
            return Err(Failure::new(Kind::DataNode, said));
        }
        // A NameNode may close a file before a DataNode has reported its last block
        // (`dfs.namenode.file.close.num-committed-allowed`): until then readers get it without that
        // block.
        let is_whole =
            |client: Client| async move { Ok(client.read(path).await?.file_length() == found) };
        until(names, is_whole).await?;
        Ok((self.temporary, self.length))
    }

    /// Releases the DataNodes, then deletes the file.
    fn abandon(mut self) {
        tokio::spawn(async move {
            let _ = self.end(ABANDONED).await;
            drop(self.temporary);
        });
    }
}

/// Polls the NameNode until the answer is `true`, for at most the timeout of one request. A
/// NameNode that keeps answering `false` is healthy, and waits for a DataNode.
async fn until<F: Future<Output = hdfs_native::Result<bool>>>(
    names: &NameNodes,
    question: impl Fn(Client) -> F,
) -> Result<(), Failure> {
    let mut retry = RetryPolicy::every(POLL_INTERVAL)
        .within(names.call())
        .start();
    while !names.ask(&question).await? {
        if !retry.wait().await {
            return Err(Failure::stalled(names.call()));
        }
    }
    Ok(())
}
