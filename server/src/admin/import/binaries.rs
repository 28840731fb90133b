//! Imports the newest version of a binary: the only one that a job can be started with.
//!
//! It keeps its upload time, so a later upload to Doyen stays the newest.

use super::report::Outcome;
use super::site::Site;
use super::source::{Error, OldBinary, Result};
use super::target::{Target, record};
use doyen_core::records::job::{BINARY_VERSIONS_MAX, BinaryRecord, BinaryVersion};
use doyen_core::store::{Versioned, encode};
use doyen_runtime::store::{BinaryError, Content};
use doyen_support::hex::hex;
use futures_util::{StreamExt, TryStreamExt};
use sha2::{Digest, Sha256};
use std::io::{self, Seek, Write};
use tokio_util::io::ReaderStream;

const READ_BYTES: usize = 256 * 1024;

pub(super) async fn import(site: &Site, target: &Target, name: &str) -> Result<Outcome> {
    let Some(binary) = site.metadata.binary(name).await? else {
        return Ok(Outcome::Gone);
    };
    let key = target.layout.binary(name);
    let mut copied: Option<BinaryVersion> = None;
    loop {
        let existing = record::<BinaryRecord>(&target.read([key.clone()]).await?, &key)?;
        let newest = existing.as_ref().and_then(|old| old.value.versions.first());
        if newest.is_some() && newest == copied.as_ref() {
            return Ok(Outcome::Imported);
        }
        // Also what was uploaded to Doyen since stays the newest.
        if newest.is_some_and(|newest| newest.uploaded >= binary.uploaded) {
            return Ok(Outcome::Present);
        }
        let version = match copied.take() {
            Some(version) => version,
            None => copy(site, target, name, &binary)
                .await
                .map_err(with_remedy)?,
        };
        let (mut changed, guard) = match existing {
            Some(Versioned { value, version, .. }) => (value, Some(version)),
            None => (BinaryRecord::default(), None),
        };
        name.clone_into(&mut changed.name);
        changed.versions.insert(0, version.clone());
        changed.versions.truncate(BINARY_VERSIONS_MAX);
        let committed = target.commit(|transaction| match guard {
            Some(guard) => transaction.put(key.clone(), encode(&changed), guard),
            None => transaction.create(key.clone(), encode(&changed)),
        });
        if committed.await? {
            return Ok(Outcome::Imported);
        }
        copied = Some(version);
    }
}

/// Stores the content, once it is known to be whole: spark-jobserver writes in place, so a crash
/// leaves a truncated file.
async fn copy(
    site: &Site,
    target: &Target,
    name: &str,
    binary: &OldBinary,
) -> Result<BinaryVersion> {
    let spool_failed = |error: io::Error| {
        Error::Fatal(format!(
            "cannot write a temporary file: {error}; see TMPDIR"
        ))
    };
    let mut content = site.binary_content(name, binary).await?;
    let mut spool = tempfile::tempfile().map_err(spool_failed)?;
    let mut digest = Sha256::new();
    let mut bytes = 0;
    // A file that breaks off, such as one with a lost block, must not keep the others back.
    let unreadable = |error: BinaryError| Error::Record(error.to_string());
    while let Some(piece) = content.try_next().await.map_err(unreadable)? {
        digest.update(&piece);
        bytes += piece.len() as u64;
        spool.write_all(&piece).map_err(spool_failed)?;
    }
    let hash = hex(&digest.finalize());
    if binary
        .hash
        .as_ref()
        .is_some_and(|expected| *expected != hash)
    {
        let reason = format!("its {bytes} bytes do not match its hash: it is truncated or damaged");
        return Err(Error::Record(reason));
    }
    spool.rewind().map_err(spool_failed)?;
    let pieces = ReaderStream::with_capacity(tokio::fs::File::from_std(spool), READ_BYTES);
    let content: Content = pieces.map_err(BinaryError::Backend).boxed();
    target.put(&hash, content).await?;
    Ok(BinaryVersion {
        hash,
        binary_type: binary.binary_type,
        uploaded: binary.uploaded,
        bytes,
    })
}

fn with_remedy(error: Error) -> Error {
    match error {
        Error::Record(reason) => Error::Record(format!("{reason}; upload it to Doyen")),
        fatal @ Error::Fatal(_) => fatal,
    }
}
