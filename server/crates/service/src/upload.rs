//! An upload is spooled to a file while it is hashed, and then copied to the binary store.

use super::limits::{SMALL_BYTES, Share, SpoolFile};
use super::{Error, Service, quotas};
use bytes::Bytes;
use doyen_auth::ANONYMOUS;
use doyen_core::records::quota::Account;
use doyen_runtime::store::{BinaryError, Content};
use doyen_stores::binaries::copying::Copying;
use doyen_support::hex::hex;
use doyen_support::script::HEAD_BYTES;
use futures_util::{Stream, StreamExt};
use sha2::{Digest, Sha256};
use std::io::SeekFrom;
use std::time::Instant;
use tokio::fs::File;
use tokio::io::AsyncSeekExt;
use tokio_util::io::ReaderStream;

const ZIP_SIGNATURE: [u8; 4] = [0x50, 0x4B, 0x03, 0x04];
/// The maximum that a binary store buffers of one object: a part for S3.
const STORE_BUFFER_BYTES: usize = 8 << 20;
pub(super) const SPOOL_CHUNK_BYTES: usize = 64 * 1024;
/// A body of unknown length is checked against its quotas at this size, and whenever it has doubled.
const FIRST_CHECK_BYTES: u64 = 1 << 20;

/// What is known of an upload before its body.
#[derive(Clone, Copy, Default)]
pub(super) struct ExpectedUpload<'a> {
    pub(super) user: Option<&'a str>,
    pub(super) account: Option<&'a Account>,
    /// The binary that it is a version of.
    pub(super) binary: Option<&'a str>,
    pub(super) length: Option<u64>,
    pub(super) is_archive: bool,
    pub(super) is_of_application: bool,
}

/// A body on the disk of this host; the file has no name and vanishes with its handle.
pub(super) struct SpooledBody {
    file: File,
    _disk: Share,
    user: Option<String>,
    binary: Option<String>,
    pub(super) hash: String,
    pub(super) bytes: u64,
    /// Its first [`HEAD_BYTES`].
    pub(super) head: Vec<u8>,
}

/// Writes the body to a file while hashing it; a body that is no archive is refused at its first
/// bytes, and one that exceeds a quota as soon as that shows.
pub(super) async fn spool<E: From<Error>>(
    service: &Service,
    body: impl Stream<Item = Result<Bytes, E>>,
    expected: ExpectedUpload<'_>,
) -> Result<SpooledBody, E> {
    let account = expected.account;
    let is_archive = expected.is_archive;
    if let Some(length) = expected.length {
        quotas::check_room(service, account, expected.binary, None, length).await?;
    }
    let mut next_check = expected.length.map_or(FIRST_CHECK_BYTES, |_| u64::MAX);
    let mut body = std::pin::pin!(body);
    let pool = match expected.is_of_application {
        true => service.limits.file_disk(service.file_limits()),
        false => &service.limits.disk,
    };
    let mut file = SpoolFile::create(&service.limits, pool, expected.user, expected.length).await?;
    let copying = Copying::current();
    let mut hasher = Sha256::new();
    let mut head: Vec<u8> = Vec::new();
    let mut bytes = 0_u64;
    while let Some(piece) = body.next().await.transpose()? {
        let missing = HEAD_BYTES - head.len();
        head.extend(piece.iter().take(missing));
        if is_archive && head.iter().zip(ZIP_SIGNATURE).any(|(a, b)| *a != b) {
            return Err(wrong_format().into());
        }
        bytes += u64::try_from(piece.len()).unwrap_or(u64::MAX);
        if bytes >= next_check {
            quotas::check_room(service, account, expected.binary, None, bytes).await?;
            next_check = bytes.saturating_mul(2);
        }
        hasher.update(&piece);
        file.write(&piece).await?;
        copying.note_piece();
    }
    let (file, disk) = file.finish().await?;
    let hash = hex(&hasher.finalize());
    Ok(SpooledBody {
        file,
        _disk: disk,
        user: expected.user.map(str::to_owned),
        binary: expected.binary.map(str::to_owned),
        hash,
        bytes,
        head,
    })
}

/// Puts the object into the binary store, unless a quota has no room for it, and retries while the store
/// is unavailable.
pub(super) async fn store(
    service: &Service,
    name: &str,
    spooled: SpooledBody,
    account: Option<&Account>,
    until: Instant,
) -> Result<(), Error> {
    let binary = spooled.binary.as_deref();
    quotas::check_room(service, account, binary, Some(name), spooled.bytes).await?;
    let limits = &service.limits;
    let user = Some(spooled.user.as_deref().unwrap_or(ANONYMOUS));
    let _memory = match usize::try_from(spooled.bytes).unwrap_or(usize::MAX) {
        ..=SMALL_BYTES => None,
        bytes => Some(limits.reserve(user, bytes.min(STORE_BUFFER_BYTES)).await?),
    };
    let mut file = spooled.file;
    loop {
        let begun = Instant::now();
        let again = file.try_clone().await;
        let copying = Copying::current();
        let content: Content = ReaderStream::with_capacity(file, SPOOL_CHUNK_BYTES)
            .inspect(move |_| copying.note_piece())
            .map(|piece| piece.map_err(BinaryError::Backend))
            .boxed();
        let stored = service.binaries.put(name, content).await;
        service.headroom().observe_write(&stored);
        let Err(error) = stored else {
            return Ok(());
        };
        let transient = matches!(&error, BinaryError::Backend(e) if is_transient(e));
        // The next try may take as long, and its failure must be reported in time.
        if !transient || Instant::now() + begun.elapsed() >= until {
            return Err(storage_failure(error.to_string()));
        }
        tokio::time::sleep(std::time::Duration::from_millis(100)).await;
        file = again.map_err(|error| limits.spool_failure(&error))?;
        file.seek(SeekFrom::Start(0))
            .await
            .map_err(|error| limits.spool_failure(&error))?;
    }
}

/// Whether a backend may answer the next try: it was out of reach, not out of space.
pub(super) fn is_transient(error: &std::io::Error) -> bool {
    use std::io::ErrorKind as Kind;
    matches!(
        error.kind(),
        Kind::ConnectionRefused
            | Kind::ConnectionReset
            | Kind::ConnectionAborted
            | Kind::BrokenPipe
            | Kind::NotConnected
            | Kind::TimedOut
            | Kind::Interrupted
            | Kind::UnexpectedEof
    )
}

pub(super) fn wrong_format() -> Error {
    Error::Invalid("Binary is not of the right format".to_owned())
}

pub(super) fn storage_failure(reason: String) -> Error {
    tracing::error!(reason, "an upload could not be stored");
    Error::UploadFailed(reason)
}
