//! The page of one job: state, progress, result, configuration and log.

use super::jobs::{context_link, kill};
use super::widgets::{self, badge, card, code, facts, text, time, url};
use crate::api::App;
use crate::api::rest::jobs::indented;
use crate::auth::Permission;
use crate::auth::caller::Caller;
use crate::service::{Error, jobs};
use crate::storage::records::error_of;
use doyen_core::records::job::Payload;
use doyen_core::records::rows::QUERY_CLASS;
use maud::{Markup, html};
use serde_json::Value;

pub(super) async fn page(app: &App, caller: &Caller, id: &str) -> Result<Markup, Error> {
    let record = || jobs::record(&app.service, caller, id);
    let job = app
        .service
        .patiently(app.settings.short_timeout, record)
        .await?;
    let is_live = !job.state.is_final();
    let progress = jobs::progress(&app.service, std::slice::from_ref(&job)).await?;
    let progress = progress.get(&job.id);
    let end = job.ended.or_else(|| is_live.then(widgets::now));
    let duration = end.map(|end| widgets::duration(end.0.saturating_sub(job.started.0)));
    let binaries: Vec<&str> = job
        .class_path
        .iter()
        .map(|entry| entry.name.as_str())
        .collect();
    let summary = facts(&[
        ("Context", context_link(&job.context_name, caller)),
        ("Owner", text(&job.user)),
        ("Started", time(job.started)),
        ("Ended", job.ended.map(time).unwrap_or_default()),
        ("Duration", text(&duration.unwrap_or_default())),
        (
            "Stages",
            widgets::progress(progress.map(|progress| progress.stages), "stages"),
        ),
        (
            "Tasks",
            widgets::progress(progress.map(|progress| progress.tasks), "tasks"),
        ),
        (
            "Attempt",
            html! { @if let Some(attempt) = job.attempt() { (attempt) } },
        ),
        ("Class path", text(&binaries.join(", "))),
        ("Id", code(id)),
    ]);
    let path = url("/jobs/", id);
    Ok(html! {
        div id="job" data-live {
            div class="title" {
                h1 { (job.main_class) }
                (badge(job.status()))
                @if is_live { div class="actions" { (kill(id, caller)) } }
            }
            (summary)
        }
        div id="outcome" data-live {
            @if let Some(error) = error_of(&job) { (widgets::error("Error", &error)) }
            @if let Some(result) = &job.result {
                @if job.main_class == QUERY_CLASS && caller.has(Permission::JobsStart) {
                    (card("Result", &html! { p { a href=(url("/console/sql?job=", id)) { "Show the rows" } } }))
                } @else {
                    (card("Result", &json(result, &path)))
                }
            }
        }
        @if caller.has(Permission::JobsLog) { (widgets::log(&path, id)) }
        // As in the API, the configuration of a synchronous job is not shown.
        @if !job.sync { (card("Configuration", &json(&job.config, &format!("{path}/config")))) }
    })
}

/// Small JSON is shown, and large JSON is linked.
fn json(payload: &Payload, path: &str) -> Markup {
    let Payload::Inline(raw) = payload else {
        return html! { p class="empty" { "Too large to show here. " a href=(path) { "Open as JSON" } } };
    };
    // Parsing a `Value` limits the depth, which `indented` does not.
    let pretty = serde_json::from_str::<Value>(raw).and_then(|_| indented(raw));
    html! { pre tabindex="0" { (pretty.as_deref().unwrap_or(raw.as_str())) } }
}
