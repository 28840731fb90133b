//! Reads a site, which may be running, into a backup. It writes nothing to the stores.
//!
//! The objects that a record names are copied before the record. If one is gone, the record is read
//! again: either it was deleted or changed meanwhile, or the site itself lacks the object.
//!
//! It is no snapshot. A job that ends meanwhile is restored once, with its outcome or as
//! unfinished, and what is deleted meanwhile is in it whole or not at all. Records, fields and
//! objects of a later release are copied too. Memory grows only with the number of objects,
//! contexts, unfinished jobs and idempotency keys.

use super::Site;
use super::format::{
    ENTRY_BYTES_MAX, FORMAT, Header, Trailer, Writer, is_object_name, is_storable,
};
use super::verify::{Summary, Tally};
use anyhow::{Result, anyhow, bail};
use doyen_core::identity::{ContextId, JobId};
use doyen_core::jobs::recovery::{Marker, PROBLEMS_MAX, Problems, saved};
use doyen_core::jobs::retention::class_path_objects;
use doyen_core::records::cluster::ClusterRecord;
use doyen_core::records::data::DataRecord;
use doyen_core::records::job::{BinaryRecord, JobRecord, Payload};
use doyen_core::records::layout::{Layout, cluster_key};
use doyen_core::records::restore::SavedRecord;
use doyen_core::records::rows::row_objects;
use doyen_core::store::key::Key;
use doyen_core::store::transaction::Stored;
use doyen_core::time::Stamp;
use doyen_runtime::store::BinaryError;
use doyen_stores::logs::log::LogRecord;
use doyen_support::hex::hex;
use futures_util::StreamExt;
use sha2::{Digest, Sha256};
use std::collections::BTreeSet;
use std::io::{self, Write};

/// A driver could keep a backup at one log for ever, by naming other missing objects each time.
const REREADS_MAX: usize = 100;

struct Backup<'a, W: Write> {
    site: &'a Site,
    layout: Layout,
    writer: Writer<W>,
    tally: Tally,
    /// The names of the objects that were copied.
    copied: BTreeSet<String>,
    problems: Problems,
}

/// Writes a backup of a site and its token file.
pub(crate) fn create(site: &Site, tokens: Option<&[u8]>, output: impl Write) -> Result<Summary> {
    let mut problems = Problems::default();
    let (cluster, created) = cluster(site, &mut problems)?;
    let header = Header {
        release: env!("CARGO_PKG_VERSION").to_owned(),
        created,
        cluster: cluster.id.clone(),
        cluster_fields: cluster.rest,
        store: site.store_kind.name().to_owned(),
    };
    let mut backup = Backup {
        site,
        layout: Layout::new(&cluster.id),
        writer: Writer::new(output, &header).map_err(unwritten)?,
        tally: Tally::new(header, "backing up"),
        copied: BTreeSet::new(),
        problems,
    };
    let layout = backup.layout.clone();
    site.walk_cluster(&layout, |key, stored| backup.copy_record(key, stored))?;
    // Those of records that this release does not know are among the others.
    for name in site.object_names()? {
        backup.copy_object(&name)?;
    }
    if let Some(tokens) = tokens {
        backup.copy_tokens(tokens)?;
    }
    if self::cluster(site, &mut Problems::default())?.0.id != cluster.id {
        bail!("the store's data was replaced during the backup; run it again");
    }
    backup.finish()
}

fn cluster(site: &Site, problems: &mut Problems) -> Result<(ClusterRecord, Stamp)> {
    let found = site.read([cluster_key()])?;
    if let Some(marker) = Marker::of(&found) {
        bail!(marker.unfinished());
    }
    let stored = found.records.get(&cluster_key()).ok_or_else(|| {
        anyhow!(
            "the {} store holds no site; pass the servers' configuration with --config",
            site.store_kind.name()
        )
    })?;
    let cluster = ClusterRecord::salvage(&stored.value).ok_or_else(|| {
        anyhow!("the record `cluster` of the store is damaged; run `doyen repair`")
    })?;
    if stored.value.read::<ClusterRecord>().is_err() {
        problems.add("left out a damaged field of the record `cluster`; run `doyen repair`");
    }
    Ok((cluster, found.stamp))
}

