//! The query page: a form, and a page of the rows of the query in `?job=`.

use super::contexts;
use super::jobs::kill;
use super::widgets::{self, badge, url};
use crate::App;
use crate::http::reply::Failure;
use crate::http::request::ApiRequest;
use doyen_auth::Permission;
use doyen_auth::caller::Caller;
use doyen_core::records::context::{ContextRecord, ContextState};
use doyen_core::records::job::{JobRecord, JobState, Payload};
use doyen_jobs::connect;
use doyen_service::Error;
use doyen_service::contexts::{VisibleContext, personal};
use doyen_service::jobs::{self, rows};
use doyen_stores::records::error_of;
use doyen_stores::rows::values::type_name;
use doyen_support::terminal::readable;
use maud::{Markup, html};
use serde_json::Value;

const PAGE_ROWS: u64 = 100;
const CELL_CHARACTERS: usize = 300;
/// Each with its name in a request, its name in a job's configuration, and its label.
const SESSION_FIELDS: [(&str, &str, &str); 3] = [
    ("conf", "conf", "Settings"),
    ("variables", "variables", "Variables"),
    ("env", "secretEnv", "Environment"),
];

pub(super) async fn page(app: &App, request: &ApiRequest) -> Result<Markup, Failure> {
    let caller = &request.caller;
    let query = &request.query;
    let offset = query.parsed("offset", "a number of rows")?.unwrap_or(0);
    let job = match query.get("job") {
        Some(id) => Some(jobs::record(&app.service, caller, id).await?),
        None => None,
    };
    let contexts = contexts::live(app, caller).await?;
    let outcome = match &job {
        Some(job) => outcome(app, caller, job, offset).await?,
        None => Markup::default(),
    };
    Ok(html! {
        h1 { "SQL" }
        section class="card" { (form(caller, &contexts, job.as_ref(), personal::are_enabled(&app.service))) }
        div id="outcome" data-live { (outcome) }
    })
}

/// What Spark Connect needs of a context, SQL needs too.
fn has_own_spark(context: &ContextRecord) -> bool {
    connect::unsuitable(context).is_none()
}

/// It shows the job's query, so that it can be changed and run again.
fn form(
    caller: &Caller,
    contexts: &[VisibleContext],
    job: Option<&JobRecord>,
    has_personal: bool,
) -> Markup {
    let config = match job.map(|job| (job.sync, &job.config)) {
        Some((false, Payload::Inline(text))) => serde_json::from_str(text).unwrap_or_default(),
        _ => Value::Null,
    };
    let parameters = &config["doyen"]["parameters"];
    let has_parameters = parameters.as_object().is_some_and(|all| !all.is_empty());
    let running = contexts.iter().filter(|context| {
        context.record.state == ContextState::Running && has_own_spark(&context.record)
    });
    // Anybody can share a context with the caller or transfer it to them, and would then read the
    // query and its rows.
    let own = running
        .clone()
        .filter(|context| caller.right_to(&context.owner).is_some())
        .find(|context| caller.may_access(&context.record.user));
    let own = own.filter(|_| !has_personal);
    let own = own.map(|context| context.name.as_str());
    let running: Vec<&str> = running.map(|context| context.name.as_str()).collect();
    // Under its name, a personal context is not created again after its idle timeout.
    let personal = has_personal.then(|| caller.stored_name(&personal::name(caller)));
    let chosen = job.map(|job| job.context_name.as_str());
    let chosen = chosen.filter(|name| personal.as_deref() != Some(name));
    html! {
        @if running.is_empty() && !has_personal && caller.has(Permission::ContextsRead) {
            p id="no-context" class="notice warn" {
                "No running context can run SQL. " a href="/console/contexts" { "Create one" } " with Spark."
            }
        }
        form id="query" class="fields" method="dialog" {
            label class="wide" {
                "Statements"
                textarea name="sql" rows="7" spellcheck="false" required autofocus {
                    (jobs::query::statements(&config).unwrap_or_default())
                }
            }
            label {
                "Context"
                input name="context" list="context-names" required[!has_personal]
                    placeholder=[has_personal.then_some("your own")] value=[chosen.or(own)];
                datalist id="context-names" data-live { @for name in &running { option value=(name) {} } }
            }
            label {
                "Parameters (JSON)"
                input name="parameters" placeholder=r#"{"limit": 10}"# spellcheck="false"
                    value=[has_parameters.then(|| parameters.to_string())];
            }
            @for (name, stored, title) in SESSION_FIELDS {
                @if let Some(values) = config["doyen"]["session"].get(stored) {
                    label { (title) " (JSON)" input name=(name) spellcheck="false" value=(values.to_string()); }
                }
            }
            div { button class="primary" title="Ctrl+Enter" { "Run" } }
        }
    }
}

async fn outcome(
    app: &App,
    caller: &Caller,
    job: &JobRecord,
    offset: u64,
) -> Result<Markup, Error> {
    let id = job.id.as_str();
    let rows = match job.state {
        JobState::Finished => table(app, caller, id, offset).await?,
        _ => Markup::default(),
    };
    let kill = kill(app, caller, job).await;
    let duration = job.ended.map(|end| end.0.saturating_sub(job.started.0));
    Ok(html! {
        div class="title" {
            (badge(job.status()))
            @if let Some(millis) = duration { span class="muted" { (widgets::duration(millis)) } }
            a href=(url("/console/jobs/", id)) { "Job and log" }
            @if !job.state.is_final() { div class="actions" { (kill) } }
        }
        @if let Some(error) = error_of(job) {
            section class="card error" { h2 { "Error" } pre tabindex="0" { (readable(&error.message)) } }
        }
        (rows)
    })
}

async fn table(app: &App, caller: &Caller, id: &str, offset: u64) -> Result<Markup, Error> {
    let mut rows = rows::open(&app.service, caller, id, offset, Some(PAGE_ROWS)).await?;
    let shown = rows.range.clone();
    let total = rows.row_count;
    let cells = rows.cells(CELL_CHARACTERS).await?;
    let fields = rows.schema.fields();
    let page = |offset: u64| format!("{}&offset={offset}", url("/console/sql?job=", id));
    Ok(html! {
        @for warning in &rows.warnings { p class="notice warn" { (warning) } }
        section id="rows" class="card" {
            h2 {
                @if shown.is_empty() { (total) " rows" }
                @else { "Rows " (shown.start + 1) " to " (shown.end) " of " (total) }
                a href={ (url("/jobs/", id)) "/rows?format=spreadsheet" } { "Download CSV" }
            }
            div class="scrolled" tabindex="0" {
                table {
                    thead { tr { @for field in fields {
                        th { (field.name()) small { (type_name(field)) } }
                    } } }
                    tbody { @for row in &cells { tr { @for (cell, field) in row.iter().zip(fields) {
                        td data-label=(field.name()) {
                            @if let Some(text) = cell { (text) } @else { i class="muted" { "NULL" } }
                        }
                    } } } }
                }
            }
            @if shown.start > 0 || shown.end < total {
                p class="more actions" {
                    @if shown.start > 0 {
                        a class="button" rel="prev" href=(page(shown.start.saturating_sub(PAGE_ROWS))) { "Previous" }
                    }
                    @if shown.end < total { a class="button" rel="next" href=(page(shown.end)) { "Next" } }
                }
            }
        }
    })
}
