//! The objects, as files of HDFS that become visible atomically.

use super::failure::{Failure, Kind};
use super::names::NameNodes;
use super::reach::ReachMonitor;
use super::{HdfsConfigError, HdfsOptions, upload};
use async_trait::async_trait;
use doyen_core::store::key::{escape, unescape};
use doyen_runtime::store::{BinaryDao, BinaryError, Content, OBJECTS_PAGE_MAX, ObjectPage, Reach};
use futures_util::{StreamExt, stream};
use hdfs_native::client::{FileStatus, ListStatusIterator};
use hdfs_native::file::FileReader;
use hdfs_native::{Client, HdfsError};
use sha2::{Digest, Sha256};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tokio::time::timeout;

/// A temporary file of this age is abandoned: no upload lasts that long.
const LEFTOVER_AFTER: Duration = Duration::from_secs(24 * 3600);
/// The longest escaped name. HDFS allows 255 bytes, and a sweep adds a prefix while it moves the
/// object aside.
const NAME_BYTES_MAX: usize = 200;
/// Separates a temporary file's own name from that of the object that it holds.
const TAKEN: &str = ".is.";
/// A position in the list of the overflow begins with this; no escaped name does.
const OVERFLOW_START: &str = "/";

/// The objects in a folder of HDFS; other processes may share it.
pub struct HdfsBinaries {
    names: Arc<NameNodes>,
    reach: ReachMonitor,
    /// The rest of the listing after the last page, so that the next page need not start from the
    /// beginning.
    listing: Mutex<Option<(String, ListStatusIterator)>>,
}

impl HdfsBinaries {
    /// Reads the configuration, and starts probing HDFS. Needs tokio.
    ///
    /// # Errors
    ///
    /// The configuration names no HDFS.
    pub fn open(options: HdfsOptions) -> Result<Self, HdfsConfigError> {
        let names = Arc::new(NameNodes::new(options)?);
        Ok(Self {
            reach: ReachMonitor::watch(&names),
            names,
            listing: Mutex::default(),
        })
    }

    fn folder(&self) -> String {
        format!("{}/doyen/objects", self.names.site.folder)
    }

    fn path(&self, name: &str) -> Result<String, BinaryError> {
        let escaped = escape(name);
        if escaped.is_empty() || escaped.len() > NAME_BYTES_MAX {
            return Err(BinaryError::Content(format!(
                "the object's name `{name}` is empty or has more than {NAME_BYTES_MAX} bytes"
            )));
        }
        Ok(format!("{}/{escaped}", self.folder()))
    }

    fn overflow(&self) -> String {
        format!("{}/doyen/overflow", self.names.site.folder)
    }

    /// Both places of the object with this usual path. Older releases know only the first.
    fn places(&self, path: &str) -> [String; 2] {
        let name = path.rsplit('/').next().unwrap_or_default();
        let shard = Sha256::digest(name)[0];
        let other = format!(
            "{}/{:x}/{:x}/{name}",
            self.overflow(),
            shard >> 4,
            shard & 15
        );
        [path.to_owned(), other]
    }

    /// Moves a file to the first place that has room. Returns the place that was tried last.
    async fn publish(&self, file: &str, path: &str) -> (String, Result<(), Failure>) {
        let [usual, other] = self.places(path);
        match self.names.rename(file, &usual).await {
            Err(failure) if failure.kind == Kind::FolderFull => {
                let renamed = self.names.rename(file, &other).await;
                (other, renamed)
            }
            renamed => (usual, renamed),
        }
    }

    async fn find(&self, name: &str, path: &str) -> Result<Option<FileReader>, Failure> {
        let places = self.places(path);
        let old = self.of_predecessor(name);
        for path in places.iter().chain(&old) {
            if let Some(reader) = there(self.names.read(path).await)? {
                return Ok(Some(reader));
            }
        }
        let [usual, other] = &places;
        match tokio::join!(self.names.another_has(usual), self.names.another_has(other)) {
            (true, _) => there(self.names.read(usual).await),
            (_, true) => there(self.names.read(other).await),
            _ => self.find_taken(name, &places).await,
        }
    }

