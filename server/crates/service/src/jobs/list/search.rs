//! A list whose `name` is also looked for in SQL, code and the names of applications.
//!
//! No index has these texts, so one request searches a limited number of jobs, and says where it
//! stopped.

use super::filter::JobFilter;
use super::{JobList, JobPage, JobQuery, without_payloads};
use crate::jobs::content::{Content, JOBS_PER_READ, with_payloads};
use crate::selection::Search;
use crate::{Error, Service};
use doyen_auth::caller::Caller;
use doyen_core::records::job::{JobRecord, Payload};
use futures_util::future::join_all;
use std::time::Duration;
use tokio::time::Instant;
use uuid::Uuid;

/// A search starts no further read once it has reached one of these limits.
const JOBS_MAX: usize = 1_000;
const OBJECTS_MAX: usize = 100;
const SEARCH_TIMEOUT: Duration = Duration::from_secs(3);

/// The jobs that may belong on a page, but whose text was not searched.
#[derive(Default)]
pub struct Gaps {
    /// The cursor at which the search stopped.
    pub stopped_at: Option<String>,
    /// How many texts were too large or unavailable.
    pub unread: usize,
}

pub async fn list(
    service: &Service,
    caller: &Caller,
    query: &JobQuery,
) -> Result<(JobList, Gaps), Error> {
    let mut page = JobPage::read(service, JobFilter::new(caller, query), query.limit).await?;
    let mut gaps = Gaps::default();
    if query.name.is_empty() {
        return Ok((page.into_list(), gaps));
    }
    let mut filter = JobFilter::new(caller, query).for_descriptions();
    if let Some(last) = page
        .last_position()
        .and_then(|last| Uuid::try_parse(last).ok())
    {
        filter.positions.start = last.max(filter.positions.start);
    }
    let candidates = JobPage::read(service, filter, JOBS_MAX).await?;
    gaps.stopped_at = candidates.last_position().map(str::to_owned);
    // Only imported jobs have a position other than their id, and they have no description.
    let listed: Vec<_> = candidates.jobs.into_values().rev().take(JOBS_MAX).collect();
    let begun = Instant::now();
    let mut objects = 0;
    let mut reached = None;
    for chunk in listed.chunks(JOBS_PER_READ) {
        let is_full = reached.is_some() && page.last_position() >= reached;
        if is_full || objects >= OBJECTS_MAX || begun.elapsed() >= SEARCH_TIMEOUT {
            gaps.stopped_at = reached.map(str::to_owned);
            break;
        }
        let jobs = with_payloads(service, chunk).await?;
        let reads = jobs
            .iter()
            .map(|job| matches(service, caller, job, &query.name));
        let found = join_all(reads).await;
        for (job, is_match) in jobs.into_iter().zip(found) {
            objects += usize::from(matches!(job.config, Payload::Object(_)));
            gaps.unread += usize::from(is_match.is_none());
            if is_match == Some(true) {
                page.jobs.insert(job.id.to_string(), without_payloads(job));
            }
        }
        reached = chunk.last().map(|job| job.id.as_str());
    }
    // The next page covers what lies beyond a full one.
    gaps.stopped_at
        .take_if(|cursor| page.last_position() >= Some(cursor.as_str()));
    Ok((page.into_list(), gaps))
}

/// `None` if the text cannot be read.
async fn matches(
    service: &Service,
    caller: &Caller,
    job: &JobRecord,
    search: &Search,
) -> Option<bool> {
    let content = Content::read(service, caller, job).await;
    if matches!(content, Content::Unavailable) {
        return None;
    }
    let description = content.describe(job, None);
    let text = description.name.or(description.code.map(|code| code.text));
    Some(text.is_some_and(|text| search.matches_words(text)))
}
