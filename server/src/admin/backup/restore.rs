//! Makes a new site of a verified backup.
//!
//! [`Restore`] writes the records; this reads the file, and writes its objects.
//!
//! | at the time of the backup | in the new site |
//! | --- | --- |
//! | a context was live | `KILLED`, or `FINISHED` if it was being deleted; one that starts again has a new id |
//! | a context operation was undecided | forgotten |
//! | a callback was pending | `FAILED`, unless it is to be sent; it may then contradict what the original has sent |
//! | a batch of Livy's had not ended | `dead`; new ids are a million higher, since the original may have used the next ones |
//! | a server was drained, or a pool had spares | neither is kept |

use super::format::{Entry, Reader};
use super::progress::Progress;
use super::verify::{Summary, Verified};
use super::{Requests, Site};
use crate::admin::stores::backend;
use anyhow::{Result, anyhow, bail};
use bytes::Bytes;
use doyen_core::jobs::recovery::{Backup, Failure, Marker, Request, Response, Restore};
use doyen_core::records::cluster::ClusterRecord;
use doyen_core::records::layout::{Layout, cluster_key};
use doyen_core::records::restore::{Callbacks, SavedRecord, StartContexts};
use doyen_core::store::transaction::{Snapshot, Stored};
use doyen_runtime::store::BinaryError;
use futures_util::{StreamExt, stream};
use serde::Serialize;
use std::fmt::Display;
use std::io::Read;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;

/// A site whose singleton holder has written its store heartbeat this recently is running.
const IN_USE_WITHIN: Duration = Duration::from_secs(10);

/// The choices of a restore.
pub(crate) struct RestoreOptions {
    pub(crate) contexts: StartContexts,
    pub(crate) callbacks: Callbacks,
    /// Whether the binary store may hold objects already.
    pub(crate) reuses_binaries: bool,
    /// How long the new site keeps its history.
    pub(crate) retention: Duration,
}

/// What a restore did. The names of the fields are those of `--json`.
#[derive(Debug, Serialize)]
pub(crate) struct Restored {
    pub(crate) backup: Summary,
    /// The id of the new cluster.
    pub(crate) cluster: String,
    pub(crate) started_contexts: Vec<String>,
    /// Jobs that are older than the new site keeps them.
    pub(crate) expired_jobs: u64,
}

/// Writes the backup in `input`, which was `verified` before, into an empty site. `keep_tokens` is
/// given its token file before the site can start.
pub(crate) fn restore(
    site: &Site,
    verified: Verified,
    input: impl Read,
    options: &RestoreOptions,
    mut keep_tokens: impl FnMut(&[u8]) -> Result<()>,
) -> Result<Restored> {
    check_limits(site, &verified)?;
    let found = vacant(site, options)?;
    let Verified {
        summary,
        survey,
        header,
    } = verified;
    let backup = Backup {
        survey,
        cluster: header.cluster,
        cluster_fields: header.cluster_fields,
        created: header.created,
        contexts: options.contexts,
        callbacks: options.callbacks,
        retention: options.retention,
    };
    let mut source = Source {
        site,
        reader: Reader::open(input).map(|(reader, _)| reader),
        checksum: &summary.checksum,
        keep_tokens: &mut keep_tokens,
        progress: Progress::new("restoring"),
    };
    let requests = Requests::of(site);
    let restored = site.run(Restore::restore(found, backup), |request| match request {
        Request::Records => Response::Records(source.records().map_err(|error| error.to_string())),
        other => site.runtime.block_on(requests.perform(other)),
    });
    drop(source);
    match restored {
        Ok(restored) => Ok(Restored {
            backup: summary,
            cluster: restored.cluster.to_string(),
            started_contexts: restored.started_contexts,
            expired_jobs: restored.expired_jobs,
        }),
        Err(Failure::Refused(why)) => Err(anyhow!(why)),
        Err(Failure::Interrupted(why)) => Err(anyhow!(
            "{why}\nThe site is half restored, and no server starts with it. Remove the cause, and \
             run `doyen restore` again."
        )),
    }
}

fn changed(error: impl Display) -> anyhow::Error {
    anyhow!("the backup was verified, but now it {error}")
}

/// The kind of store that the backup was taken from can hold it again.
fn check_limits(site: &Site, verified: &Verified) -> Result<()> {
    if site.store_kind.name() == verified.summary.store {
        return Ok(());
    }
    let (folder, records) = verified.survey.largest_folder();
    backend(&site.store_kind).check_folder_size(folder, records)
}

