//! Binaries as files: `binaries/<shard>/<escaped name>` in the data directory of one host, or in a
//! folder that several hosts mount.

use super::checked::hash_in;
use super::copying::Copying;
use super::removal::ObjectFile;
use super::temporary::{self, Temporary, at, blocking};
use async_trait::async_trait;
use doyen_core::store::key::{escape, unescape};
use doyen_runtime::store::{BinaryDao, BinaryError, Content, OBJECTS_PAGE_MAX, ObjectPage};
use doyen_support::hex::hex;
use futures_util::StreamExt;
use sha2::{Digest, Sha256};
use std::fs::{self, DirBuilder, File};
use std::io::{self, ErrorKind, Read};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};
use tokio_util::io::ReaderStream;

/// The folder of temporaries; no shard has this name.
const TEMPORARIES: &str = "tmp";
/// Bytes of one piece of a stream.
const PIECE: usize = 64 * 1024;
/// The longest escaped name: file systems take 255 bytes.
const NAME_BYTES_MAX: usize = 255;

/// The binaries below a folder; clones and other processes may share it.
#[derive(Clone, Debug)]
pub struct FileBinaries {
    folder: PathBuf,
}

impl FileBinaries {
    /// Opens `binaries` in this folder, creates it if needed (mode 0700), and removes temporary
    /// files that crashed processes left more than an hour ago.
    ///
    /// # Errors
    ///
    /// The folder cannot be created or read; the error names the path.
    pub fn open(folder: &Path) -> Result<Self, BinaryError> {
        let folder = folder.join("binaries");
        let temporaries = folder.join(TEMPORARIES);
        make_folder(&temporaries).map_err(at(&temporaries))?;
        temporary::remove_leftovers(&temporaries).map_err(at(&temporaries))?;
        Ok(Self { folder })
    }

    fn path(&self, name: &str) -> Result<PathBuf, BinaryError> {
        let escaped = escape(name);
        if escaped.is_empty() || escaped.len() > NAME_BYTES_MAX {
            return Err(BinaryError::Content(format!(
                "the object's name `{name}` is empty or has more than {NAME_BYTES_MAX} bytes"
            )));
        }
        let digest = Sha256::digest(name.as_bytes());
        let shard = format!("{:02x}", digest[0]);
        Ok(self.folder.join(shard).join(escaped))
    }
}

/// Does blocking work on an object's file; `None` if there is no such object.
async fn with_object<T: Send + 'static>(
    path: &Path,
    work: impl FnOnce(ObjectFile) -> io::Result<T> + Send + 'static,
) -> Result<Option<T>, BinaryError> {
    let file = path.to_owned();
    let done = blocking(move || ObjectFile::open(file)?.map(work).transpose());
    done.await.map_err(at(path))
}

#[async_trait]
impl BinaryDao for FileBinaries {
    async fn put(&self, name: &str, content: Content) -> Result<u64, BinaryError> {
        let path = self.path(name)?;
        let name = name.to_owned();
        let copying = Copying::current();
        let renewed = with_object(&path, move |object| renew(object, &name, &copying));
        if let Some(length) = renewed.await?.flatten() {
            return Ok(length);
        }
        let shard = path.parent().unwrap_or(&self.folder).to_owned();
        let folder = self.folder.clone();
        blocking(move || {
            if !fs::exists(&shard)? {
                make_folder(&shard)?;
                temporary::sync_folder(&folder)?;
            }
            Ok(())
        })
        .await
        .map_err(at(&path))?;
        let created = Temporary::create(&self.folder.join(TEMPORARIES)).await;
        let (temporary, mut file) = created.map_err(at(&self.folder))?;
        let written = match temporary::write(&mut file, content, |_| ()).await {
            Ok(written) => written,
            Err(error) => {
                // An unavailable file server blocks both.
                let _ = blocking(move || {
                    drop((file, temporary));
                    Ok(())
                })
                .await;
                return Err(match error {
                    BinaryError::Backend(e) => at(&path)(e),
                    BinaryError::NotFound(_) | BinaryError::Content(_) => error,
                });
            }
        };
        let published = temporary.publish(path.clone()).await.map_err(at(&path))?;
        match published {
            true => Ok(written),
            // Another put of this name was quicker: its object stays. It may be deleted by now.
            false => Ok(length(&path).await?.unwrap_or(written)),
        }
    }

    async fn get(&self, name: &str) -> Result<Content, BinaryError> {
        let path = self.path(name)?;
        match tokio::fs::File::open(&path).await {
            Ok(file) => {
                let pieces = ReaderStream::with_capacity(file, PIECE);
                Ok(pieces.map(move |piece| piece.map_err(at(&path))).boxed())
            }
            Err(e) if e.kind() == ErrorKind::NotFound => {
                Err(BinaryError::NotFound(name.to_owned()))
            }
            Err(e) => Err(at(&path)(e)),
        }
    }

