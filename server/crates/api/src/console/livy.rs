//! The lists of Livy's batches and sessions.

use super::jobs::context_link;
use super::widgets::{self, badge, table, text, time, url};
use crate::App;
use crate::http::reply::Failure;
use crate::http::request::ApiRequest;
use crate::ui_link::{Link, is_offered};
use doyen_auth::Permission;
use doyen_auth::caller::Caller;
use doyen_core::jobs::livy::{Report, State};
use doyen_core::records::livy::Kind;
use doyen_service::livy::{Client, names, objects};
use doyen_service::selection::Search;
use maud::{Markup, html};

const ROWS_PER_PAGE: usize = 25;

pub(super) async fn page(app: &App, request: &ApiRequest, kind: Kind) -> Result<Markup, Failure> {
    let (title, resource) = match kind {
        Kind::Batch => ("Batches", "batches"),
        Kind::Session => ("Sessions", "sessions"),
    };
    let name = request.query.get("name");
    let before = request.query.parsed("before", "a number")?;
    let client = Client::new(&app.service, &request.caller, None)?;
    let search = Search::new(name);
    let page = objects::newest(&app.service, &client, kind, &search, before, ROWS_PER_PAGE).await?;
    let rows = page
        .items
        .iter()
        .map(|it| row(app, &request.caller, it, resource));
    let columns = ["Name", "State", "Context", "Owner", "Created", ""];
    let none = if search.is_empty() {
        "None."
    } else {
        "None has such a name."
    };
    let first_page = url(
        &format!("/console/{resource}?name="),
        name.unwrap_or_default(),
    );
    Ok(html! {
        (widgets::title_with_search(title, name))
        div id=(resource) data-live {
            section class="card" { (table(columns, rows, none)) }
            div class="actions" {
                @if before.is_some() { a id="newest" class="button" href=(first_page) { "Newest" } }
                @if let Some(last) = page.items.last().filter(|_| page.total > ROWS_PER_PAGE) {
                    a id="older" class="button" href={ (first_page) "&before=" (last.object.id.number) } { "Older" }
                }
            }
        }
    })
}

fn row(app: &App, caller: &Caller, report: &Report, resource: &str) -> [Markup; 6] {
    let record = &report.object;
    let number = format!("{} {}", record.id.kind.name(), record.id.number);
    let name = names::shown(&record.owner, record.name.as_deref());
    let label = html! {
        span { (name.as_ref().unwrap_or(&number)) }
        @if name.is_some() { small { (number) } }
    };
    let sees_contexts = caller.has(Permission::ContextsRead);
    let target = match (record.id.kind, &record.job) {
        (Kind::Batch, Some(job)) => Some(url("/console/jobs/", job.as_str())),
        _ => sees_contexts.then(|| url("/console/contexts/", record.context.as_str())),
    };
    let end = match &report.state {
        State::Ended(end) => Some(end),
        _ => None,
    };
    let path = format!("/{resource}/{}", record.id.number);
    [
        html! {
            a class="job" href=[target] { (label) }
            @if let Some(end) = end { (super::cause::of_text(&end.cause)) }
        },
        badge(objects::state_name(report, true)),
        context_link(&record.context_name, &record.context, caller),
        text(&record.owner),
        time(record.created),
        html! {
            div class="actions" {
                @if sees_contexts && report.state != State::Starting && is_offered(app, end.is_some()) {
                    (widgets::spark_ui(&Link::to(&record.context).to_string()))
                }
                @if end.is_none() && caller.has(Permission::JobsDelete) {
                    (widgets::delete_button("End", &path, &format!("End and delete {number}?")))
                }
            }
        },
    ]
}
