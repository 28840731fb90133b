//! Bodies arrive on the local disk, so that a slow sender holds no memory.

use super::{Limits, Pool, Share};
use crate::{Error, Overload};
use std::io;
use tokio::fs::File;
use tokio::io::{AsyncSeekExt, AsyncWriteExt};

/// A file without a name, which vanishes with its handle.
pub(crate) struct SpoolFile<'a> {
    limits: &'a Limits,
    file: File,
    disk: Share,
    /// What is left of the announced length.
    reserved: usize,
}

impl<'a> SpoolFile<'a> {
    pub(crate) async fn create(
        limits: &'a Limits,
        pool: &Pool,
        user: Option<&str>,
        length: Option<u64>,
    ) -> Result<Self, Error> {
        let reserved = usize::try_from(length.unwrap_or(0)).unwrap_or(usize::MAX);
        let disk = pool.take(user, reserved, limits.timeout).await;
        let disk = disk.ok_or(Overload::Spool.retry_after(1))?;
        let directory = limits.spool_dir.clone();
        let file = tokio::task::spawn_blocking(move || tempfile::tempfile_in(directory))
            .await
            .unwrap_or_else(|error| Err(io::Error::other(error)))
            .map_err(|error| limits.spool_failure(&error))?;
        Ok(Self {
            limits,
            file: File::from_std(file),
            disk,
            reserved,
        })
    }

    pub(crate) async fn write(&mut self, piece: &[u8]) -> Result<(), Error> {
        if !self
            .disk
            .try_grow(piece.len().saturating_sub(self.reserved))
        {
            return Err(Overload::Spool.retry_after(1));
        }
        self.reserved = self.reserved.saturating_sub(piece.len());
        let written = self.file.write_all(piece).await;
        written.map_err(|error| self.limits.spool_failure(&error))
    }

    /// The file, to be read from its beginning, and its share of the disk.
    pub(crate) async fn finish(mut self) -> Result<(File, Share), Error> {
        let failed = |error| self.limits.spool_failure(&error);
        self.file.flush().await.map_err(failed)?;
        self.file.rewind().await.map_err(failed)?;
        Ok((self.file, self.disk))
    }
}

impl Limits {
    pub(crate) fn spool_failure(&self, error: &io::Error) -> Error {
        let directory = self.spool_dir.display();
        let reason = format!(
            "the upload cannot be spooled in `{directory}`: {error}; make room there or make it writable"
        );
        tracing::error!(reason, "an upload could not be stored");
        Error::UploadFailed(reason)
    }
}