    /// An object that a sweep has moved aside. A put may have renewed it just before, and a stalled
    /// sweep does not move it back.
    async fn find_taken(
        &self,
        name: &str,
        places: &[String],
    ) -> Result<Option<FileReader>, Failure> {
        let taken = self.taken(name).await?;
        // It may have been brought back meanwhile.
        for path in taken.iter().chain(places) {
            if let Some(reader) = there(self.names.read(path).await)? {
                return Ok(Some(reader));
            }
        }
        Ok(None)
    }

    /// The copies of an object that sweeps have moved aside.
    async fn taken(&self, name: &str) -> Result<Vec<String>, Failure> {
        let end = format!("{TAKEN}{}", escape(name));
        let paths = self.temporaries().await?.into_iter().map(|file| file.path);
        Ok(paths.filter(|path| path.ends_with(&end)).collect())
    }

    async fn delete_all(&self, paths: &[String]) -> Result<(), BinaryError> {
        for path in paths {
            let deleted = self.names.delete(path).await;
            deleted.map_err(|e| self.at(path)(&e))?;
        }
        Ok(())
    }

    async fn temporaries(&self) -> Result<Vec<FileStatus>, Failure> {
        let list = |client| page(client, self.names.temporaries(), String::new(), None);
        Ok(self.names.ask(list).await?.0)
    }

    /// spark-jobserver's path for the object of this name.
    fn of_predecessor(&self, name: &str) -> Option<String> {
        let folder = &self.names.site.folder;
        let plain = |text: &str| !text.is_empty() && escape(text) == text;
        match name.strip_prefix("result-") {
            Some(job) if plain(job) => Some(format!("{folder}/job_results/{job}")),
            // Its hashes lack leading zeros.
            None if (32..=64).contains(&name.len()) && plain(name) => {
                Some(format!("{folder}/{name}"))
            }
            _ => None,
        }
    }

    fn at(&self, path: &str) -> impl Fn(&Failure) -> BinaryError + Clone + use<> {
        let url = self.names.site.url.clone();
        let path = path.to_owned();
        move |failure| failure.at(&url, &path)
    }

    /// Resets the age of an object and returns its length; `None` if it does not exist.
    async fn renew(&self, path: &str) -> Result<Option<u64>, Failure> {
        if there(self.names.renew(path).await)?.is_none() {
            return Ok(None);
        }
        // One that was deleted for its age just before is gone now.
        Ok(there(self.names.status(path).await)?.map(|file| length(&file)))
    }

    async fn page_behind(&self, after: Option<&str>) -> Result<ObjectPage, Failure> {
        let behind = after.unwrap_or_default();
        let is_overflow = behind.starts_with(OVERFLOW_START);
        let folder = if is_overflow {
            self.overflow()
        } else {
            self.folder()
        };
        let listing = self.names.ask(|client| {
            let mut kept = self.listing.lock().unwrap_or_else(PoisonError::into_inner);
            let kept = kept.take().filter(|(next, _)| next == behind);
            page(client, folder.clone(), behind.to_owned(), kept)
        });
        let (files, more) = listing.await?;
        let mut found = ObjectPage::default();
        for file in &files {
            // Files that we did not write are skipped.
            if let Some(name) = unescape(last_part(file)) {
                found.objects.push((name, self.names.age(file).await?));
            }
        }
        if let (Some(listing), Some(last)) = (more, files.last()) {
            let next = position(last, is_overflow).to_owned();
            found.next = Some(next.clone());
            let mut kept = self.listing.lock().unwrap_or_else(PoisonError::into_inner);
            *kept = Some((next, listing));
        } else if !is_overflow && there(self.names.status(&self.overflow()).await)?.is_some() {
            found.next = Some(OVERFLOW_START.to_owned());
        }
        Ok(found)
    }

