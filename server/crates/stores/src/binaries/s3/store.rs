//! The objects of a bucket as a binary store.

use super::S3Options;
use super::bucket::Bucket;
use super::lock::with_lock;
use super::probe::Probe;
use crate::binaries::chunks::{Chunks, Cleanup};
use crate::binaries::monitor::Monitor;
use async_trait::async_trait;
use doyen_core::store::key::{escape, unescape};
use doyen_runtime::store::{BinaryDao, BinaryError, Content, OBJECTS_PAGE_MAX, ObjectPage, Reach};
use futures_util::TryStreamExt;
use object_store::list::{PaginatedListOptions, PaginatedListStore};
use object_store::multipart::MultipartStore;
use object_store::path::Path;
use object_store::{ObjectMeta, ObjectStore, PutMode, PutPayload};
use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

/// What an upload holds in memory. S3 takes 10,000 parts, so an object may have 78 GiB.
const PART_BYTES: usize = 8 * 1024 * 1024;
const OBJECTS: &str = "doyen/objects";
const RENEWED: &str = "doyen/renewed";
const LOCKS: &str = "doyen/locks";
/// Leaves the monitor's timeout enough to find the step that stalls.
const PROBE_TIMEOUT: Duration = Duration::from_millis(8_500);

/// The objects below a prefix of a bucket; other processes may share them.
#[non_exhaustive]
pub struct S3Binaries {
    options: S3Options,
    bucket: Bucket,
    monitor: Arc<Monitor>,
    probe: Arc<Probe>,
}

/// The keys that belong to one name.
struct Keys {
    object: Path,
    renewed: Path,
    lock: Path,
}

impl S3Binaries {
    /// Creates the client; makes no request yet.
    ///
    /// # Errors
    /// The file of certificates cannot be used.
    pub fn open(options: &S3Options) -> Result<Self, BinaryError> {
        Ok(Self {
            options: options.clone(),
            bucket: Bucket::open(options).map_err(io::Error::other)?,
            monitor: Monitor::new(options.location.to_string()),
            probe: Arc::default(),
        })
    }

    /// Keeps [`BinaryDao::reach`] up to date, also while the store is not used.
    #[doc(hidden)]
    pub fn keep_probing(&self) {
        let bucket = self.bucket.clone();
        let options = self.options.clone();
        let probe = Arc::clone(&self.probe);
        self.monitor.keep_probing(move |reach| {
            let bucket = bucket.clone();
            let options = options.clone();
            let probe = Arc::clone(&probe);
            async move {
                options
                    .within(PROBE_TIMEOUT, probe.run(&bucket, reach))
                    .await
            }
        });
    }

    fn keys(&self, name: &str) -> Result<Keys, BinaryError> {
        if name.is_empty() {
            return Err(BinaryError::Content("an object needs a name".to_owned()));
        }
        let key = |folder: &str| self.bucket.key(&format!("{folder}/{}", escape(name)));
        Ok(Keys {
            object: key(OBJECTS)?,
            renewed: key(RENEWED)?,
            lock: key(LOCKS)?,
        })
    }

    /// Resets the age of an object and returns its size; `None` if it does not exist.
    async fn renew(&self, keys: &Keys) -> Result<Option<u64>, BinaryError> {
        let bucket = &self.bucket;
        if bucket.head(&keys.object).await?.is_none() {
            return Ok(None);
        }
        with_lock(bucket, &keys.lock, async {
            let Some(object) = bucket.head(&keys.object).await? else {
                return Ok(None);
            };
            let empty = PutPayload::new();
            bucket.put(&keys.renewed, empty, PutMode::Overwrite).await?;
            Ok(Some(object.size))
        })
        .await
    }

    async fn store(&self, keys: &Keys, content: Content) -> Result<u64, BinaryError> {
        if let Some(size) = self.renew(keys).await? {
            return Ok(size);
        }
        let mut parts = Chunks::new(content, PART_BYTES);
        let first = parts.next().await?;
        match first.len() < PART_BYTES {
            true => self.upload_whole(&keys.object, first).await,
            false => self.upload_parts(&keys.object, first, parts).await,
        }
    }

    async fn upload_whole(&self, key: &Path, content: Vec<u8>) -> Result<u64, BinaryError> {
        let size = content.len() as u64;
        let created = self.bucket.put(key, content.into(), PutMode::Create);
        if created.await? {
            return Ok(size);
        }
        // Another upload of this name was quicker, or is still under way and may fail.
        let conflict = || {
            let text = format!("{}: concurrent uploads of {key}", self.bucket.location);
            io::Error::new(ErrorKind::ConnectionAborted, text).into()
        };
        let existing = self.bucket.head(key).await?;
        existing.map(|object| object.size).ok_or_else(conflict)
    }

