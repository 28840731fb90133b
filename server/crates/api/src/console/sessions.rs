//! The sessions of a context, with their last statements.

use super::widgets::{self, badge, table, text, time, url};
use crate::App;
use doyen_auth::Permission;
use doyen_auth::caller::Caller;
use doyen_core::identity::ContextId;
use doyen_core::records::job_kind::JobKind;
use doyen_jobs::description::Outcome;
use doyen_jobs::statement::Kind;
use doyen_service::Error;
use doyen_service::livy::Client;
use doyen_service::livy::sessions::{Details, SessionState};
use doyen_service::livy::statements::{self, Overview, Statement};
use doyen_support::terminal::readable;
use doyen_support::text::cut;
use maud::{Markup, html};
use serde_json::Value;

const CHARACTERS_SHOWN: usize = 300;

/// Nothing if the context has no session that the caller may read.
pub(super) async fn cards(
    app: &App,
    caller: &Caller,
    context: &ContextId,
) -> Result<Markup, Error> {
    if !caller.has(Permission::JobsRead) {
        return Ok(html! {});
    }
    let client = Client::new(&app.service, caller, None)?;
    let page = statements::overview(&app.service, &client, context).await?;
    Ok(html! {
        @for session in &page.items { (card(session, caller)) }
        @if page.total > page.items.len() {
            p class="empty" { "The newest " (page.items.len()) " of " (page.total) " sessions are shown." }
        }
    })
}

fn card(session: &Overview, caller: &Caller) -> Markup {
    let record = &session.record;
    let number = session.record.id.number;
    let columns = [
        "Statement",
        "State",
        "Kind",
        "Code",
        "Output",
        "Started",
        "Duration",
    ];
    let question = format!("End session {number} and lose its variables?");
    let may_end = session.state != SessionState::Dead && caller.has(Permission::JobsDelete);
    html! {
        section class="card notebook" {
            h2 {
                "Session " (number)
                (badge(session.state.name()))
                span class="muted" {
                    @if let Some(name) = doyen_service::livy::names::shown(&record.owner, record.name.as_deref()) { (name) " · " }
                    (Details::of(record).kind()) " · " (record.owner)
                    @if !record.owns_context { " · attached" }
                    @if let Some(end) = &record.end { " · " (end.cause) }
                }
                @if may_end { (widgets::delete_button("End", &format!("/sessions/{number}"), &question)) }
            }
            (table(columns, session.statements.iter().map(row), "No statement yet."))
        }
    }
}

fn row((statement, outcome): &(Statement, Option<Outcome>)) -> [Markup; 7] {
    // A statement whose job has failed has an output too.
    let output = statement
        .output
        .as_ref()
        .and_then(|json| serde_json::from_str(json.get()).ok());
    let output = output.and_then(|output: Value| Outcome::of(JobKind::Statement, &output));
    let (state, shown) = match output.as_ref().or(outcome.as_ref()) {
        Some(Outcome::Raised { class, message, .. }) => ("error", format!("{class}: {message}")),
        Some(Outcome::Output(text)) => (statement.state, text.clone()),
        Some(other) => (statement.state, other.to_string()),
        None if statement.state == "available" => ("ended", String::new()),
        None => (statement.state, String::new()),
    };
    let end = statement.completed.unwrap_or_else(widgets::now);
    let duration = statement
        .started
        .map(|start| widgets::duration(end.0.saturating_sub(start.0)));
    let excerpt = |all: &str| {
        html! {
            @if !all.trim().is_empty() { code class="clamp cell" { (cut(all.trim(), CHARACTERS_SHOWN)) } }
        }
    };
    [
        match statement.started {
            Some(_) => {
                html! { a href=(url("/console/jobs/", statement.job.as_str())) { (statement.number) } }
            }
            None => html! { (statement.number) },
        },
        badge(state),
        text(statement.language.map_or("", Kind::name)),
        excerpt(&statement.code),
        excerpt(&readable(&shown)),
        statement.started.map(time).unwrap_or_default(),
        text(&duration.unwrap_or_default()),
    ]
}
