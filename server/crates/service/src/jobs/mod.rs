//! One job: its state, configuration, result and kill.

pub mod application;
mod callback;
pub mod content;
pub mod fetched;
pub mod list;
mod locate;
pub mod personal;
pub mod project;
pub mod query;
pub mod queued;
pub mod rerun;
pub mod rows;
pub mod submit;
pub mod supervision;
pub mod time_limit;

pub(super) use locate::JobPlaces;

use super::limits::ParsedText;
use super::{Error, GatewayRequest, Service, TextStream, grants, payload};
use doyen_auth::Permission;
use doyen_auth::caller::Caller;
use doyen_config::spark_settings::{masked, masked_text};
use doyen_core::identity::JobId;
use doyen_core::output::Answer;
use doyen_core::records::callback::CallbackReport;
use doyen_core::records::grants::Right;
use doyen_core::records::job::{BinaryType, ClassPathEntry, JobRecord, JobState, Payload};
use doyen_core::records::job_kind::JobKind;
use doyen_core::records::restore::last_written;
use doyen_core::store::transaction::Query;
use doyen_core::time::Stamp;
use doyen_runtime::store::{BinaryError, Content};
use doyen_stores::logs::status::{Progress, ProgressRecord, progress_key};
use doyen_support::allowance;
use locate::locate;
use serde::de::IgnoredAny;
use serde_json::Value;
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The gateway waits 3 s for a kill. A driver waits 3 s after it has cancelled a job's Spark jobs
/// and 2 s after SIGTERM, so the kill of a process is over within three such waits.
const KILL_WAITS: usize = 3;

/// A job without its configuration, and the delivery of its callback.
pub struct Job {
    pub record: JobRecord,
    pub callback: Option<CallbackReport>,
}

/// The return value of a job, as JSON.
pub enum JobResult<'a> {
    Small(&'a str),
    Large(Content),
}

/// The configuration of a job, as JSON.
pub enum JobConfig {
    Stored(TextStream),
    /// That of another user's job, without its secrets.
    Masked(ParsedText<String>),
}

/// The result of a kill.
pub enum KillResult {
    Done,
    /// The job had ended before, or ended by itself meanwhile.
    TooLate(Box<JobRecord>),
}

/// A job and its progress.
pub async fn get(
    service: &Service,
    caller: &Caller,
    id: &str,
) -> Result<(Arc<Job>, Option<Progress>), Error> {
    caller.require(Permission::JobsRead)?;
    let found = locate(service, id).await?.ok_or_else(|| not_found(id))?;
    let place = found.place.as_ref();
    let job = match place.and_then(|place| place.cached(&found.stored)) {
        Some(job) => job,
        None => {
            let mut record = found.decode()?.ok_or_else(|| not_found(id))?;
            record.config = Payload::Inline(String::new());
            let callback = callback::state(service, &record, found.read.clone()).await?;
            let job = Arc::new(Job { record, callback });
            // A refused job stays in its place, and does not change while its callback does.
            if let Some(place) = place.filter(|_| !job.record.state.is_final()) {
                place.cache(Arc::clone(&job), &found.stored);
            }
            job
        }
    };
    check_right(service, caller, &job.record, Right::See).await?;
    let job = match job.callback.is_none() || caller.may_access(&job.record.user) {
        true => job,
        false => Arc::new(Job {
            record: job.record.clone(),
            callback: job.callback.clone().map(callback::without_path),
        }),
    };
    // Clients poll, and most jobs are not in the record of progress.
    let progress = found
        .progress
        .filter(|all| !job.record.state.is_final() && all.value.contains(id));
    let progress = progress.and_then(|all| all.value.read::<ProgressRecord>().ok());
    Ok((
        job,
        progress.and_then(|mut all| all.jobs.remove(&JobId::new(id))),
    ))
}

/// The whole record of a job. The secrets in a small configuration and in URIs are masked unless
/// the caller owns it.
pub async fn record(service: &Service, caller: &Caller, id: &str) -> Result<JobRecord, Error> {
    caller.require(Permission::JobsRead)?;
    let mut job = find_visible(service, caller, id).await?;
    let payloads = job.result.iter_mut().chain([&mut job.config]).collect();
    payload::recall(service, payloads).await;
    if let Payload::Inline(text) = &job.config {
        job.config = Payload::Inline(shown_to(caller, &job, text.clone())?);
    }
    if !caller.sees_secrets_of(&job.user) {
        job.class_path.iter_mut().for_each(mask_uri);
    }
    Ok(job)
}

/// A URI may hold a login or a token.
fn mask_uri(entry: &mut ClassPathEntry) {
    if entry.hash.is_none() {
        entry.name = masked_text("", std::mem::take(&mut entry.name));
    }
}

