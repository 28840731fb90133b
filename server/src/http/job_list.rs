//! `GET /jobs`: live jobs of all live contexts, then final ones hour by hour.

use super::App;
use super::job_filter::JobFilter;
use super::jobs::JobReport;
use super::reader::{record, records};
use super::reply::{self, Failure, Outcome, Remembered};
use super::request::Asked;
use axum::http::header::LINK;
use axum::http::{HeaderName, HeaderValue, StatusCode};
use axum::response::Response;
use doyen_core::identity::{ContextId, hour_of};
use doyen_core::records::content::Record;
use doyen_core::records::context::ContextRecord;
use doyen_core::records::job::{JobRecord, Payload};
use doyen_core::records::key::Key;
use doyen_core::records::long_lived::{LIFE_HOURS, LongLivedRecord};
use doyen_core::records::transaction::{Page, Query, Snapshot};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

const NEXT_CURSOR: HeaderName = HeaderName::from_static("doyen-next-cursor");

/// How many jobs are listed without `limit`.
const LIMIT_DEFAULT: usize = 50;
/// The most jobs of one answer, whatever `limit` says.
const LIMIT_MAX: usize = 10_000;
/// How many contexts' jobs one read asks for.
const CONTEXTS_PER_READ: usize = 100;
/// How many records of one folder a read asks for: queues may be long, and configurations large.
const RECORDS_PER_READ: usize = 500;
/// How many jobs are read by their keys at once: a record may have 256 KiB.
const KEYS_PER_READ: usize = 40;
/// Of how many hours a read asks what lived for long: of most nothing did.
const LONG_LIVED_PER_READ: usize = 100;
/// How many final jobs one read asks for: one that takes long keeps the store from everybody else.
const FINAL_PER_READ: usize = 2_000;
/// How many hours of history one read asks for at most; a list that is filled early reads less.
const HOURS_PER_READ_MAX: u64 = 24;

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
    // Live ones first: a job that becomes final between the two reads is seen twice, never missed.
    for job in live(app).await? {
        if page.filter.admits_position(job.id.as_str()) && page.filter.admits(&job) {
            page.jobs.insert(job.id.to_string(), job);
        }
    }
    // Otherwise a job that was live a moment ago is shown as it was then.
    if page.filter.admits_final_jobs() {
        add_final(app, &mut page).await?;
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
struct JobPage<'a> {
    filter: JobFilter<'a>,
    limit: usize,
    /// By position.
    jobs: BTreeMap<String, JobRecord>,
    finals: usize,
}

impl JobPage<'_> {
    /// History is read backwards, so no job that is unread now can be on the page.
    const fn is_full(&self) -> bool {
        self.finals >= self.limit
    }

    /// Takes a final job if it is wanted, in place of what it was a moment ago.
    fn see_final(&mut self, found: &Snapshot, key: &Key) {
        let Some(stored) = found.records.get(key) else {
            return;
        };
        self.jobs.remove(key.name());
        if self.filter.may_admit_final(&stored.value)
            && let Some(job) = record::<JobRecord>(found, key, "a job")
            && self.filter.admits(&job.value)
        {
            let position = key.name().to_owned();
            self.jobs.insert(position, without_payloads(job.value));
            self.finals += 1;
        }
    }

    /// Takes from a folder's page, last name first. Returns the last name that it looked at.
    fn see_folder<'a>(&mut self, found: &'a Snapshot, folder: &'a Key) -> Option<&'a str> {
        let keys: Vec<&Key> = found.in_folder(folder).map(|(key, _)| key).collect();
        let mut last = None;
        for key in keys.into_iter().rev() {
            if self.is_full() {
                break;
            }
            self.see_final(found, key);
            last = Some(key.name());
        }
        last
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

/// Adds final jobs, the last submitted first, until the page is full or the retention is over. Each
/// read asks for twice as much as the one before.
async fn add_final(app: &App, page: &mut JobPage<'_>) -> Result<(), Failure> {
    let layout = app.layout()?;
    let kept = app.settings.retention.as_secs().div_ceil(3600) + 1 + LIFE_HOURS;
    // Ids are made by servers' clocks: an hour ahead of ours is asked for, too.
    let now = this_hour();
    let history = (now + 1).saturating_sub(kept)..now + 2;
    let before = page.filter.before.clone().unwrap_or_default();
    let first = history.start.max(page.filter.first_hour());
    let mut end = hour_of(&before).map_or(history.end, |hour| history.end.min(hour + 1));
    let (mut hours, mut size) = (2, page.limit.min(FINAL_PER_READ));
    while end > first && !page.is_full() {
        let start = end.saturating_sub(hours).max(first);
        let folders: Vec<Key> = (start..end).map(|hour| layout.hour("done", hour)).collect();
        let each = page.limit.min(FINAL_PER_READ / folders.len());
        let newest = app.read(backwards(&folders, &before, each)).await?;
        for folder in folders.iter().rev() {
            let (mut found, mut after) = (Arc::clone(&newest), before.clone());
            loop {
                if let Some(last) = page.see_folder(&found, folder) {
                    last.clone_into(&mut after);
                }
                if page.is_full() || !found.more.contains(folder) {
                    break;
                }
                size = (size * 2).min(FINAL_PER_READ);
                let query = backwards(std::slice::from_ref(folder), &after, size);
                found = app.read(query).await?;
            }
        }
        end = start;
        hours = (hours * 2).min(HOURS_PER_READ_MAX);
    }
    if page.is_full() || page.filter.first_hour() >= history.start {
        return Ok(());
    }
    add_long_lived(app, history, page).await
}

/// The last records of each folder whose names are before `after`; the very last if that is empty.
fn backwards(folders: &[Key], after: &str, records: usize) -> Query {
    let page = Page {
        after: after.to_owned(),
        records,
        backwards: true,
    };
    let pages = folders.iter().map(|folder| (folder.clone(), page.clone()));
    Query {
        pages: pages.collect(),
        ..Query::default()
    }
}

/// Adds final jobs that began before these hours and ended within them, the last submitted first, until
/// the page is full.
async fn add_long_lived(
    app: &App,
    hours: Range<u64>,
    page: &mut JobPage<'_>,
) -> Result<(), Failure> {
    let layout = app.layout()?;
    let earlier = layout.hour("done", page.filter.first_hour())..layout.hour("done", hours.start);
    let folders: Vec<Key> = hours.map(|hour| layout.long_lived(hour)).collect();
    let mut keys = BTreeSet::new();
    for some in folders.chunks(LONG_LIVED_PER_READ) {
        let named = |one: LongLivedRecord| one.record;
        keys.extend(all(app, some.iter().cloned(), "what lived for long", named).await?);
    }
    keys.retain(|key| page.filter.admits_position(key.name()));
    let keys: Vec<Key> = keys.range(earlier).rev().cloned().collect();
    for some in keys.chunks(KEYS_PER_READ) {
        if page.is_full() {
            break;
        }
        let found = app.read(Query::keys(some.iter().cloned())).await?;
        some.iter().for_each(|key| page.see_final(&found, key));
    }
    Ok(())
}

fn this_hour() -> u64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH);
    since.map_or(0, |since| since.as_secs() / 3600)
}
