//! The list of jobs, with the filters and the cursor of `GET /jobs`.

use super::widgets::{self, card, table, text, url};
use super::{cause, frame, outcome};
use crate::App;
use crate::http::reply::{self, Failure};
use crate::http::request::{ApiRequest, Params};
use crate::rest::jobs::list::parse;
use doyen_auth::Permission;
use doyen_auth::caller::Caller;
use doyen_core::identity::ContextId;
use doyen_core::records::job::JobRecord;
use doyen_service::jobs::content::{self, Headline, adhoc_label};
use doyen_service::jobs::list::search::{self, Gaps};
use doyen_service::jobs::list::{JobQuery, Kinds};
use doyen_service::{Error, jobs};
use doyen_stores::logs::status::Progress;
use doyen_support::time::instant;
use maud::{Markup, html};
use uuid::Uuid;

const JOBS_PER_PAGE: usize = 25;
const RECENT_JOBS: usize = 6;
const FILTERS: [&str; 7] = [
    "name", "kind", "status", "context", "user", "since", "until",
];
const STATUSES: [&str; 5] = ["RUNNING", "QUEUED", "FINISHED", "ERROR", "KILLED"];
/// Each with its value of `kind`, and its label.
const KINDS: [(Kinds, &str, &str); 6] = [
    (Kinds::All, "any", "any"),
    (Kinds::AllButStatements, "no-cell", "all but notebook cells"),
    (Kinds::Applications, "application", "script or jar"),
    (Kinds::Queries, "query", "SQL query"),
    (Kinds::Statements, "cell", "notebook cell"),
    (Kinds::Classes, "job", "job class or executable"),
];

/// Notebooks send many cells, some of them by themselves. Unless `kind` asks for them, only a search
/// and a context's list have them.
fn default_kinds(query: &Params) -> Kinds {
    let is_given = |name| query.get(name).is_some_and(|value| !value.is_empty());
    match is_given("name") || is_given("context") {
        true => Kinds::All,
        false => Kinds::AllButStatements,
    }
}

fn with_kinds(list: JobQuery, query: &Params) -> Result<JobQuery, Failure> {
    let kinds = match query.get("kind").unwrap_or_default() {
        "" => default_kinds(query),
        word => {
            let known = KINDS.iter().find(|(_, value, _)| *value == word);
            let reason = format!("expected one of {}", KINDS.map(|it| it.1).join(", "));
            known
                .ok_or_else(|| reply::bad_parameter("kind", &reason))?
                .0
        }
    };
    Ok(JobQuery { kinds, ..list })
}

