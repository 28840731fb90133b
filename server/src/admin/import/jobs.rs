//! Imports a job that has ended, with its configuration and result.
//!
//! [`doyen_core::records::imported`] says where it is stored.
//!
//! A result is converted from Java serialization if it consists of strings, numbers, arrays,
//! tuples, options and the usual lists and maps, up to 16 MiB. The old server converts any other,
//! such as a case class or a set, and is also asked for a result that is not stored. A job whose
//! configuration or result is missing or damaged comes without it, and a later run completes it. A
//! job that `--include-unfinished` has made `ERROR` is corrected once a run finds that it has
//! ended.

use super::report::Outcome;
use super::site::Site;
use super::source::{Error, LIVE_STATES, OldJob, Result};
use super::target::{Target, record};
use doyen_auth::ANONYMOUS;
use doyen_core::identity::{ContextId, JobId};
use doyen_core::records::imported::{Completeness, ImportedRecord};
use doyen_core::records::job::{JobError, JobRecord, JobState};
use doyen_core::records::long_lived::create_final;
use doyen_core::store::key::{Key, escape};
use doyen_core::store::transaction::Version;
use doyen_core::store::{Versioned, encode};
use doyen_core::time::Stamp;
use serde::de::IgnoredAny;
use sha2::{Digest, Sha256};
use std::time::Duration;

const ID_BYTES_MAX: usize = 128;
/// Of an error's message and of its stack trace, so that the record fits a transaction.
const ERROR_BYTES_MAX: usize = 32 * 1024;
/// A start that lies further ahead is not a difference between clocks.
const CLOCK_SKEW_MAX_MS: u64 = 15 * 60 * 1000;

/// Which jobs are imported.
#[derive(Clone, Copy)]
pub(crate) struct JobRules {
    /// How long Doyen keeps a job after its end.
    pub(crate) retention: Duration,
    /// Whether jobs that have not ended are imported as failed.
    pub(crate) include_unfinished: bool,
}

/// What Doyen holds of a job.
enum Existing {
    /// Perhaps its pointer, which the cleanup of release 0.1 leaves behind.
    Nothing(Option<Version>),
    Partial(Key, Box<Versioned<JobRecord>>),
    Whole,
}

pub(super) async fn import(
    site: &Site,
    target: &Target,
    rules: JobRules,
    id: &str,
) -> Result<Outcome> {
    // The id becomes a part of paths, here and in the old store.
    if id.is_empty() || id.len() > ID_BYTES_MAX || escape(id) != id {
        return Err(Error::Record("this is not a job id".to_owned()));
    }
    let id = JobId::new(id);
    let existing = find(target, &id).await?;
    if matches!(existing, Existing::Whole) {
        return Ok(Outcome::Present);
    }
    let Some(old) = site.metadata.job(id.as_str()).await? else {
        return Ok(Outcome::Gone);
    };
    let is_unfinished = LIVE_STATES.contains(&old.state.as_str());
    if is_unfinished && !rules.include_unfinished {
        return Ok(Outcome::Unfinished);
    }
    if old.started.0 > target.now.0.saturating_add(CLOCK_SKEW_MAX_MS) {
        let reason = "it starts in the future; check the clocks and --from-time-zone";
        return Err(Error::Record(reason.to_owned()));
    }
    let mut losses = Vec::new();
    let mut job = convert(&id, old, target.now, &mut losses)?;
    let age = target
        .now
        .0
        .saturating_sub(job.ended.unwrap_or(job.started).0);
    if Duration::from_millis(age) >= rules.retention {
        return Ok(Outcome::Expired);
    }
    let key = match &existing {
        Existing::Partial(key, earlier) => {
            keep_earlier(&mut job, &earlier.value);
            key.clone()
        }
        _ => target.layout.done(&history_name(&id, job.started)),
    };
    let is_whole = add_payloads(site, target, &key, &mut job, &mut losses).await?;
    job.set_imported(match is_whole && !is_unfinished {
        true => Completeness::Whole,
        false => Completeness::Partial,
    });
    let is_new = write(target, existing, key, job).await?;
    Ok(match (losses.is_empty(), is_new) {
        (false, _) => Outcome::Partial(losses.join("; ")),
        (true, true) => Outcome::Imported,
        (true, false) => Outcome::Present,
    })
}

async fn find(target: &Target, id: &JobId) -> Result<Existing> {
    let pointer = target.layout.imported(id);
    let own = target.layout.done(id);
    let found = target.read([pointer.clone(), own.clone()]).await?;
    // The source is this very cluster.
    if found.records.contains_key(&own) {
        return Ok(Existing::Whole);
    }
    let Some(pointer) = record::<ImportedRecord>(&found, &pointer)? else {
        return Ok(Existing::Nothing(None));
    };
    let key = pointer.value.record;
    Ok(
        match record::<JobRecord>(&target.read([key.clone()]).await?, &key)? {
            None => Existing::Nothing(Some(pointer.version)),
            Some(job) if is_partial(&job.value) => Existing::Partial(key, Box::new(job)),
            Some(_) => Existing::Whole,
        },
    )
}

/// Earlier releases marked a job as whole although they had found no result.
fn is_partial(job: &JobRecord) -> bool {
    job.imported() == Some(Completeness::Partial) || lacks_result(job)
}

fn lacks_result(job: &JobRecord) -> bool {
    job.state == JobState::Finished && job.result.is_none()
}