    /// Removes what crashed writers left behind.
    async fn sweep(&self) -> Result<(), Failure> {
        for file in self.temporaries().await? {
            if let Some((_, name)) = last_part(&file).split_once(TAKEN) {
                self.bring_back(&file.path, name).await?;
            } else if self.names.age(&file).await? > LEFTOVER_AFTER {
                self.names.delete(&file.path).await?;
            }
        }
        Ok(())
    }

    /// A missing object counts as young.
    async fn is_young(&self, path: &str, than: Duration) -> Result<bool, Failure> {
        match there(self.names.status(path).await)? {
            Some(file) => Ok(self.names.age(&file).await? < than),
            None => Ok(true),
        }
    }

    async fn delete_if_older(&self, path: &str, than: Duration) -> Result<bool, Failure> {
        if self.is_young(path, than).await? {
            return Ok(false);
        }
        // HDFS has no lock, and a put may renew the object right now. So it is moved aside, checked
        // again where no other client can change it, and moved back if it is young. If this is
        // interrupted, the next sweep moves it back: its name says where to.
        let name = path.rsplit('/').next().unwrap_or_default();
        let taken = format!("{}{TAKEN}{name}", self.names.temporary());
        if there(self.names.rename(path, &taken).await)?.is_none() {
            return Ok(false);
        }
        match self.is_young(&taken, than).await {
            Ok(false) => self.names.delete(&taken).await.map(|()| true),
            unsure => {
                self.bring_back(&taken, name).await?;
                unsure.map(|_| false)
            }
        }
    }

    /// Moves an object back, unless it was stored again meanwhile.
    async fn bring_back(&self, taken: &str, name: &str) -> Result<(), Failure> {
        let path = format!("{}/{name}", self.folder());
        match there(self.publish(taken, &path).await.1) {
            Err(failure) if failure.kind == Kind::Taken => self.names.delete(taken).await,
            brought_back => brought_back.map(|_| ()),
        }
    }
}

#[async_trait]
impl BinaryDao for HdfsBinaries {
    async fn put(&self, name: &str, content: Content) -> Result<u64, BinaryError> {
        let path = self.path(name)?;
        let at = self.at(&path);
        for place in self.places(&path) {
            if let Some(length) = self.renew(&place).await.map_err(|e| at(&e))? {
                return Ok(length);
            }
        }
        let mut written = upload::write(&self.names, content, &at).await?;
        let (path, published) = self.publish(&written.file.path, &path).await;
        match published {
            Ok(()) => written.file.is_published = true,
            // Another put of this name was quicker: its object stays. It may be deleted by now.
            Err(failure) if failure.kind == Kind::Taken => {
                let found = there(self.names.status(&path).await).map_err(|e| at(&e))?;
                return Ok(found.map_or(written.length, |file| length(&file)));
            }
            Err(failure) => return Err(at(&failure)),
        }
        if let Some(replicas) = written.replication {
            let path = path.as_str();
            let set = self
                .names
                .ask(|client| async move { client.set_replication(path, replicas).await });
            if let Err(failure) = set.await {
                tracing::warn!("{}: it has too few replicas", at(&failure));
            }
        }
        Ok(written.length)
    }

    async fn get(&self, name: &str) -> Result<Content, BinaryError> {
        let path = self.path(name)?;
        let at = self.at(&path);
        let found = self.find(name, &path).await.map_err(|e| at(&e))?;
        let reader = found.ok_or_else(|| BinaryError::NotFound(name.to_owned()))?;
        Ok(stream_of(&reader, self.names.data_step(), at))
    }

    async fn delete(&self, name: &str) -> Result<(), BinaryError> {
        let path = self.path(name)?;
        let places = self.places(&path);
        self.delete_all(&places).await?;
        let mut others = self.taken(name).await.map_err(|e| self.at(&path)(&e))?;
        // Once more, since a sweep may have brought a copy back.
        others.extend(places);
        others.extend(self.of_predecessor(name));
        self.delete_all(&others).await
    }

