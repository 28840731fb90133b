//! The page of one job: state, progress, result, configuration and log.

use super::jobs::{context_link, kill, progress};
use super::widgets::{self, badge, card, code, facts, text, time, url};
use crate::api::access::Caller;
use crate::api::job_config::{Nested, shown_to};
use crate::api::reply::Failure;
use crate::api::{App, jobs};
use crate::auth::Permission;
use doyen_core::records::job::Payload;
use maud::{Markup, html};
use serde_json::Value;

pub(super) async fn page(app: &App, caller: &Caller, id: &str) -> Result<Markup, Failure> {
    let found = app.patiently(app.settings.short_timeout, || jobs::find(app, id));
    let job = found.await?.ok_or_else(|| jobs::no_such_job(id))?;
    let is_live = !job.state.is_final();
    let live_context = is_live.then(|| job.context.clone());
    let progress = progress(app, live_context.as_slice()).await?;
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
        ("Stages", widgets::progress(progress.get(id), "stages")),
        ("Tasks", widgets::progress(progress.get(id), "tasks")),
        (
            "Attempt",
            html! { @if let Some(attempt) = job.attempt() { (attempt) } },
        ),
        ("Class path", text(&binaries.join(", "))),
        ("Id", code(id)),
    ]);
    let config = match &job.config {
        Payload::Inline(text) if !job.sync => {
            Payload::Inline(shown_to(caller, &job, text.clone())?)
        }
        other => other.clone(),
    };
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
            @if let Some(error) = jobs::error_of(&job) { (widgets::error("Error", &error)) }
            @if let Some(result) = &job.result { (card("Result", &json(result, &path))) }
        }
        @if caller.has(Permission::JobsLog) { (widgets::log(&path, id)) }
        // As in the API, the configuration of a synchronous job is not shown.
        @if !job.sync { (card("Configuration", &json(&config, &format!("{path}/config")))) }
    })
}

/// Small JSON is shown, and large JSON is linked.
fn json(payload: &Payload, path: &str) -> Markup {
    let Payload::Inline(raw) = payload else {
        return html! { p class="empty" { "Too large to show here. " a href=(path) { "Open as JSON" } } };
    };
    // Parsing a `Value` limits the depth, which `Nested` does not.
    let pretty = serde_json::from_str::<Value>(raw)
        .and_then(|_| serde_json::from_str(raw))
        .and_then(|value| serde_json::to_string_pretty(&Nested(value)));
    html! { pre tabindex="0" { (pretty.as_deref().unwrap_or(raw.as_str())) } }
}