/// A read that shows an empty store, or the marker of an interrupted restore.
fn vacant(site: &Site, options: &RestoreOptions) -> Result<Snapshot> {
    let found = site.read([cluster_key()])?;
    match (found.records.get(&cluster_key()), Marker::of(&found)) {
        (_, Some(marker)) if marker.is_repair() => bail!(marker.unfinished()),
        (_, Some(_)) => {}
        (Some(stored), None) => bail!(occupied(site, stored)?),
        (None, None) => check_binary_store(site, options)?,
    }
    Ok(found)
}

/// The second pass over the backup.
struct Source<'a, 'r> {
    site: &'a Site,
    reader: Result<Reader<'r>>,
    /// Of the first pass.
    checksum: &'a str,
    keep_tokens: &'a mut dyn FnMut(&[u8]) -> Result<()>,
    progress: Progress,
}

impl Source<'_, '_> {
    /// Restores all up to the next records, and returns those.
    fn records(&mut self) -> Result<Option<Vec<SavedRecord>>> {
        let reader = self.reader.as_mut().map_err(changed)?;
        loop {
            match reader.next().map_err(changed)? {
                Entry::Records(records) => {
                    self.progress.add_records(records.len());
                    return Ok(Some(records));
                }
                Entry::Object(name) => put_object(self.site, &name, reader, &mut self.progress)?,
                Entry::Tokens(tokens) => (self.keep_tokens)(&tokens)?,
                Entry::End(_) if reader.checksum == self.checksum => return Ok(None),
                Entry::End(_) => return Err(changed("has other content")),
            }
        }
    }
}

fn put_object(
    site: &Site,
    name: &str,
    reader: &mut Reader<'_>,
    progress: &mut Progress,
) -> Result<()> {
    // `None` is the object's end. A channel that closes before it must not leave half an object.
    let (parts, received) = mpsc::channel::<Option<Bytes>>(2);
    let content = stream::try_unfold(received, async |mut received| {
        let part = received.recv().await;
        let part = part.ok_or_else(|| BinaryError::Content("the restore ended".to_owned()))?;
        Ok(part.map(|bytes| (bytes, received)))
    });
    let binaries = Arc::clone(&site.binaries);
    let owned = name.to_owned();
    let put = async move { binaries.put(&owned, content.fuse().boxed()).await };
    let put = site.runtime.spawn(put);
    // A store that has the object, or has failed, reads no further; its answer says which.
    while let Some(bytes) = reader.data().map_err(changed)? {
        progress.add_bytes(bytes.len());
        let _ = parts.blocking_send(Some(bytes.into()));
    }
    let _ = parts.blocking_send(None);
    let put = site.runtime.block_on(put)?;
    put.map_err(|error| anyhow!("cannot write {name}: {error}"))?;
    progress.add_object();
    Ok(())
}

/// Why a store with a `cluster` record is refused.
fn occupied(site: &Site, stored: &Stored) -> Result<String> {
    let remedy = backend(&site.store_kind).empty_store_remedy();
    let mut state = "already holds a site".to_owned();
    if let Ok(cluster) = stored.value.read::<ClusterRecord>() {
        let heartbeat = Layout::new(&cluster.id).pulse();
        let found = site.read([heartbeat.clone()])?;
        let is_recent =
            |heartbeat: &Arc<Stored>| heartbeat.modified.after(IN_USE_WITHIN) > found.stamp;
        let oldest = cluster.roster.oldest();
        if let Some(server) =
            oldest.filter(|_| found.records.get(&heartbeat).is_some_and(is_recent))
        {
            state = format!("is in use by the server at {}", server.address);
        }
    }
    Ok(format!(
        "the {} store {state}, and a restore needs an empty one. Stop its contexts and servers; \
         then {remedy}. Nothing was written",
        site.store_kind.name()
    ))
}

/// Each site deletes the objects that its own records do not name, so two cannot share a store.
fn check_binary_store(site: &Site, options: &RestoreOptions) -> Result<()> {
    let objects = site.object_names()?.len();
    if objects == 0 || options.reuses_binaries {
        return Ok(());
    }
    Err(anyhow!(
        "the binary store already holds {objects} objects. Configure an empty one; or, if the site \
         that used it will never run again, pass --reuse-binaries. Nothing was written"
    ))
}