    async fn upload_parts(
        &self,
        key: &Path,
        mut part: Vec<u8>,
        mut rest: Chunks,
    ) -> Result<u64, BinaryError> {
        let client = &self.bucket.client;
        let failure = |error| self.bucket.failure(&error);
        let upload = self.bucket.writer.create_multipart(key).await;
        let upload = upload.map_err(failure)?;
        let abort = {
            let client = client.clone();
            let key = key.clone();
            let upload = upload.clone();
            Cleanup::new(async move {
                if let Err(error) = client.abort_multipart(&key, &upload).await {
                    tracing::debug!(%key, %error, "cannot abort a multipart upload");
                }
            })
        };
        let mut parts = Vec::new();
        let mut size = 0;
        while !part.is_empty() {
            size += part.len() as u64;
            parts.push(
                self.bucket
                    .put_part(key, &upload, parts.len(), part)
                    .await?,
            );
            part = rest.next().await?;
        }
        // Completing is unconditional. Two uploads that both pass this check each write a whole
        // object, and names are derived from content.
        if let Some(existing) = self.bucket.head(key).await? {
            return Ok(existing.size);
        }
        let completed = client.complete_multipart(key, &upload, parts).await;
        completed.map_err(failure)?;
        abort.dismiss();
        Ok(size)
    }

    async fn is_older(&self, keys: &Keys, limit: Duration) -> Result<bool, BinaryError> {
        let is_old = |object: ObjectMeta| age(&object) >= limit;
        Ok(self.bucket.head(&keys.object).await?.is_some_and(is_old)
            && self.bucket.head(&keys.renewed).await?.is_none_or(is_old))
    }

    async fn remove(&self, keys: &Keys) -> Result<(), BinaryError> {
        self.bucket.delete(&keys.object).await?;
        self.bucket.delete(&keys.renewed).await
    }

    /// The time since each renewed object was put last, by escaped name.
    async fn renewals(&self) -> Result<BTreeMap<String, Duration>, BinaryError> {
        let markers = self.bucket.client.list(Some(&self.bucket.key(RENEWED)?));
        let ages = markers.map_ok(|marker| (file_name(&marker).to_owned(), age(&marker)));
        let ages = ages.try_collect().await;
        ages.map_err(|error| self.bucket.failure(&error))
    }
}

#[async_trait]
impl BinaryDao for S3Binaries {
    async fn put(&self, name: &str, content: Content) -> Result<u64, BinaryError> {
        let stored = self.store(&self.keys(name)?, content).await;
        if let Err(BinaryError::Backend(_)) = &stored {
            self.probe.doubt_writes();
        }
        stored
    }

    async fn get(&self, name: &str) -> Result<Content, BinaryError> {
        let content = self.bucket.get(&self.keys(name)?.object).await;
        self.monitor.observe(&content);
        content?.ok_or_else(|| BinaryError::NotFound(name.to_owned()))
    }

    async fn delete(&self, name: &str) -> Result<(), BinaryError> {
        self.remove(&self.keys(name)?).await
    }

    async fn list(&self) -> Result<Vec<String>, BinaryError> {
        let objects = self.bucket.client.list(Some(&self.bucket.key(OBJECTS)?));
        let names =
            objects.try_filter_map(|object| async move { Ok(unescape(file_name(&object))) });
        let names = names.try_collect().await;
        names.map_err(|error| self.bucket.failure(&error))
    }

    async fn page(&self, after: Option<&str>) -> Result<ObjectPage, BinaryError> {
        let prefix = format!("{}/", self.bucket.key(OBJECTS)?);
        let options = PaginatedListOptions {
            // A key, unlike a continuation token, stays valid between the rounds of a sweep.
            offset: after.map(str::to_owned),
            max_keys: Some(OBJECTS_PAGE_MAX),
            ..PaginatedListOptions::default()
        };
        let listing = self.bucket.client.list_paginated(Some(&prefix), options);
        let listing = listing.await.map_err(|error| self.bucket.failure(&error))?;
        let renewals = self.renewals().await?;
        let entry = |object: &ObjectMeta| {
            let renewed = renewals.get(file_name(object)).copied();
            let age = age(object).min(renewed.unwrap_or(Duration::MAX));
            Some((unescape(file_name(object))?, age))
        };
        let objects = &listing.result.objects;
        let last = objects.last().filter(|_| listing.page_token.is_some());
        Ok(ObjectPage {
            objects: objects.iter().filter_map(entry).collect(),
            next: last.map(|object| object.location.to_string()),
        })
    }

    async fn delete_older(&self, name: &str, age: Duration) -> Result<bool, BinaryError> {
        let keys = self.keys(name)?;
        if !self.is_older(&keys, age).await? {
            return Ok(false);
        }
        with_lock(&self.bucket, &keys.lock, async {
            let is_old = self.is_older(&keys, age).await?;
            if is_old {
                self.remove(&keys).await?;
            }
            Ok(is_old)
        })
        .await
    }

    fn reach(&self) -> Reach {
        self.monitor.reach()
    }
}

fn file_name(object: &ObjectMeta) -> &str {
    object.location.filename().unwrap_or_default()
}

/// By this host's clock. S3 refuses the requests of a host whose clock is 15 minutes off, and the
/// sweep waits for a day.
fn age(object: &ObjectMeta) -> Duration {
    let modified = SystemTime::from(object.last_modified);
    modified.elapsed().unwrap_or_default()
}
