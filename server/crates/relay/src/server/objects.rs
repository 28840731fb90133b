//! Moves an object between a driver and the binary store, once the relay has allowed it.

use crate::wire::{Frame, ObjectError, Reader, Transfer, WORKING_INTERVAL, Writer, unexpected};
use doyen_core::jobs::relay::{NamedFiles, ObjectAccess, Undecided, job_of_result};
use doyen_core::records::layout::Layout;
use doyen_runtime::store::{BinaryDao, BinaryError, Reach};
use doyen_stores::binaries::checked::checked;
use doyen_stores::binaries::is_transient;
use futures_util::{StreamExt, TryStreamExt};
use serde::de::IgnoredAny;
use std::collections::BTreeSet;
use std::io::{self, BufReader, Seek};
use std::path::PathBuf;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::fs::File;
use tokio::io::{AsyncSeekExt, AsyncWriteExt};
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::timeout;
use tokio_util::io::ReaderStream;

/// The downloads of all drivers, and their uploads. More wait.
const TRANSFERS_MAX: usize = 64;
/// The uploads that go on to the store at once. S3's client holds a part of each in memory.
const PUTS_MAX: usize = 8;
/// An upload holds a place and a file for at most this long before it is complete.
const UPLOAD_TIMEOUT: Duration = Duration::from_secs(120);
/// After this long without a place, a driver is sent to another server.
const TURN_TIMEOUT: Duration = Duration::from_secs(10);
const SCAN_TIMEOUT: Duration = Duration::from_secs(30);
/// More than the end of a data file's name, which may lie across two pieces.
const OVERLAP_BYTES: usize = 64;
const PIECE_BYTES: usize = 256 << 10;

pub(super) struct Objects {
    binaries: Arc<dyn BinaryDao>,
    spool_dir: PathBuf,
    downloads: Semaphore,
    uploads: Semaphore,
    puts: Semaphore,
}

/// Waits for `work`, and shows the driver meanwhile that this server does not hang.
pub(super) async fn working<T>(
    writer: &mut Writer,
    work: impl Future<Output = T>,
) -> io::Result<T> {
    let mut work = pin!(work);
    loop {
        match timeout(WORKING_INTERVAL, &mut work).await {
            Ok(done) => return Ok(done),
            Err(_) => writer.send(&Transfer::Working).await?,
        }
    }
}

async fn turn<'a>(
    writer: &mut Writer,
    places: &'a Semaphore,
) -> Result<SemaphorePermit<'a>, ObjectError> {
    let place = working(writer, timeout(TURN_TIMEOUT, places.acquire())).await?;
    let busy = || ObjectError::Unreachable("this server is moving too many objects".to_owned());
    place.ok().and_then(Result::ok).ok_or_else(busy)
}

/// A result becomes a part of responses and callbacks as it is, so it must be one JSON value.
async fn require_json(file: File) -> Result<File, ObjectError> {
    let mut file = file.into_std().await;
    let check = tokio::task::spawn_blocking(move || {
        let parsed = serde_json::from_reader::<_, IgnoredAny>(BufReader::new(&file));
        parsed.map_err(|_| ObjectError::Content("a result must be JSON".to_owned()))?;
        file.rewind()?;
        Ok(File::from_std(file))
    });
    check.await.map_err(io::Error::other)?
}

impl Objects {
    pub(super) fn new(binaries: Arc<dyn BinaryDao>, spool_dir: PathBuf) -> Self {
        Self {
            binaries,
            spool_dir,
            downloads: Semaphore::new(TRANSFERS_MAX),
            uploads: Semaphore::new(TRANSFERS_MAX),
            puts: Semaphore::new(PUTS_MAX),
        }
    }