impl<W: Write> Backup<'_, W> {
    fn copy_record(&mut self, key: &Key, stored: &Stored) -> Result<()> {
        let mut stored = stored.clone();
        let mut rereads = 0;
        let record = loop {
            let record = saved(&self.layout, key, &stored);
            let path = &record.path;
            if !is_storable(&record) {
                self.problems.add(&format!(
                    "left out the record {path:?}: not every store takes it"
                ));
                return Ok(());
            }
            let mut missing = Vec::new();
            for name in objects_of(&record) {
                if !self.copy_object(&name)? {
                    missing.push(name);
                }
                // A job's own code can make its result name any number of pieces of rows.
                if missing.len() == PROBLEMS_MAX {
                    break;
                }
            }
            if missing.is_empty() {
                break record;
            }
            match self.site.read([key.clone()])?.records.get(key) {
                // A job may have moved on to its terminal record, which is read later.
                None => return Ok(()),
                // A log that grows changes all the time, and may still name what is missing.
                Some(now) if rereads < REREADS_MAX && !still_names(now, &record, &missing) => {
                    rereads += 1;
                    stored = Stored::clone(now);
                }
                Some(_) if self.is_being_cleaned_up(&record)? => return Ok(()),
                Some(_) => {
                    let names = missing.join(", ");
                    self.problems.add(&format!(
                        "{path} names {names}, which the binary store lacks"
                    ));
                    break record;
                }
            }
        };
        self.tally.survey.see(&record);
        self.tally.progress.add_record();
        self.writer.record(&record).map_err(unwritten)
    }

    /// The clean-up of a log whose job or context is gone deletes the objects before the record.
    fn is_being_cleaned_up(&self, record: &SavedRecord) -> Result<bool> {
        let Some(owner) = log_owner(record) else {
            return Ok(false);
        };
        let layout = &self.layout;
        let job = JobId::new(owner);
        let context = ContextId::new(owner);
        let places = [
            layout.job_context(&job),
            layout.done(&job),
            layout.context(&context),
            layout.ended(&context),
        ];
        let owners = self.site.read(places)?.records;
        let mut owners = owners.values().map(|owner| owner.value.read::<JobRecord>());
        Ok(owners.all(|owner| owner.is_ok_and(|job| job.is_expired())))
    }

    /// Returns whether the store has the object.
    fn copy_object(&mut self, name: &str) -> Result<bool> {
        if self.copied.contains(name) {
            return Ok(true);
        }
        if !is_object_name(name) {
            self.problems.add(&format!(
                "left out the object {name:?}: not every store takes its name"
            ));
            return Ok(true);
        }
        let failed = |error| anyhow!("cannot read {name} from the binary store: {error}");
        let runtime = &self.site.runtime;
        let mut content = match runtime.block_on(self.site.binaries.get(name)) {
            Err(BinaryError::NotFound(_)) => return Ok(false),
            content => content.map_err(failed)?,
        };
        self.writer.begin_object(name).map_err(unwritten)?;
        // A binary's name is the hash of its content. The store checks the other hashed names.
        let is_hash = name.len() == 64 && name.bytes().all(|byte| byte.is_ascii_hexdigit());
        let mut digest = is_hash.then(Sha256::new);
        let mut is_damaged = false;
        while let Some(bytes) = runtime.block_on(content.next()) {
            let bytes = match bytes {
                Err(BinaryError::Content(_)) => {
                    is_damaged = true;
                    break;
                }
                bytes => bytes.map_err(failed)?,
            };
            digest.iter_mut().for_each(|digest| digest.update(&bytes));
            self.writer.data(&bytes).map_err(unwritten)?;
            self.tally.progress.add_bytes(bytes.len());
        }
        self.writer.end_object().map_err(unwritten)?;
        if is_damaged || digest.is_some_and(|digest| hex(&digest.finalize()) != name) {
            self.problems
                .add(&format!("the object {name} is damaged in the binary store"));
        }
        self.tally.progress.add_object();
        self.copied.insert(name.to_owned());
        Ok(true)
    }

    fn copy_tokens(&mut self, tokens: &[u8]) -> Result<()> {
        if tokens.len() > ENTRY_BYTES_MAX {
            let mib = ENTRY_BYTES_MAX >> 20;
            self.problems.add(&format!(
                "left out the token file: it has more than {mib} MiB"
            ));
            return Ok(());
        }
        self.tally.has_tokens = true;
        self.writer.tokens(tokens).map_err(unwritten)
    }

    fn finish(self) -> Result<Summary> {
        let problems = self.problems.lines();
        let trailer = Trailer { problems };
        let checksum = self.writer.finish(&trailer).map_err(unwritten)?;
        Ok(self.tally.finish(FORMAT, checksum, trailer).summary)
    }
}

#[expect(clippy::needless_pass_by_value, reason = "for `map_err`")]
fn unwritten(error: io::Error) -> anyhow::Error {
    anyhow!("cannot write the backup: {error}")
}

fn log_owner(record: &SavedRecord) -> Option<&str> {
    let owner = record.name().strip_suffix("-log");
    owner.filter(|_| record.kind() == "observe")
}

/// Whether a later write of `record` names any of these objects.
fn still_names(later: &Stored, record: &SavedRecord, objects: &[String]) -> bool {
    let later = SavedRecord::new(&record.path, later.modified, later.value.clone());
    objects_of(&later).iter().any(|name| objects.contains(name))
}

/// The objects that a record needs. A job's class path is not among them: no job runs again.
pub(super) fn objects_of(record: &SavedRecord) -> Vec<String> {
    let value = &record.value;
    let names = match (record.kind(), log_owner(record)) {
        ("binary", _) => value.read::<BinaryRecord>().map(|binary| {
            let versions = binary.versions.into_iter();
            versions.map(|version| version.hash).collect()
        }),
        ("context", _) => value.read().map(|context| class_path_objects(&context)),
        ("data", _) => value.read::<DataRecord>().map(|file| vec![file.object]),
        ("job" | "done", _) => value.read::<JobRecord>().map(|job| {
            let rows: Vec<String> = row_objects(&job).collect();
            let payloads = [Some(job.config), job.result].into_iter().flatten();
            let names = payloads.filter_map(|payload| match payload {
                Payload::Object(name) => Some(name),
                Payload::Inline(_) => None,
            });
            names.chain(rows).collect()
        }),
        (_, Some(owner)) => value.read::<LogRecord>().map(|log| {
            let segments = log.segments.iter();
            segments.map(|segment| segment.object(owner)).collect()
        }),
        _ => Ok(Vec::new()),
    };
    names.unwrap_or_default()
}
