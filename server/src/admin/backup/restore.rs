//! Makes a new site of a verified backup.
//!
//! The [`Marker`] is written first and becomes the `cluster` record last, so the site is there whole
//! or not at all. A run that finds the marker deletes the records of the run before and starts over.
//!
//! | at the time of the backup | in the new site |
//! | --- | --- |
//! | a context was live | `KILLED`, or `FINISHED` if it was being deleted; one that starts again has a new id |
//! | a context operation was undecided | forgotten |
//! | a callback was pending | `FAILED`, unless it is to be sent; it may then contradict what the original has sent |
//! | a batch of Livy's had not ended | `dead`; new ids are a million higher, since the original may have used the next ones |
//! | a server was drained, or a pool had spares | neither is kept |

use super::Site;
use super::format::{Entry, Reader};
use super::marker::Marker;
use super::progress::Progress;
use super::target::Target;
use super::verify::{Summary, Verified};
use anyhow::{Result, anyhow, bail};
use bytes::Bytes;
use doyen_core::records::cluster::ClusterRecord;
use doyen_core::records::layout::{Layout, cluster_key};
use doyen_core::records::restore::{Callbacks, Restoration, StartContexts};
use doyen_core::store::transaction::{FOLDER_RECORDS_MAX, Stored};
use doyen_runtime::store::BinaryError;
use futures_util::{StreamExt, stream};
use serde::Serialize;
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
    let mut target = claim(site, options)?;
    let restored = (|| {
        // The objects of an interrupted run stay: their names stand for their content.
        target.delete_below(Layout::new(&target.id).root())?;
        let (mut reader, header) = Reader::open(input).map_err(changed)?;
        let (survey, now) = (verified.survey, target.now);
        let mut restoration =
            Restoration::new(survey, &header.cluster, header.created, &target.id, now)
                .with(options.contexts, options.callbacks);
        let expired_jobs = target.copy(&mut reader, &mut restoration, options, &mut keep_tokens)?;
        if reader.checksum != verified.summary.checksum {
            return Err(changed(anyhow!("has other content")));
        }
        let started_contexts = restoration.started_contexts().to_vec();
        target.finish(restoration)?;
        target.publish(header.cluster_fields, Vec::new())?;
        Ok(Restored {
            backup: verified.summary,
            cluster: target.id.to_string(),
            started_contexts,
            expired_jobs,
        })
    })();
    restored.map_err(|error: anyhow::Error| {
        anyhow!("{error}\nThe site is half restored, and no server starts with it. Remove the cause, and run `doyen restore` again.")
    })
}

#[expect(clippy::needless_pass_by_value, reason = "for `map_err`")]
fn changed(error: anyhow::Error) -> anyhow::Error {
    anyhow!("the backup was verified, but now it {error}")
}

/// What ZooKeeper has held, it can hold again.
fn check_limits(site: &Site, verified: &Verified) -> Result<()> {
    let (folder, records) = verified.survey.largest_folder();
    let is_new_to_it = site.store_kind() == "zookeeper" && verified.summary.store != "zookeeper";
    if is_new_to_it && records > FOLDER_RECORDS_MAX {
        bail!(
            "the backup has {records} records in `{folder}`, and ZooKeeper takes \
             {FOLDER_RECORDS_MAX} in one folder; restore into PostgreSQL or the embedded store"
        );
    }
    Ok(())
}

/// Marks an empty store, or takes over the marker of an interrupted restore.
fn claim<'a>(site: &'a Site, options: &RestoreOptions) -> Result<Target<'a>> {
    let found = site.read([cluster_key()])?;
    let marker = match (found.records.get(&cluster_key()), Marker::of(&found)) {
        (_, Some(marker)) if marker.repair.is_some() => bail!(marker.unfinished()),
        (_, Some(marker)) => marker,
        (Some(stored), None) => bail!(occupied(site, stored)?),
        (None, None) => {
            check_binary_store(site, options)?;
            Marker::new(None)
        }
    };
    Target::claim(site, &found, &marker)
}

impl Target<'_> {
    /// Returns the number of jobs that are past the retention.
    fn copy(
        &mut self,
        reader: &mut Reader<'_>,
        restoration: &mut Restoration,
        options: &RestoreOptions,
        keep_tokens: &mut impl FnMut(&[u8]) -> Result<()>,
    ) -> Result<u64> {
        let mut progress = Progress::new("restoring");
        let mut expired_jobs = 0;
        loop {
            match reader.next().map_err(changed)? {
                Entry::Records(records) => {
                    for record in records {
                        let modified = self.place(restoration, &record)?;
                        let is_past = modified.after(options.retention) < self.now;
                        expired_jobs += u64::from(record.kind() == "done" && is_past);
                        progress.add_record();
                    }
                }
                Entry::Object(name) => self.put_object(&name, reader, &mut progress)?,
                Entry::Tokens(tokens) => keep_tokens(&tokens)?,
                Entry::End(_) => return Ok(expired_jobs),
            }
        }
    }

    fn put_object(
        &self,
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
        let (binaries, owned) = (Arc::clone(&self.site.binaries), name.to_owned());
        let put = async move { binaries.put(&owned, content.fuse().boxed()).await };
        let put = self.site.runtime.spawn(put);
        // A store that has the object, or has failed, reads no further; its answer says which.
        while let Some(bytes) = reader.data().map_err(changed)? {
            progress.add_bytes(bytes.len());
            let _ = parts.blocking_send(Some(bytes.into()));
        }
        let _ = parts.blocking_send(None);
        let put = self.site.runtime.block_on(put);
        let put = put?;
        put.map_err(|error| anyhow!("cannot write {name}: {error}"))?;
        progress.add_object();
        Ok(())
    }
}

/// Why a store with a `cluster` record is refused.
fn occupied(site: &Site, stored: &Stored) -> Result<String> {
    let remedy = match site.store_kind() {
        "zookeeper" => "set spark.jobserver.zookeeperdao.dir to a new path",
        "postgres" => "set doyen.postgres.url to an empty database",
        _ => "move `store` and `binaries` out of the data folder, or set another doyen.data-dir",
    };
    let mut state = "already holds a site".to_owned();
    if let Ok(cluster) = stored.value.read::<ClusterRecord>() {
        let pulse = Layout::new(&cluster.id).pulse();
        let found = site.read([pulse.clone()])?;
        let is_recent = |pulse: &Arc<Stored>| pulse.modified.after(IN_USE_WITHIN) > found.stamp;
        let oldest = cluster.roster.oldest();
        if let Some(server) = oldest.filter(|_| found.records.get(&pulse).is_some_and(is_recent)) {
            state = format!("is in use by the server at {}", server.address);
        }
    }
    Ok(format!(
        "the {} store {state}, and a restore needs an empty one. Stop its contexts and servers; \
         then {remedy}. Nothing was written",
        site.store_kind()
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