    pub(super) async fn transfer(
        &self,
        access: ObjectAccess,
        name: &str,
        bytes_max: u64,
        reader: &mut Reader,
        writer: &mut Writer,
    ) -> Result<(), ObjectError> {
        let failed = |error| self.error_of(error);
        match access {
            ObjectAccess::Get => {
                let _turn = turn(writer, &self.downloads).await?;
                let mut content = working(writer, self.binaries.get(name))
                    .await?
                    .map_err(failed)?;
                writer.send(&Transfer::Ready).await?;
                while let Some(piece) = working(writer, content.next()).await? {
                    writer.data(&piece.map_err(failed)?).await?;
                }
                Ok(())
            }
            ObjectAccess::Put => {
                let _turn = turn(writer, &self.uploads).await?;
                writer.send(&Transfer::Ready).await?;
                let file = timeout(UPLOAD_TIMEOUT, self.spool(reader, bytes_max)).await;
                let mut file = file.map_err(io::Error::from)??;
                let _turn = working(writer, self.puts.acquire()).await?;
                if job_of_result(name).is_some() {
                    file = working(writer, require_json(file)).await??;
                }
                let content = ReaderStream::with_capacity(file, PIECE_BYTES);
                let put = self
                    .binaries
                    .put(name, checked(name, content.err_into().boxed()));
                working(writer, put).await?.map(drop).map_err(failed)
            }
            ObjectAccess::Delete => working(writer, self.binaries.delete(name))
                .await?
                .map_err(failed),
            _ => Err(unexpected().into()),
        }
    }

    /// The data files that a spilled configuration names.
    pub(super) async fn scan(&self, layout: &Layout, name: &str) -> NamedFiles {
        let scan = async {
            let _turn = self.downloads.acquire().await;
            let mut content = self.binaries.get(name).await?;
            let mut named = BTreeSet::new();
            let mut text = Vec::new();
            while let Some(piece) = content.try_next().await? {
                text.drain(..text.len().saturating_sub(OVERLAP_BYTES));
                text.extend_from_slice(&piece);
                named.extend(
                    layout
                        .data_files_in(&String::from_utf8_lossy(&text))
                        .into_keys(),
                );
            }
            Ok(named)
        };
        let scanned = timeout(SCAN_TIMEOUT, scan).await;
        let scanned = scanned.unwrap_or_else(|late| Err(BinaryError::Backend(late.into())));
        scanned.map_err(|error| {
            Undecided::new(format!("cannot read the configuration of a job: {error}"))
        })
    }

    /// Takes the whole object first, so that a slow driver holds nothing of the store.
    async fn spool(&self, reader: &mut Reader, bytes_max: u64) -> Result<File, ObjectError> {
        let unwritten = |error: io::Error| {
            let text = format!("cannot write to {}: {error}", self.spool_dir.display());
            tracing::warn!("{text}");
            ObjectError::Transient(text)
        };
        let mut file = File::from_std(tempfile::tempfile_in(&self.spool_dir).map_err(unwritten)?);
        let mut left = bytes_max;
        loop {
            match reader.due().await? {
                Frame::Data(piece) => {
                    left = left.checked_sub(piece.len() as u64).ok_or_else(|| {
                        ObjectError::Content(format!("this object may have {bytes_max} bytes"))
                    })?;
                    file.write_all(&piece).await.map_err(unwritten)?;
                }
                Frame::Message(Transfer::End) => break,
                Frame::Message(_) => return Err(unexpected().into()),
            }
        }
        file.flush().await.map_err(unwritten)?;
        file.rewind().await.map_err(unwritten)?;
        Ok(file)
    }

    fn error_of(&self, error: BinaryError) -> ObjectError {
        match error {
            BinaryError::NotFound(_) => ObjectError::NotFound,
            BinaryError::Content(why) => ObjectError::Content(why),
            BinaryError::Backend(error) if !is_transient(error.kind()) => {
                ObjectError::Lasting(error.to_string())
            }
            BinaryError::Backend(error) => match self.binaries.reach() {
                Reach::Reached => ObjectError::Transient(error.to_string()),
                Reach::Lost(_) | Reach::NotYet(_) => ObjectError::Unreachable(error.to_string()),
            },
        }
    }
}