/// The posted configuration as JSON. As in spark-jobserver, a synchronous job has none.
pub async fn config(service: &Service, caller: &Caller, id: &str) -> Result<JobConfig, Error> {
    caller.require(Permission::JobsRead)?;
    let job = find_visible(service, caller, id).await?;
    let text = match job.sync {
        true => None,
        false => payload::open(service, &job.config).await?,
    };
    let text = text.ok_or_else(|| not_found(id))?;
    if caller.sees_secrets_of(&job.user) {
        return Ok(JobConfig::Stored(text));
    }
    let reader = caller.clone();
    let mask = move |bytes| {
        let text = payload::text_of(job.id.as_str(), bytes)?;
        // One tree with the secrets, and one without.
        allowance::spend_on_json(&text)?;
        allowance::spend_on_json(&text)?;
        shown_to(&reader, &job, text)
    };
    // The text and the strings of its tree, each with secrets and without.
    service
        .limits
        .parse(caller, text, 4, mask)
        .await
        .map(JobConfig::Masked)
}

fn shown_to(caller: &Caller, job: &JobRecord, config: String) -> Result<String, Error> {
    if caller.sees_secrets_of(&job.user) {
        return Ok(config);
    }
    let config: Value = serde_json::from_str(&config)
        .map_err(|error| payload::unreadable(job.id.as_str(), &error.to_string()))?;
    Ok(masked("", &config).to_string())
}

/// The return value of a job that the caller has got from this service. The error is
/// [`Error::Internal`] if the job had one that is lost permanently.
pub async fn result<'a>(
    service: &Service,
    job: &'a JobRecord,
) -> Result<Option<JobResult<'a>>, Error> {
    let lost = |why: &str| {
        let text = format!("the result of job {} is lost: {why}", job.id);
        tracing::error!("{text}");
        Error::Internal(text)
    };
    match &job.result {
        None => Ok(None),
        Some(Payload::Inline(text)) if serde_json::from_str::<IgnoredAny>(text).is_ok() => {
            Ok(Some(JobResult::Small(text)))
        }
        Some(Payload::Inline(_)) => Err(lost("what is stored is not JSON")),
        Some(Payload::Object(name)) => match service.binaries.get(name).await {
            Ok(content) => Ok(Some(JobResult::Large(content))),
            Err(BinaryError::NotFound(_)) => Err(lost("the binary store lacks it")),
            Err(error) => {
                tracing::error!(name, %error, "a result cannot be read");
                Err(Error::StoreUnavailable(error.to_string()))
            }
        },
    }
}

/// The state of the callback of a job that the caller has got from this service.
pub async fn callback_of(
    service: &Service,
    caller: &Caller,
    job: &JobRecord,
) -> Result<Option<CallbackReport>, Error> {
    let state = callback::state(service, job, None).await?;
    Ok(match caller.may_access(&job.user) {
        true => state,
        false => state.map(callback::without_path),
    })
}

/// The progress of those of these jobs that have not ended.
pub async fn progress(
    service: &Service,
    jobs: &[JobRecord],
) -> Result<BTreeMap<JobId, Progress>, Error> {
    let layout = service.layout()?;
    let live = jobs.iter().filter(|job| !job.state.is_final());
    let query = Query::keys(live.clone().map(|job| progress_key(&layout, &job.context)));
    if query.keys.is_empty() {
        return Ok(BTreeMap::new());
    }
    let snapshot = service.read(query).await?;
    let records = snapshot.records.iter();
    let records: BTreeMap<_, ProgressRecord> = records
        .filter_map(|(key, stored)| Some((key, stored.value.read().ok()?)))
        .collect();
    // Only a job's own driver reports on it.
    let reported = |job: &JobRecord| {
        let record = records.get(&progress_key(&layout, &job.context))?;
        Some((job.id.clone(), *record.jobs.get(&job.id)?))
    };
    Ok(live.filter_map(reported).collect())
}

/// Whether [`kill`] would accept this caller, so that a page can tell before it offers a button.
pub async fn may_kill(service: &Service, caller: &Caller, job: &JobRecord) -> bool {
    caller.has(Permission::JobsDelete)
        && !job.state.is_final()
        && check_right(service, caller, job, Right::Own).await.is_ok()
}

pub async fn kill(service: &Service, caller: &Caller, id: &str) -> Result<KillResult, Error> {
    caller.require(Permission::JobsDelete)?;
    let job = service.patiently(service.settings.operation_timeout, || {
        find_own(service, caller, id)
    });
    let job = job.await?;
    if job.state.is_final() {
        return Ok(KillResult::TooLate(Box::new(job)));
    }
    let user = caller.owner();
    let kill = || {
        service.unless_full(service.gateway.send(GatewayRequest::KillJob {
            job: job.id.clone(),
            user: user.to_owned(),
        }))
    };
    let mut answer = kill().await;
    for _ in 1..KILL_WAITS {
        if matches!(answer, Answer::JobWaiting { .. }) {
            supervision::hasten_kill(service, user, &job).await;
            match kill().await {
                // The kill is written, so this is no refusal.
                Answer::TooMany { .. } => break,
                later => answer = later,
            }
        }
    }
    match answer {
        Answer::JobDone(job) if job.state == JobState::Killed => Ok(KillResult::Done),
        Answer::JobDone(job) => Ok(KillResult::TooLate(job)),
        Answer::JobNotFound | Answer::JobRefused(_) => Err(not_found(id)),
        Answer::JobWaiting { job } => Err(Error::TimedOut(format!(
            "Ask timed out: job {job} is still running, and its kill goes on; ask GET \
             /jobs/{job}. An application has its grace period. A JVM job that ignores interrupts \
             ends only with its context"
        ))),
        other => Err(service.undecided(other)),
    }
}