pub(super) async fn page(app: &App, request: &ApiRequest) -> Result<Markup, Failure> {
    // A form also sends its empty fields, which the API would take for filters.
    let given = |name: &str| request.query.get(name).filter(|value| !value.is_empty());
    let mut filters = String::new();
    for name in FILTERS {
        filters.extend(
            given(name).map(|value| match Uuid::try_parse(value.trim()) {
                // Spark's UI names a job by its id.
                Ok(id) if name == "name" && value.contains('-') => format!("idPrefix={id}&"),
                _ => url(&format!("{name}="), value) + "&",
            }),
        );
    }
    let cursor = given("cursor").map(|cursor| url("cursor=", cursor));
    let query = format!(
        "limit={JOBS_PER_PAGE}&{filters}{}",
        cursor.as_deref().unwrap_or_default()
    );
    let query = match parse(&Params::parse(&query)).and_then(|it| with_kinds(it, &request.query)) {
        Ok(query) => query,
        Err(refusal) => {
            let message = frame::message(&mut refusal.into_response()).await;
            return Ok(html! {
                h1 { "Jobs" }
                (filter_form(&request.query))
                p id="bad-filter" class="notice bad" role="alert" { (message) }
            });
        }
    };
    let list = || list(app, &request.caller, &query);
    let (rows, next, gaps) = app
        .service
        .patiently(app.settings.short_timeout, list)
        .await?;
    let first_page = format!("/console/jobs?{filters}");
    Ok(html! {
        h1 { "Jobs" }
        (filter_form(&request.query))
        div id="jobs" data-live {
            (unsearched(&gaps, &first_page))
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

fn unsearched(gaps: &Gaps, first_page: &str) -> Markup {
    html! {
        @if let Some(cursor) = &gaps.stopped_at {
            p class="notice warn" {
                "SQL, code and application names were searched only in the newer jobs. "
                a id="search-older" href={ (first_page) (url("cursor=", cursor)) } { "Search older jobs" }
            }
        }
        @if gaps.unread > 0 {
            p class="notice warn" { "Jobs whose text is too large to search, or not available now: " (gaps.unread) }
        }
    }
}

fn filter_form(query: &Params) -> Markup {
    let status = query.get("status").unwrap_or_default();
    let kind = query.get("kind").unwrap_or_default();
    let default = default_kinds(query);
    let times =
        "A date or a time in UTC, as the console prints it, or a duration before now, such as 2h";
    html! {
        form id="filter" class="card fields" role="search" method="get" action="/console/jobs" {
            label {
                "Name"
                input type="search" name="name" placeholder="Name, SQL or id" value=[query.get("name")];
            }
            label {
                "Kind"
                select name="kind" {
                    @for (kinds, value, label) in KINDS {
                        // The default has no value, so that it follows the other fields.
                        @let value = if kinds == default && value != kind { "" } else { value };
                        option value=(value) selected[value == kind] { (label) }
                    }
                }
            }
            label {
                "Status"
                select name="status" {
                    option value="" { "any" }
                    @for known in STATUSES { option selected[known == status] { (known) } }
                    @if !status.is_empty() && !STATUSES.contains(&status) { option selected { (status) } }
                }
            }
            label { "Context" input name="context" value=[query.get("context")]; }
            label { "User" input name="user" value=[query.get("user")]; }
            @for (label, name) in [("Since (UTC)", "since"), ("Until (UTC)", "until")] {
                label { (label) input name=(name) placeholder="2h or 2025-03-05" title=(times) value=[query.get(name)]; }
            }
            button class="primary" { "Filter" }
        }
    }
}

/// A card with the last jobs that match a query, if the caller may read jobs.
pub(super) async fn recent(
    app: &App,
    caller: &Caller,
    mut query: JobQuery,
) -> Result<Markup, Error> {
    if !caller.has(Permission::JobsRead) {
        return Ok(html! {});
    }
    query.limit = RECENT_JOBS;
    let (rows, next, _) = list(app, caller, &query).await?;
    let context = query
        .criteria
        .context
        .map(|context| url("context=", &context));
    let since = query.since.map(|since| url("&since=", &instant(since)));
    let all: String = context.into_iter().chain(since).collect();
    let content = html! {
        (rows)
        @if next.is_some() { p class="more" { a href={ "/console/jobs?" (all) } { "All jobs" } } }
    };
    Ok(card("Recent jobs", &content))
}

/// The table of one page, the cursor of the next, and a note on what a search has skipped.
async fn list(
    app: &App,
    caller: &Caller,
    query: &JobQuery,
) -> Result<(Markup, Option<String>, Gaps), Error> {
    let (page, gaps) = search::list(&app.service, caller, query).await?;
    let headlines = content::headlines(&app.service, caller, &page.jobs).await?;
    let progress = jobs::progress(&app.service, &page.jobs).await?;
    let mut rows = Vec::new();
    for job in &page.jobs {
        let kill = kill(app, caller, job).await;
        let headline = headlines.get(&job.id);
        rows.push(row(job, headline, progress.get(&job.id), caller, &kill));
    }
    let columns = [
        "Job",
        "Status",
        "Context",
        "Owner",
        "Submitted",
        "Duration",
        "",
    ];
    Ok((table(columns, rows, "No jobs."), page.next, gaps))
}

fn row(
    job: &JobRecord,
    headline: Option<&Headline>,
    progress: Option<&Progress>,
    caller: &Caller,
    kill: &Markup,
) -> [Markup; 7] {
    let id = job.id.as_str();
    let is_live = matches!(job.status(), "RUNNING" | "QUEUED");
    let title = headline.map_or_else(|| jobs::title(job), |found| found.title.as_str().into());
    let outcome = headline.and_then(|found| found.outcome.as_ref());
    let duration = match is_live {
        true => html! {
            div { (widgets::duration(widgets::now().0.saturating_sub(job.started.0))) }
            (widgets::progress(progress.map(|progress| progress.tasks), "tasks"))
        },
        false => html! {
            @if let Some(end) = job.ended { (widgets::duration(end.0.saturating_sub(job.started.0))) }
        },
    };
    [
        html! {
            a class="job" href=(url("/console/jobs/", id)) { span { (title) } small { (id) } }
            (cause::of_job(job, outcome))
        },
        outcome::badge(job, outcome),
        context_link(&job.context_name, &job.context, caller),
        text(&job.user),
        widgets::time(job.started),
        duration,
        html! { @if is_live { div class="actions" { (kill) } } },
    ]
}

/// Links by id, since another context may have the name by now.
pub(super) fn context_link(name: &str, id: &ContextId, caller: &Caller) -> Markup {
    let shown = adhoc_label(name).map_or(name, |_| "ad hoc");
    match name {
        "" => text("ad hoc"),
        _ if !caller.has(Permission::ContextsRead) => text(shown),
        _ => html! { a href=(url("/console/contexts/", id.as_str())) { (shown) } },
    }
}

/// Nothing if the job has ended, or the caller may not kill it.
pub(super) async fn kill(app: &App, caller: &Caller, job: &JobRecord) -> Markup {
    if !jobs::may_kill(&app.service, caller, job).await {
        return html! {};
    }
    let id = job.id.as_str();
    widgets::delete_button("Kill", &url("/jobs/", id), &format!("Kill the job {id}?"))
}