/// What an earlier run could read stays, also if this one cannot or has a poorer source.
fn keep_earlier(job: &mut JobRecord, earlier: &JobRecord) {
    job.result.clone_from(&earlier.result);
    (job.config, job.sync) = (earlier.config.clone(), earlier.sync);
    // The REST interface shows no class path, and in older releases no id of the context.
    if job.class_path.is_empty() {
        job.class_path.clone_from(&earlier.class_path);
    }
    if job.context.as_str().is_empty() {
        job.context = earlier.context.clone();
    }
    if job.error == earlier.error && job.state == earlier.state {
        job.ended = earlier.ended;
    }
}

fn convert(id: &JobId, old: OldJob, now: Stamp, losses: &mut Vec<String>) -> Result<JobRecord> {
    let context = ContextId::new(old.context_id);
    let mut job = JobRecord::new(
        id.clone(),
        context,
        old.context_name,
        old.main_class,
        old.started,
    );
    job.class_path = old.class_path;
    // A synchronous job is one without a stored configuration, and none has been read yet.
    job.sync = true;
    // spark-jobserver records no owner, so the job is visible to all.
    ANONYMOUS.clone_into(&mut job.user);
    // Its own cleanup completes a missing end in the same way.
    job.ended = Some(old.ended.unwrap_or(old.started));
    job.error = old.error;
    job.state = match old.state.as_str() {
        "FINISHED" => JobState::Finished,
        "ERROR" => JobState::Error,
        "KILLED" => JobState::Killed,
        state if LIVE_STATES.contains(&state) => {
            let message = format!("The job was {state} in spark-jobserver when it was imported");
            (job.error, job.ended) = (Some(JobError::new("", message)), Some(now));
            JobState::Error
        }
        other => return Err(Error::Record(format!("unknown state `{other}`"))),
    };
    if job.state == JobState::Error {
        job.error.get_or_insert_default();
    }
    if let Some(error) = &mut job.error {
        for (text, what) in [
            (&mut error.message, "message"),
            (&mut error.stack, "stack trace"),
        ] {
            if text.len() > ERROR_BYTES_MAX {
                text.truncate(text.floor_char_boundary(ERROR_BYTES_MAX));
                losses.push(format!(
                    "its error's {what} was cut at {ERROR_BYTES_MAX} bytes"
                ));
            }
        }
    }
    Ok(job)
}

/// Adds the configuration and the result, unless the job has them. Returns whether none is lost.
async fn add_payloads(
    site: &Site,
    target: &Target,
    key: &Key,
    job: &mut JobRecord,
    losses: &mut Vec<String>,
) -> Result<bool> {
    let id = job.id.as_str();
    let before = losses.len();
    let mut or_lost = |what: &str, read: Result<Option<String>>| match read {
        Err(Error::Record(reason)) => {
            losses.push(format!("imported without its {what}: {reason}"));
            Ok(None)
        }
        outcome => outcome,
    };
    // The sweep of the binary store finds an object's job by the end of the object's name.
    if job.sync
        && let Some(text) = or_lost("configuration", config(site, id).await)?
    {
        let name = format!("config-{}", key.name());
        (job.config, job.sync) = (target.payload(&name, text).await?, false);
    }
    if lacks_result(job)
        && let Some(text) = or_lost("result", site.result(id).await.map(Some))?
    {
        let name = format!("result-{}", key.name());
        job.result = Some(target.payload(&name, text).await?);
    }
    Ok(losses.len() == before)
}

async fn config(site: &Site, id: &str) -> Result<Option<String>> {
    let config = site.metadata.job_config(id).await?;
    let parsed = config.as_deref().map(serde_json::from_str::<IgnoredAny>);
    let invalid = |error| Error::Record(format!("it is not JSON: {error}"));
    parsed.transpose().map(|_| config).map_err(invalid)
}

/// Returns whether anything changed.
async fn write(target: &Target, existing: Existing, key: Key, job: JobRecord) -> Result<bool> {
    let layout = &target.layout;
    let is_committed = match existing {
        Existing::Whole => return Ok(false),
        Existing::Partial(_, old) => {
            if job == old.value {
                return Ok(false);
            }
            let put = target.commit(|all| all.put(key.clone(), encode(&job), old.version));
            put.await?
        }
        Existing::Nothing(leftover) => {
            let pointer = layout.imported(&job.id);
            let value = encode(&ImportedRecord::new(key.clone()));
            let create = target.commit(|all| {
                let all = create_final(all, layout, key.clone(), &job, job.ended);
                match leftover {
                    Some(version) => all.put(pointer, value, version),
                    None => all.create(pointer, value),
                }
            });
            create.await?
        }
    };
    if is_committed {
        return Ok(true);
    }
    let stored = record::<JobRecord>(&target.read([key.clone()]).await?, &key)?;
    match stored.is_some_and(|stored| stored.value == job) {
        true => Ok(true),
        false => Err(Error::Record(
            "it changed in Doyen meanwhile; run the import again".to_owned(),
        )),
    }
}

/// The name under which the job lies in history: the UUID of version 7 that it could have got here.
fn history_name(id: &JobId, started: Stamp) -> JobId {
    let digest = Sha256::digest(id.as_str());
    let random = std::array::from_fn(|index| digest[index]);
    let uuid = uuid::Builder::from_unix_timestamp_millis(started.0, &random).into_uuid();
    JobId::new(uuid.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;
    use doyen_core::records::job::Payload;

    #[test]
    fn job_without_result_is_imported_again() {
        let id = JobId::new("j");
        let context = ContextId::new("c");
        let mut job = JobRecord::new(id, context, "etl".to_owned(), "Main".to_owned(), Stamp(1));
        job.set_imported(Completeness::Whole);
        job.state = JobState::Killed;
        assert!(!is_partial(&job));
        job.state = JobState::Finished;
        assert!(is_partial(&job));
        job.result = Some(Payload::Inline("null".to_owned()));
        assert!(!is_partial(&job));
    }
}
