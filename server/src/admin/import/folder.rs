//! spark-jobserver's binaries as files: its store on one of Hadoop's file systems, and its cache.
//!
//! ```text
//! <binarydao.dir>/<hash>                                 a binary
//! <binarydao.dir>/job_results/<job id>                   a result
//! <daorootdir>/<name>-<yyyyMMdd_HHmmss_SSS>.<extension>  a cached binary
//! ```

use super::source::{Error, Objects, OldBinary, Result};
use async_trait::async_trait;
use doyen_core::records::job::BinaryType;
use doyen_runtime::store::{BinaryError, Content};
use doyen_stores::binaries::hdfs::HdfsFolder;
use doyen_stores::binaries::s3::S3Folder;
use futures_util::{StreamExt, TryStreamExt};
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use tokio_util::io::ReaderStream;

const READ_BYTES: usize = 256 * 1024;

pub(super) enum Folder {
    Hdfs(Box<HdfsFolder>),
    S3(S3Folder),
    Local(PathBuf),
}

impl Folder {
    async fn read(&self, path: &str) -> Result<Option<Content>> {
        match self {
            Self::Hdfs(folder) => Ok(folder.read(path).await?),
            Self::S3(folder) => Ok(folder.read(path).await?),
            Self::Local(folder) => read_file(&folder.join(path)).await,
        }
    }
}

#[async_trait(?Send)]
impl Objects for Folder {
    async fn binary_content(&self, storage_id: &str) -> Result<Option<Content>> {
        self.read(storage_id).await
    }

    async fn stored_result(&self, job: &str) -> Result<Option<Content>> {
        self.read(&format!("job_results/{job}")).await
    }
}

/// The cached copy of this version of a binary.
pub(super) async fn cached(
    cache: &Path,
    name: &str,
    binary: &OldBinary,
) -> Result<Option<Content>> {
    let names: std::io::Result<Vec<_>> = std::fs::read_dir(cache)
        .and_then(|entries| entries.map(|entry| Ok(entry?.file_name())).collect());
    let names = match names {
        Ok(names) => names.into_iter(),
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(Error::Record(format!("{}: {error}", cache.display()))),
    };
    let mut copies = names.filter(|file| is_copy(&file.to_string_lossy(), name, binary));
    match (copies.next(), copies.next()) {
        (Some(file), None) => read_file(&cache.join(file)).await,
        _ => Ok(None),
    }
}

/// The time in the file's name is in an unknown zone, and in some releases on a 12-hour clock. Zones
/// differ by quarters of an hour, so the milliseconds within the quarter identify the upload.
fn is_copy(file: &str, name: &str, binary: &OldBinary) -> bool {
    const QUARTER_MS: u64 = 15 * 60 * 1000;
    let extension = match binary.binary_type {
        BinaryType::Egg => ".egg",
        BinaryType::Wheel => ".whl",
        _ => ".jar",
    };
    let millis = || {
        let time = file.strip_prefix(name)?.strip_suffix(extension)?;
        let time = time
            .strip_prefix('-')
            .filter(|time| time.len() == "yyyyMMdd_HHmmss_SSS".len())?;
        let number = |range: std::ops::Range<usize>| time.get(range)?.parse::<u64>().ok();
        Some((number(11..13)? * 60 + number(13..15)?) * 1000 + number(16..19)?)
    };
    millis().is_some_and(|millis| millis % QUARTER_MS == binary.uploaded.0 % QUARTER_MS)
}

async fn read_file(path: &Path) -> Result<Option<Content>> {
    match tokio::fs::File::open(path).await {
        Ok(file) => {
            let pieces = ReaderStream::with_capacity(file, READ_BYTES);
            Ok(Some(pieces.map_err(BinaryError::Backend).boxed()))
        }
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        Err(error) => Err(Error::Record(format!("{}: {error}", path.display()))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use doyen_core::time::Stamp;

    #[tokio::test]
    async fn an_unreadable_cache_is_not_empty() {
        let folder = tempfile::tempdir().unwrap();
        let cache = folder.path().join("cache");
        let binary = OldBinary {
            binary_type: BinaryType::Jar,
            uploaded: Stamp(1),
            hash: None,
        };
        assert!(matches!(cached(&cache, "a", &binary).await, Ok(None)));
        std::fs::write(&cache, "").unwrap();
        let found = cached(&cache, "a", &binary).await;
        assert!(matches!(found, Err(Error::Record(why)) if why.contains("cache")));
    }
}
