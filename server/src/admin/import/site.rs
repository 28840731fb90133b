//! The spark-jobserver site as a whole: which of its stores answers which question.

use super::folder::{self, Folder};
use super::java;
use super::postgres::PostgresSource;
use super::rest::RestSource;
use super::source::{Error, Metadata, Objects, OldBinary, Result, storage_id};
use super::zookeeper::ZooKeeperSource;
use doyen_config::predecessor::{BinarySource, MetadataSource, Predecessor};
use doyen_runtime::store::Content;
use doyen_stores::binaries::hdfs::HdfsFolder;
use doyen_stores::binaries::s3::S3Folder;
use futures_util::TryStreamExt;
use std::path::PathBuf;
use std::rc::Rc;

/// A stored result is converted in memory.
const RESULT_BYTES_MAX: usize = 16 * 1024 * 1024;
const RESULT_NOT_STORED: &str = "none is stored, and spark-jobserver 0.11.1 and older keep results \
    only in memory; import again with --from-url before it is stopped";
const RESULT_FORGOTTEN: &str = "spark-jobserver no longer has it; 0.11.1 and older keep results \
    only in the memory of the server or context that ran the job";

pub(super) struct Site {
    pub(super) metadata: Rc<dyn Metadata>,
    /// `None` if they are in a database that cannot be read, or if the metadata has no hashes.
    objects: Option<Box<dyn Objects>>,
    rest: Option<Rc<RestSource>>,
    cache_dir: PathBuf,
    /// What is read, for the report.
    pub(super) description: String,
}

impl Site {
    pub(super) async fn open(
        config: Predecessor,
        rest: Option<RestSource>,
        time_zone: &str,
    ) -> Result<Self> {
        let rest = rest.map(Rc::new);
        let (metadata, kind): (Rc<dyn Metadata>, _) = match (&config.metadata, &rest) {
            (MetadataSource::ZooKeeper(options), _) => {
                let source = ZooKeeperSource::open(options).await?;
                (Rc::new(source), "ZooKeeper".to_owned())
            }
            (MetadataSource::Postgres(options), _) => {
                let source = PostgresSource::open(options, time_zone).await?;
                source.require("JOBS", "BIN_IDS").await?;
                (
                    Rc::new(source),
                    format!("PostgreSQL (times in {time_zone})"),
                )
            }
            (MetadataSource::Unreadable(_), Some(rest)) => {
                (Rc::clone(rest) as _, "the REST interface".to_owned())
            }
            (MetadataSource::Unreadable(name), None) => {
                return Err(Error::Fatal(format!("{name} cannot be read directly")));
            }
        };
        let objects = match config.metadata {
            MetadataSource::Unreadable(_) => None,
            _ => open_objects(config.binaries).await?,
        };
        if let Some(rest) = &rest {
            // Finds a wrong address or login before anything is written.
            rest.list::<serde::de::IgnoredAny>("binaries", None).await?;
        }
        let (objects, place) = objects.unzip();
        let place = place.unwrap_or_else(|| format!("the cache {}", config.cache_dir.display()));
        Ok(Self {
            metadata,
            objects,
            rest,
            cache_dir: config.cache_dir,
            description: format!("metadata from {kind}, binaries from {place}"),
        })
    }

    pub(super) async fn binary_content(&self, name: &str, binary: &OldBinary) -> Result<Content> {
        if let (Some(objects), Some(hash)) = (&self.objects, &binary.hash) {
            let id = storage_id(hash);
            let missing = || Error::Record(format!("its content {id} is missing"));
            return objects.binary_content(&id).await?.ok_or_else(missing);
        }
        let cached = folder::cached(&self.cache_dir, name, binary).await?;
        cached.ok_or_else(|| {
            Error::Record(format!(
                "spark-jobserver offers no download, and its cache {} has no copy",
                self.cache_dir.display()
            ))
        })
    }

    /// The result of a finished job as JSON text: converted here if possible, else by the server.
    /// Every finished job had one, so its absence is an error.
    pub(super) async fn result(&self, id: &str) -> Result<String> {
        let stored = match &self.objects {
            Some(objects) => converted_result(&**objects, id).await,
            None => Ok(None),
        };
        let reason = match stored {
            Ok(Some(result)) => return Ok(result),
            Ok(None) => None,
            Err(Error::Record(reason)) => Some(reason),
            Err(fatal) => return Err(fatal),
        };
        let reason = match (&self.rest, reason) {
            (Some(rest), reason) => match rest.result(id).await? {
                Some(result) => return Ok(result),
                None => reason.unwrap_or_else(|| RESULT_FORGOTTEN.to_owned()),
            },
            (None, Some(reason)) => format!("{reason}; try --from-url"),
            (None, None) if self.objects.is_some() => RESULT_NOT_STORED.to_owned(),
            (None, None) => "its database cannot be read directly; try --from-url".to_owned(),
        };
        Err(Error::Record(reason))
    }

    /// The contexts that the running server lists; `None` without `--from-url`.
    pub(super) async fn listed_contexts(&self) -> Result<Option<Vec<String>>> {
        match &self.rest {
            Some(rest) => rest.context_ids().await.map(Some),
            None => Ok(None),
        }
    }
}

async fn open_objects(source: BinarySource) -> Result<Option<(Box<dyn Objects>, String)>> {
    let (folder, place) = match source {
        BinarySource::Unreadable => return Ok(None),
        BinarySource::Postgres(options) => {
            let source = PostgresSource::open(&options, "UTC").await?;
            source.require("BLOBS", "BINARY").await?;
            return Ok(Some((Box::new(source), "PostgreSQL".to_owned())));
        }
        BinarySource::Hdfs(options) => {
            let place = format!("HDFS ({})", options.dir);
            let folder = HdfsFolder::open(options)
                .await
                .map_err(|error| Error::Fatal(error.to_string()))?;
            (Folder::Hdfs(Box::new(folder)), place)
        }
        BinarySource::S3(options) => {
            let folder =
                S3Folder::open(&options).map_err(|error| Error::Fatal(error.to_string()))?;
            (Folder::S3(folder), options.location.to_string())
        }
        BinarySource::Local(path) => {
            let place = path.display().to_string();
            (Folder::Local(path), place)
        }
    };
    Ok(Some((Box::new(folder), place)))
}

async fn converted_result(objects: &dyn Objects, id: &str) -> Result<Option<String>> {
    let Some(mut content) = objects.stored_result(id).await? else {
        return Ok(None);
    };
    let mut stored = Vec::new();
    while let Some(piece) = content.try_next().await? {
        if stored.len() + piece.len() > RESULT_BYTES_MAX {
            let reason = format!("it has more than {} MiB", RESULT_BYTES_MAX >> 20);
            return Err(Error::Record(reason));
        }
        stored.extend_from_slice(&piece);
    }
    java::to_json(&stored)
        .map(Some)
        .map_err(|error| Error::Record(error.to_string()))
}
