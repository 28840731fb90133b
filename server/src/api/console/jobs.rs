//! The list of jobs, with the filters and the cursor of `GET /jobs`.

use super::widgets::{self, badge, card, table, text, url};
use crate::api::access::Caller;
use crate::api::reply::Failure;
use crate::api::request::{Asked, Params};
use crate::api::{App, job_list};
use crate::auth::Permission;
use crate::storage::logs::status::{ProgressRecord, progress_key};
use axum::http::HeaderMap;
use doyen_core::identity::ContextId;
use doyen_core::records::transaction::Query;
use maud::{Markup, html};
use serde::Deserialize;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

const JOBS_PER_PAGE: usize = 25;
const RECENT_JOBS: usize = 6;
const FILTERS: [&str; 5] = ["status", "context", "user", "since", "until"];
const STATUSES: [&str; 5] = ["RUNNING", "QUEUED", "FINISHED", "ERROR", "KILLED"];

/// What a row needs of the API's report.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Report {
    job_id: String,
    start_time: String,
    class_path: String,
    context: String,
    context_id: ContextId,
    duration: String,
    status: String,
}

pub(super) async fn page(app: &App, asked: &Asked) -> Result<Markup, Failure> {
    // A form also sends its empty fields, which the API would take for filters.
    let given = |name: &str| asked.query.get(name).filter(|value| !value.is_empty());
    let mut filters = String::new();
    for name in FILTERS {
        filters.extend(given(name).map(|value| url(&format!("{name}="), value) + "&"));
    }
    let cursor = given("cursor").map(|cursor| url("cursor=", cursor));
    let query = format!(
        "limit={JOBS_PER_PAGE}&{filters}{}",
        cursor.as_deref().unwrap_or_default()
    );
    let listed = app.patiently(app.settings.short_timeout, || list(app, asked, &query));
    let (rows, next) = listed.await?;
    let status = given("status").unwrap_or_default();
    let first_page = format!("/console/jobs?{filters}");
    Ok(html! {
        h1 { "Jobs" }
        form id="filter" class="card fields" method="get" action="/console/jobs" {
            label {
                "Status"
                select name="status" {
                    option value="" { "any" }
                    @for known in STATUSES { option selected[known == status] { (known) } }
                    @if !status.is_empty() && !STATUSES.contains(&status) { option selected { (status) } }
                }
            }
            label { "Context" input name="context" value=[given("context")]; }
            label { "User" input name="user" value=[given("user")]; }
            label { "Since" input name="since" placeholder="YYYY-MM-DD" value=[given("since")]; }
            label { "Until" input name="until" placeholder="YYYY-MM-DD" value=[given("until")]; }
            button class="primary" { "Filter" }
        }
        div id="jobs" data-live {
            section class="card" { (rows) }
            div class="actions" {
                @if cursor.is_some() { a id="newest" class="button" href=(first_page) { "Newest" } }
                @if let Some(next) = &next {
                    a id="older" class="button" href={ (first_page) (url("cursor=", next)) } { "Older" }
                }
            }
        }
    })
}

/// A card with the last jobs that match a query, if the caller may read jobs.
pub(super) async fn recent(app: &App, asked: &Asked, filter: &str) -> Result<Markup, Failure> {
    if !asked.caller.has(Permission::JobsRead) {
        return Ok(html! {});
    }
    let (rows, next) = list(app, asked, &format!("limit={RECENT_JOBS}&{filter}")).await?;
    let content = html! {
        (rows)
        @if next.is_some() { p class="more" { a href={ "/console/jobs?" (filter) } { "All jobs" } } }
    };
    Ok(card("Recent jobs", &content))
}

/// The table for `GET /jobs?query`, and the cursor of the next page.
async fn list(app: &App, asked: &Asked, query: &str) -> Result<(Markup, Option<String>), Failure> {
    let request = Asked {
        method: asked.method.clone(),
        uri: asked.uri.clone(),
        segments: Vec::new(),
        query: Params::parse(query),
        headers: HeaderMap::new(),
        caller: asked.caller.clone(),
    };
    let mut response = job_list::list(app, &request).await?;
    let body = widgets::body_of(&mut response).await;
    let next = response.headers().get("doyen-next-cursor");
    let next = next.and_then(|next| next.to_str().ok()).map(str::to_owned);
    let jobs: Vec<Report> = serde_json::from_str(&body)
        .map_err(|error| Failure::StoreAway(format!("the list of jobs is unreadable: {error}")))?;
    let mut contexts = Vec::new();
    for job in jobs.iter().filter(|job| job.status == "RUNNING") {
        contexts.push(job.context_id.clone());
    }
    let progress = progress(app, &contexts).await?;
    let rows = jobs.iter().map(|job| row(job, &progress, &asked.caller));
    let columns = ["Job", "Status", "Context", "Started", "Duration", ""];
    Ok((table(columns, rows, "No jobs."), next))
}

fn row(job: &Report, progress: &BTreeMap<String, Value>, caller: &Caller) -> [Markup; 6] {
    let is_live = matches!(job.status.as_str(), "RUNNING" | "QUEUED");
    let duration = match is_live {
        true => html! {
            div { (elapsed(&job.start_time).unwrap_or_default()) }
            (widgets::progress(progress.get(&job.job_id), "tasks"))
        },
        false => text(&job.duration.replace("secs", "s")),
    };
    [
        html! {
            a class="job" href=(url("/console/jobs/", &job.job_id)) {
                span { (job.class_path) } small { (job.job_id) }
            }
        },
        badge(&job.status),
        context_link(&job.context, caller),
        widgets::iso_time(&job.start_time),
        duration,
        html! { @if is_live { div class="actions" { (kill(&job.job_id, caller)) } } },
    ]
}

fn elapsed(start: &str) -> Option<String> {
    let elapsed = OffsetDateTime::now_utc() - OffsetDateTime::parse(start, &Rfc3339).ok()?;
    let millis = u64::try_from(elapsed.whole_milliseconds()).ok()?;
    Some(widgets::duration(millis))
}

/// The progress of the running jobs of these contexts, by job id.
pub(super) async fn progress(
    app: &App,
    contexts: &[ContextId],
) -> Result<BTreeMap<String, Value>, Failure> {
    let mut progress = BTreeMap::new();
    if contexts.is_empty() {
        return Ok(progress);
    }
    let layout = app.layout()?;
    let query = Query::keys(contexts.iter().map(|id| progress_key(&layout, id)));
    let snapshot = app.read(query).await?;
    for stored in snapshot.records.values() {
        if let Ok(record) = stored.value.read::<ProgressRecord>() {
            let jobs = record.jobs.iter();
            progress.extend(jobs.map(|(id, counts)| (id.to_string(), json!(counts))));
        }
    }
    Ok(progress)
}

pub(super) fn context_link(name: &str, caller: &Caller) -> Markup {
    match name {
        "" | "<<ad-hoc>>" => text("ad hoc"),
        _ if !caller.has(Permission::ContextsRead) => text(name),
        _ => html! { a href=(url("/console/contexts/", name)) { (name) } },
    }
}

pub(super) fn kill(id: &str, caller: &Caller) -> Markup {
    if !caller.has(Permission::JobsDelete) {
        return html! {};
    }
    widgets::delete_button("Kill", &url("/jobs/", id), &format!("Kill the job {id}?"))
}