/// The job of any user.
pub(super) async fn find(service: &Service, id: &str) -> Result<Option<JobRecord>, Error> {
    Ok(find_stamped(service, id).await?.map(|(job, _)| job))
}

/// The same, with the store's time of its last write.
pub(super) async fn find_stamped(
    service: &Service,
    id: &str,
) -> Result<Option<(JobRecord, Stamp)>, Error> {
    let Some(found) = locate(service, id).await? else {
        return Ok(None);
    };
    Ok(found
        .decode()?
        .map(|job| (job, last_written(&found.stored))))
}

/// A job that the caller may kill: their own, or one in a context that they have shared.
pub(super) async fn find_own(
    service: &Service,
    caller: &Caller,
    id: &str,
) -> Result<JobRecord, Error> {
    let job = find(service, id).await?.ok_or_else(|| not_found(id))?;
    check_right(service, caller, &job, Right::Own).await?;
    Ok(job)
}

/// Such a job, or one in a context that is shared with the caller.
pub(super) async fn find_visible(
    service: &Service,
    caller: &Caller,
    id: &str,
) -> Result<JobRecord, Error> {
    let job = find(service, id).await?.ok_or_else(|| not_found(id))?;
    check_right(service, caller, &job, Right::See).await?;
    Ok(job)
}

async fn check_right(
    service: &Service,
    caller: &Caller,
    job: &JobRecord,
    needed: Right,
) -> Result<(), Error> {
    if caller.may_access(&job.user) {
        return Ok(());
    }
    match grants::right_in(service, caller, &job.context).await? {
        Some(right) if right >= needed => Ok(()),
        Some(_) => Err(Error::NotAllowed(format!(
            "job {} belongs to {}: only its owner may run it again, and only its owner, the owner \
             of context {} or a user with all-users may kill it",
            job.id, job.user, job.context_name
        ))),
        None => Err(not_found(job.id.as_str()).of_other_user()),
    }
}

/// Who killed a job, on a site with logins.
pub fn killed_by(job: &JobRecord) -> Option<&str> {
    job.killed_by()
        .filter(|user| *user != doyen_auth::ANONYMOUS)
}

/// The kind that users see. An executable's argument may look like any other kind.
pub fn shown_kind(job: &JobRecord) -> JobKind<'_> {
    match executable(job) {
        Some(_) => JobKind::Job(&job.main_class),
        None => job.kind(),
    }
}

/// What a job is called for people.
pub fn title(job: &JobRecord) -> Cow<'_, str> {
    match shown_kind(job) {
        JobKind::Job(_) => name(job),
        kind => kind.title().into(),
    }
}

/// A job's `main_class`, or an executable with its argument.
pub fn name(job: &JobRecord) -> Cow<'_, str> {
    match executable(job) {
        Some(entry) if entry.name != job.main_class => {
            format!("{} {}", entry.name, job.main_class).into()
        }
        _ => Cow::Borrowed(&job.main_class),
    }
}

/// The program of a job that is one.
pub(super) fn executable(job: &JobRecord) -> Option<&ClassPathEntry> {
    let first = job.class_path.first();
    first.filter(|entry| entry.binary_type == BinaryType::Executable)
}

pub fn not_found(id: &str) -> Error {
    Error::not_found(format!("No such job ID {id}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn application_variables_are_masked() {
        let config = br#"{"sparkSubmit": {"file": {"from": "a", "name": "a.py"}}}"#;
        let mut spec = doyen_jobs::application::Spec::parse(config).unwrap();
        spec.env.insert("DAY".to_owned(), "hunter2".to_owned());
        let shown = masked("", &spec.to_config().parse().unwrap()).to_string();
        assert!(
            shown.contains("DAY") && !shown.contains("hunter2"),
            "{shown}"
        );
    }

    #[test]
    fn only_secret_uris_are_masked() {
        for (uri, is_kept) in [
            ("https://example.org/a.jar", true),
            ("https://alice:pw@example.org/a.jar", false),
            ("https://example.org/a.jar?token=t", false),
        ] {
            let mut entry = ClassPathEntry {
                name: uri.to_owned(),
                binary_type: BinaryType::Uri,
                hash: None,
            };
            mask_uri(&mut entry);
            assert_eq!(entry.name == uri, is_kept, "{uri}");
        }
    }
}