    async fn list(&self) -> Result<Vec<String>, BinaryError> {
        let mut names = Vec::new();
        let mut after = None;
        loop {
            let page = self.page_behind(after.as_deref()).await;
            let page = page.map_err(|e| self.at(&self.folder())(&e))?;
            names.extend(page.objects.into_iter().map(|(name, _)| name));
            after = page.next;
            if after.is_none() {
                return Ok(names);
            }
        }
    }

    async fn page(&self, after: Option<&str>) -> Result<ObjectPage, BinaryError> {
        let at = self.at(&self.folder());
        if after.is_none() {
            self.sweep().await.map_err(|e| at(&e))?;
        }
        self.page_behind(after).await.map_err(|e| at(&e))
    }

    async fn delete_older(&self, name: &str, age: Duration) -> Result<bool, BinaryError> {
        let mut is_deleted = false;
        for place in self.places(&self.path(name)?) {
            let deleted = self.delete_if_older(&place, age).await;
            is_deleted |= deleted.map_err(|e| self.at(&place)(&e))?;
        }
        Ok(is_deleted)
    }

    fn reach(&self) -> Reach {
        self.reach.get()
    }
}

/// A page of the files after a name, and the listing if it has more.
async fn page(
    client: Client,
    folder: String,
    behind: String,
    kept: Option<(String, ListStatusIterator)>,
) -> hdfs_native::Result<(Vec<FileStatus>, Option<ListStatusIterator>)> {
    let is_overflow = behind.starts_with(OVERFLOW_START);
    let listing = match kept {
        Some((_, listing)) => listing,
        None => client.list_status_iter(&folder, is_overflow),
    };
    let mut files = Vec::new();
    while let Some(file) = listing.next().await {
        match file {
            Ok(file) if is_overflow && file.isdir => {}
            Ok(file) if position(&file, is_overflow) > behind.as_str() => files.push(file),
            Ok(_) => {}
            // Nothing was ever put.
            Err(HdfsError::FileNotFound(_)) => break,
            Err(error) => return Err(error),
        }
        if files.len() == OBJECTS_PAGE_MAX {
            return Ok((files, Some(listing)));
        }
    }
    Ok((files, None))
}

/// The content of a file; each piece must come within `limit`.
pub(super) fn stream_of(
    reader: &FileReader,
    limit: Duration,
    at: impl Fn(&Failure) -> BinaryError + Clone + Send + 'static,
) -> Content {
    let pieces = reader.read_range_stream(0, reader.file_length()).boxed();
    let bounded = stream::unfold(Some(pieces), move |pieces| {
        let at = at.clone();
        async move {
            let mut pieces = pieces?;
            match timeout(limit, pieces.next()).await {
                Ok(None) => None,
                Ok(Some(Ok(piece))) => Some((Ok(piece), Some(pieces))),
                Ok(Some(Err(error))) => Some((Err(at(&Failure::of_data(error))), None)),
                Err(_) => Some((Err(at(&Failure::stalled(limit))), None)),
            }
        }
    });
    bounded.boxed()
}

/// `None` when nothing has this name.
pub(super) fn there<T>(found: Result<T, Failure>) -> Result<Option<T>, Failure> {
    match found {
        Ok(found) => Ok(Some(found)),
        Err(failure) if failure.kind == Kind::Missing => Ok(None),
        Err(failure) => Err(failure),
    }
}

/// Orders the files as HDFS lists them.
fn position(file: &FileStatus, is_overflow: bool) -> &str {
    if is_overflow {
        &file.path
    } else {
        last_part(file)
    }
}

fn last_part(file: &FileStatus) -> &str {
    file.path.rsplit('/').next().unwrap_or_default()
}

fn length(file: &FileStatus) -> u64 {
    u64::try_from(file.length).unwrap_or(u64::MAX)
}
