//! `GET /jobs`: live jobs of all live contexts, then final ones hour by hour.

mod history;
mod index;

pub(super) use index::HistoryIndex;

use super::App;
use super::job_filter::{JobClass, JobFilter};
use super::jobs::JobReport;
use super::reader::{record, records};
use super::reply::{self, Failure, Outcome, Remembered};
use super::request::Asked;
use axum::http::header::LINK;
use axum::http::{HeaderName, HeaderValue, StatusCode};
use axum::response::Response;
use doyen_core::identity::ContextId;
use doyen_core::records::content::Record;
use doyen_core::records::context::ContextRecord;
use doyen_core::records::job::{JobRecord, Payload};
use doyen_core::records::key::Key;
use doyen_core::records::transaction::{Query, Snapshot};
use std::collections::{BTreeMap, BTreeSet};
use uuid::Uuid;

const NEXT_CURSOR: HeaderName = HeaderName::from_static("doyen-next-cursor");

/// How many jobs are listed without `limit`.
const LIMIT_DEFAULT: usize = 50;
/// The most jobs of one answer, whatever `limit` says.
const LIMIT_MAX: usize = 10_000;
/// How many contexts' jobs one read asks for.
const CONTEXTS_PER_READ: usize = 100;
/// How many records of one folder a read asks for: queues may be long, and configurations large.
const RECORDS_PER_READ: usize = 500;

/// Lists the jobs that were submitted last, newest start first.
pub(crate) async fn list(app: &App, asked: &Asked) -> Outcome {
    let limit = asked.query.integer("limit")?;
    let mut page = JobPage {
        filter: JobFilter::of(asked)?,
        limit: limit.map_or(LIMIT_DEFAULT, |limit| {
            usize::try_from(limit).unwrap_or(0).min(LIMIT_MAX)
        }),
        jobs: BTreeMap::new(),
        finals: 0,
    };
    let reads_history = page.filter.admits_final_jobs();
    if reads_history && page.filter.is_selective() {
        let index = &app.services.observer.history;
        index.touch(&app.metadata, &app.layout()?);
    }
    let mut all_live = BTreeSet::new();
    // Live ones first: a job that becomes final between the two reads is seen twice, never missed.
    for job in live(app).await? {
        all_live.extend(Uuid::try_parse(job.id.as_str()));
        if page.filter.admits_position(job.id.as_str()) && page.filter.admits(&job) {
            page.jobs.insert(job.id.to_string(), job);
        }
    }
    // Otherwise a job that was live a moment ago is shown as it was then.
    if reads_history {
        history::add_final(app, &mut page, &all_live).await?;
    }
    let mut jobs: Vec<_> = page.jobs.iter().rev().take(page.limit).collect();
    let last = jobs.last().filter(|_| jobs.len() == page.limit);
    let cursor = last.map(|(position, _)| *position);
    jobs.sort_by(|(_, a), (_, b)| (b.started, &b.id).cmp(&(a.started, &a.id)));
    let reports: Vec<JobReport> = jobs.iter().map(|(_, job)| JobReport::of(job)).collect();
    let mut response = reply::json(StatusCode::OK, &reports);
    if let Some(cursor) = cursor {
        link_next(&mut response, asked, cursor);
    }
    if asked.query.get("cursor").is_some() {
        // A stale repeat has no headers, and would pass for the last page.
        response.extensions_mut().remove::<Remembered>();
    }
    Ok(response)
}

fn link_next(response: &mut Response, asked: &Asked, cursor: &str) {
    let query = url::form_urlencoded::Serializer::new(String::new())
        .extend_pairs(asked.query.iter().filter(|(name, _)| *name != "cursor"))
        .append_pair("cursor", cursor)
        .finish();
    let link = format!("</jobs?{query}>; rel=\"next\"");
    for (name, value) in [(NEXT_CURSOR, cursor), (LINK, &link)] {
        if let Ok(value) = HeaderValue::from_str(value) {
            response.headers_mut().insert(name, value);
        }
    }
}

/// The wanted jobs that have been found so far.
struct JobPage {
    filter: JobFilter,
    limit: usize,
    /// By position.
    jobs: BTreeMap<String, JobRecord>,
    finals: usize,
}

impl JobPage {
    /// History is read backwards, so no job that is unread now can be on the page.
    const fn is_full(&self) -> bool {
        self.finals >= self.limit
    }

    /// Takes a final job if it is wanted, in place of what it was a moment ago. Returns its class.
    fn see_final(&mut self, found: &Snapshot, key: &Key) -> Option<JobClass> {
        let class = record::<JobClass>(found, key, "a job")?.value;
        self.jobs.remove(key.name());
        if self.filter.admits_class(&class)
            && let Some(job) = record::<JobRecord>(found, key, "a job")
            && self.filter.admits(&job.value)
        {
            let position = key.name().to_owned();
            self.jobs.insert(position, without_payloads(job.value));
            self.finals += 1;
        }
        Some(class)
    }
}

/// What a list does not show is not kept for it: ten thousand jobs may have 16 KiB of each.
fn without_payloads(job: JobRecord) -> JobRecord {
    JobRecord {
        config: Payload::Inline(String::new()),
        result: None,
        ..job
    }
}

/// The jobs that are not final, of all contexts that are not final; without their configurations.
pub(crate) async fn live(app: &App) -> Result<Vec<JobRecord>, Failure> {
    let layout = app.layout()?;
    let folder = layout.contexts();
    let query = Query::default().with_folder(folder.clone());
    let snapshot = app.read(query).await?;
    let contexts: Vec<ContextId> = records::<ContextRecord>(&snapshot, &folder, "a context")
        .into_iter()
        .map(|context| context.id)
        .collect();
    let mut jobs = Vec::new();
    for some in contexts.chunks(CONTEXTS_PER_READ) {
        let folders = some.iter().map(|id| layout.jobs(id));
        jobs.extend(all(app, folders, "a job", without_payloads).await?);
    }
    Ok(jobs)
}

/// What is kept of the records of these folders, which are read page by page.
async fn all<T: Record, U>(
    app: &App,
    folders: impl Iterator<Item = Key>,
    what: &'static str,
    kept: impl Fn(T) -> U,
) -> Result<Vec<U>, Failure> {
    let mut found = Vec::new();
    let mut pages = Some(folders.fold(Query::default(), |query, folder| {
        query.with_page(folder, RECORDS_PER_READ)
    }));
    while let Some(query) = pages {
        let snapshot = app.read(query.clone()).await?;
        for folder in query.pages.keys() {
            found.extend(records(&snapshot, folder, what).into_iter().map(&kept));
        }
        pages = query.next_pages(&snapshot);
    }
    Ok(found)
}
