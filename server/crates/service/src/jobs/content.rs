//! Reads what a caller may see of a query, an application or a statement, for its [`Description`].

use super::shown_kind;
use crate::contexts::lookup;
use crate::payload::{self, Excerpt};
use crate::{Error, Service};
use doyen_auth::caller::Caller;
use doyen_config::spark_settings::{MASK, masked};
use doyen_core::identity::JobId;
use doyen_core::records::job::JobRecord;
use doyen_core::records::job_kind::JobKind;
use doyen_core::store::transaction::Query;
use doyen_jobs::description::{Description, Outcome, StoredJob};
use doyen_stores::records::record;
use futures_util::future::join_all;
use serde_json::Value;
use std::collections::BTreeMap;
use tokio::time::{Instant, timeout_at};

/// How many jobs are read at once, with their payloads.
pub(super) const JOBS_PER_READ: usize = 25;

/// A job's configuration as a caller may read it. No `Debug`: it may hold secrets.
pub enum Content {
    Readable(Value),
    /// The caller may not read it, or the job's kind has no description.
    Hidden,
    /// It is too large, or the binary store did not return it in time.
    Unavailable,
}

/// What a list shows of a job beyond its record.
pub struct Headline {
    pub title: String,
    /// Only of a statement.
    pub outcome: Option<Outcome>,
}

impl Content {
    /// Of a whole record that the caller has got from this service.
    pub async fn read(service: &Service, caller: &Caller, job: &JobRecord) -> Self {
        if !has_description(shown_kind(job)) || !may_read(caller, job) {
            return Self::Hidden;
        }
        let Some(Excerpt::Whole(bytes)) = payload::excerpt(service, &job.config).await else {
            return Self::Unavailable;
        };
        let Ok(config) = serde_json::from_slice(&bytes) else {
            return Self::Unavailable;
        };
        if caller.sees_secrets_of(&job.user) {
            return Self::Readable(config);
        }
        // Code with a secret is masked as a whole, here or already in the record.
        let content = Self::Readable(masked("", &config));
        let code = content.describe(job, None).code;
        match code.is_some_and(|code| code.text == MASK) {
            true => Self::Hidden,
            false => content,
        }
    }

    /// Only a command line needs the [`shared_context`].
    pub fn describe<'a>(
        &'a self,
        job: &'a JobRecord,
        shared_context: Option<&'a str>,
    ) -> Description<'a> {
        let config = match self {
            Self::Readable(config) => config,
            Self::Hidden | Self::Unavailable => &Value::Null,
        };
        let mut description = Description::of(StoredJob {
            kind: shown_kind(job),
            config,
            shared_context,
        });
        if !has_description(description.kind) {
            description.title = super::title(job).into_owned();
        }
        description
    }
}

/// The configuration of any other job is its user's own.
pub const fn has_description(kind: JobKind<'_>) -> bool {
    !matches!(kind, JobKind::Job(_))
}

/// Nobody gets the configuration of a synchronous job, but its owner wrote it, and Livy's API shows
/// a statement to those who may use its session.
fn may_read(caller: &Caller, job: &JobRecord) -> bool {
    !job.sync
        || caller.sees_secrets_of(&job.user)
        || (job.kind() == JobKind::Statement && caller.may_access(&job.user))
}

/// The name of the job's context, unless that was made for this job alone.
pub async fn shared_context(service: &Service, job: &JobRecord) -> Result<Option<String>, Error> {
    if !has_description(shown_kind(job)) {
        return Ok(None);
    }
    let context = lookup::read(service, &job.context).await?;
    Ok(context
        .filter(|context| !context.adhoc)
        .map(|context| context.name))
}

/// For the name of an ad-hoc context, `[USER~]UUID-LABEL`: its job's file or class, which may be cut.
pub fn adhoc_label(context: &str) -> Option<&str> {
    let starts = context.match_indices('~').map(|(at, _)| at + 1);
    [0].into_iter().chain(starts).find_map(|start| {
        let (id, rest) = context[start..].split_at_checked(uuid::fmt::Hyphenated::LENGTH)?;
        uuid::Uuid::try_parse(id).ok().and(rest.strip_prefix('-'))
    })
}

/// `None` if the job has no result, returns a value of its own, or its result cannot be read now.
pub async fn outcome(service: &Service, job: &JobRecord) -> Option<Outcome> {
    let kind = shown_kind(job);
    let result = job.result.as_ref().filter(|_| has_description(kind))?;
    match payload::excerpt(service, result).await? {
        Excerpt::Whole(bytes) => Outcome::of(kind, &serde_json::from_slice(&bytes).ok()?),
        Excerpt::Beginning(bytes) if kind == JobKind::Statement => of_large_output(&bytes),
        Excerpt::Beginning(_) => None,
    }
}

/// Drivers write a statement's `status` first.
fn of_large_output(beginning: &[u8]) -> Option<Outcome> {
    let mut strings = beginning.split(|byte| *byte == b'"').skip(1).step_by(2);
    match (strings.next()?, strings.next()?) {
        (b"status", b"ok") => Some(Outcome::Output("(too large to show here)".to_owned())),
        (b"status", b"error") => Some(Outcome::Raised {
            class: "Error".to_owned(),
            message: "(too large to show here)".to_owned(),
            traceback: String::new(),
        }),
        _ => None,
    }
}

/// The headlines of those of the caller's listed jobs that have a description.
pub async fn headlines(
    service: &Service,
    caller: &Caller,
    listed: &[JobRecord],
) -> Result<BTreeMap<JobId, Headline>, Error> {
    let mut headlines = BTreeMap::new();
    let deadline = Instant::now() + payload::RECALL_TIMEOUT;
    for chunk in listed.chunks(JOBS_PER_READ) {
        let mut jobs = with_payloads(service, chunk).await?;
        for job in jobs
            .iter_mut()
            .filter(|job| job.kind() != JobKind::Statement)
        {
            job.result = None;
        }
        let reads = jobs
            .iter()
            .map(|job| headline(service, caller, job, deadline));
        headlines.extend(join_all(reads).await);
    }
    Ok(headlines)
}

/// After the deadline it has only what lies in the record.
async fn headline(
    service: &Service,
    caller: &Caller,
    job: &JobRecord,
    deadline: Instant,
) -> (JobId, Headline) {
    let content = timeout_at(deadline, Content::read(service, caller, job)).await;
    let title = content
        .unwrap_or(Content::Unavailable)
        .describe(job, None)
        .title;
    let outcome = timeout_at(deadline, outcome(service, job))
        .await
        .ok()
        .flatten();
    (job.id.clone(), Headline { title, outcome })
}

/// The whole records of those listed jobs that have a description, in one read.
pub(super) async fn with_payloads(
    service: &Service,
    listed: &[JobRecord],
) -> Result<Vec<JobRecord>, Error> {
    let layout = service.layout()?;
    let places: Vec<_> = listed
        .iter()
        .filter(|job| has_description(shown_kind(job)))
        .map(|job| [layout.done(&job.id), layout.job(&job.context, &job.id)])
        .collect();
    if places.is_empty() {
        return Ok(Vec::new());
    }
    let snapshot = service.read(Query::keys(places.concat())).await?;
    let jobs = places.iter().filter_map(|keys| {
        keys.iter()
            .find_map(|key| record::<JobRecord>(&snapshot, key, "a job"))
    });
    Ok(jobs.map(|job| job.value).collect())
}