    async fn delete(&self, name: &str) -> Result<(), BinaryError> {
        let path = self.path(name)?;
        match tokio::fs::remove_file(&path).await {
            Ok(()) => Ok(()),
            Err(e) if e.kind() == ErrorKind::NotFound => Ok(()),
            Err(e) => Err(at(&path)(e)),
        }
    }

    async fn list(&self) -> Result<Vec<String>, BinaryError> {
        let folder = self.folder.clone();
        blocking(move || list(&folder))
            .await
            .map_err(at(&self.folder))
    }

    async fn page(&self, after: Option<&str>) -> Result<ObjectPage, BinaryError> {
        let folder = self.folder.clone();
        let after = after.map(str::to_owned);
        blocking(move || page(&folder, after.as_deref()))
            .await
            .map_err(at(&self.folder))
    }

    async fn delete_older(&self, name: &str, than: Duration) -> Result<bool, BinaryError> {
        let path = self.path(name)?;
        let remove = move |object: ObjectFile| object.remove_if(|found| Ok(age(found)? >= than));
        Ok(with_object(&path, remove).await?.unwrap_or(false))
    }
}

/// Resets the age of an object and returns its length. A damaged one makes room for the new one.
fn renew(mut object: ObjectFile, name: &str, copying: &Copying) -> io::Result<Option<u64>> {
    if is_damaged(&mut object.file, name, copying)? {
        return object.discard().map(|()| None);
    }
    object.renew()
}

fn is_damaged(file: &mut File, name: &str, copying: &Copying) -> io::Result<bool> {
    let Some(hash) = hash_in(name) else {
        return Ok(false);
    };
    let mut digest = Sha256::new();
    let mut piece = vec![0; PIECE];
    loop {
        let length = file.read(&mut piece)?;
        if length == 0 {
            break;
        }
        digest.update(&piece[..length]);
        copying.note_piece();
    }
    let found = hex(&digest.finalize());
    if found != hash {
        tracing::warn!(
            name,
            found,
            "replacing a damaged object in the binary store"
        );
    }
    Ok(found != hash)
}

/// The time since an object was put last; one from the future is young.
fn age(metadata: &fs::Metadata) -> io::Result<Duration> {
    let put = metadata.modified()?;
    Ok(SystemTime::now().duration_since(put).unwrap_or_default())
}

async fn length(path: &Path) -> Result<Option<u64>, BinaryError> {
    match tokio::fs::metadata(path).await {
        Ok(metadata) => Ok(Some(metadata.len())),
        Err(e) if e.kind() == ErrorKind::NotFound => Ok(None),
        Err(e) => Err(at(path)(e)),
    }
}

fn list(folder: &Path) -> io::Result<Vec<String>> {
    let mut names = Vec::new();
    for shard in fs::read_dir(folder)? {
        let shard = shard?;
        if shard.file_name() == TEMPORARIES || !shard.file_type()?.is_dir() {
            continue;
        }
        for object in fs::read_dir(shard.path())? {
            // Files that we did not write are skipped.
            let name = object?.file_name().to_str().and_then(unescape);
            names.extend(name);
        }
    }
    names.sort();
    Ok(names)
}

/// The objects after the position `SHARD/ESCAPED NAME`, ordered by shard and name.
fn page(folder: &Path, after: Option<&str>) -> io::Result<ObjectPage> {
    let (from, behind) = after
        .and_then(|after| after.split_once('/'))
        .unwrap_or_default();
    let mut page = ObjectPage::default();
    for shard in names(folder)? {
        let path = folder.join(&shard);
        if shard == TEMPORARIES || shard.as_str() < from || !path.is_dir() {
            continue;
        }
        for escaped in names(&path)? {
            let Some(name) = unescape(&escaped) else {
                continue;
            };
            if shard == from && escaped.as_str() <= behind {
                continue;
            }
            if page.objects.len() == OBJECTS_PAGE_MAX {
                return Ok(page);
            }
            // One that was deleted just now is no error.
            if let Ok(metadata) = fs::metadata(path.join(&escaped)) {
                page.next = Some(format!("{shard}/{escaped}"));
                page.objects.push((name, age(&metadata)?));
            }
        }
    }
    page.next = None;
    Ok(page)
}

/// What is in a folder, sorted.
fn names(folder: &Path) -> io::Result<Vec<String>> {
    let entries = fs::read_dir(folder)?;
    let names = entries.map(|entry| Ok(entry?.file_name().into_string().ok()));
    let mut names: Vec<String> = names
        .filter_map(io::Result::transpose)
        .collect::<io::Result<_>>()?;
    names.sort();
    Ok(names)
}

fn make_folder(path: &Path) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(0o700).create(path)
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Bytes;
    use doyen_runtime::store::conformance::check_binaries;
    use futures_util::stream;
    use std::sync::Arc;

    fn content(text: &'static str) -> Content {
        stream::iter([Ok(Bytes::from_static(text.as_bytes()))]).boxed()
    }

    #[tokio::test]
    async fn files_pass_the_conformance_suite() {
        let temporary = tempfile::tempdir().unwrap();
        check_binaries(|| Arc::new(FileBinaries::open(temporary.path()).unwrap())).await;
        let left = fs::read_dir(temporary.path().join("binaries/tmp")).unwrap();
        assert_eq!(left.count(), 0, "temporaries are left");
    }

    #[tokio::test]
    async fn checking_a_known_object_is_progress() {
        let temporary = tempfile::tempdir().unwrap();
        let store = FileBinaries::open(temporary.path()).unwrap();
        let name = hex(&Sha256::digest("same"));
        store.put(&name, content("same")).await.unwrap();
        let copying = Copying::default();
        let again = copying.clone().follow(store.put(&name, content("same")));
        again.await.unwrap();
        assert!(!copying.left_of(Duration::from_secs(3600)).is_zero());
    }

    #[tokio::test]
    async fn second_put_resets_age() {
        let temporary = tempfile::tempdir().unwrap();
        let store = FileBinaries::open(temporary.path()).unwrap();
        let day = Duration::from_secs(86_400);
        let grow_old = || {
            let file = File::options().append(true).open(store.path("a").unwrap());
            file.unwrap().set_modified(SystemTime::now() - day).unwrap();
        };
        store.put("a", content("first")).await.unwrap();
        grow_old();
        assert!(store.page(None).await.unwrap().objects[0].1 >= day);
        assert_eq!(store.put("a", content("x")).await.unwrap(), 5);
        assert!(!store.delete_older("a", day).await.unwrap());
        grow_old();
        assert!(store.delete_older("a", day).await.unwrap());
        assert_eq!(store.put("a", content("x")).await.unwrap(), 1);
    }

    #[tokio::test]
    async fn put_replaces_damaged_object() {
        let temporary = tempfile::tempdir().unwrap();
        let store = FileBinaries::open(temporary.path()).unwrap();
        let binary = hex(&Sha256::digest(b"content"));
        for name in [binary.clone(), format!("{binary}-result-1")] {
            let path = store.path(&name).unwrap();
            store.put(&name, content("content")).await.unwrap();
            for damaged in ["cont", "CONTENT"] {
                fs::write(&path, damaged).unwrap();
                assert_eq!(store.put(&name, content("content")).await.unwrap(), 7);
                assert_eq!(fs::read(&path).unwrap(), b"content");
            }
        }
    }

    /// After a successful put the object exists, whatever is deleted concurrently.
    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn put_survives_concurrent_sweep() {
        let temporary = tempfile::tempdir().unwrap();
        let store = FileBinaries::open(temporary.path()).unwrap();
        let path = store.path("a").unwrap();
        let day = Duration::from_secs(86_400);
        // The winner depends on the machine, so the sweep's lead grows until it has won at least
        // once.
        let mut round = 0;
        let mut deleted = 0;
        let mut lead = Duration::ZERO;
        while round < 300 || deleted == 0 {
            round += 1;
            assert!(
                round < 3_000,
                "nothing was ever deleted: this proves nothing"
            );
            store.put("a", content("x")).await.unwrap();
            let file = File::options().append(true).open(&path).unwrap();
            file.set_modified(SystemTime::now() - day).unwrap();
            let sweeping = store.clone();
            let sweep = tokio::spawn(async move { sweeping.delete_older("a", day).await.unwrap() });
            std::thread::sleep(lead);
            store.put("a", content("x")).await.unwrap();
            if sweep.await.unwrap() {
                deleted += 1;
                lead /= 2;
            } else {
                lead += Duration::from_micros(20);
            }
            assert!(path.exists(), "a put that was answered is lost");
        }
    }

    #[tokio::test]
    async fn names_cannot_escape_or_overflow() {
        let temporary = tempfile::tempdir().unwrap();
        let store = FileBinaries::open(temporary.path()).unwrap();
        for name in ["../../up", "/etc/passwd", "..", "a/../../b"] {
            store.put(name, content("x")).await.unwrap();
            let path = store.path(name).unwrap();
            assert_eq!(path.parent().unwrap().parent().unwrap(), store.folder);
            assert!(fs::read(path).is_ok());
        }
        let long = store.put(&"ü".repeat(50), content("x")).await;
        let text = long.unwrap_err().to_string();
        assert!(text.contains("255"), "{text}");
    }

    #[tokio::test]
    async fn error_names_path_and_key() {
        let temporary = tempfile::tempdir().unwrap();
        let store = FileBinaries::open(temporary.path()).unwrap();
        fs::remove_dir_all(temporary.path().join("binaries")).unwrap();
        fs::write(temporary.path().join("binaries"), "a file").unwrap();
        let text = store.put("a", content("x")).await.unwrap_err().to_string();
        assert!(
            text.contains("binaries") && text.contains("doyen.data-dir"),
            "{text}"
        );
    }
}
