//! The page of one job: state, timeline, result, configuration and log.

use super::jobs::{context_link, kill};
use super::timeline;
use super::widgets::{self, badge, card, checksum, code, facts, table, text, time, url};
use crate::App;
use crate::rest::jobs::indented;
use doyen_auth::Permission;
use doyen_auth::caller::Caller;
use doyen_core::records::job::{BinaryType, ClassPathEntry, JobError, JobRecord, Payload};
use doyen_core::records::job_kind::JobKind;
use doyen_service::binaries::{self, Version};
use doyen_service::jobs::{self, rerun};
use doyen_service::owners::{is_site, owner_name};
use doyen_service::{Error, contexts, logs};
use doyen_stores::records::{error_of, how_killed};
use maud::{Markup, html};
use serde_json::Value;
use std::collections::BTreeMap;

pub(super) async fn page(app: &App, caller: &Caller, id: &str) -> Result<Markup, Error> {
    let record = || jobs::record(&app.service, caller, id);
    let job = app
        .service
        .patiently(app.settings.short_timeout, record)
        .await?;
    let is_live = !job.state.is_final();
    let progress = jobs::progress(&app.service, std::slice::from_ref(&job)).await?;
    let callback = jobs::callback_of(&app.service, caller, &job).await?;
    let timeline = timeline::card(&job, progress.get(&job.id), callback.as_ref());
    let end = job.ended.or_else(|| is_live.then(widgets::now));
    let duration = end.map(|end| widgets::duration(end.0.saturating_sub(job.started.0)));
    let summary = facts(&[
        ("Context", context_link(&job.context_name, caller)),
        ("Owner", text(&job.user)),
        (
            "Killed by",
            text(doyen_service::jobs::killed_by(&job).unwrap_or_default()),
        ),
        ("Duration", text(&duration.unwrap_or_default())),
        (
            "Binary",
            job.class_path
                .first()
                .map(|entry| binary(entry, caller))
                .unwrap_or_default(),
        ),
        ("Id", code(id)),
    ]);
    let class_path = class_path(app, caller, &job).await?;
    let stages = super::stages::card(app, caller, &job).await?;
    let run_again = run_again(app, caller, &job).await;
    let kill = kill(app, caller, &job).await;
    let warnings = warnings(app, &job).await?;
    let path = url("/jobs/", id);
    Ok(html! {
        div id="job" data-live {
            div class="title" {
                h1 { (jobs::title(&job)) }
                (badge(job.status()))
                div class="actions" { (kill) (run_again) }
            }
            (summary)
            (timeline)
        }
        div id="outcome" data-live {
            @if let Some(error) = shown_error(&job) { (widgets::error("Error", &error)) }
            (warnings)
            @if let Some(result) = &job.result {
                @if job.kind() == JobKind::Query && caller.has(Permission::JobsStart) {
                    (card("Result", &html! { p { a href=(url("/console/sql?job=", id)) { "Show the rows" } } }))
                } @else {
                    (card("Result", &json(result, &path)))
                }
            }
        }
        div id="spark" data-live { (stages) }
        @if caller.has(Permission::JobsLog) { (widgets::log(&path, id)) }
        div id="class-path" data-live { (class_path) }
        // As in the API, the configuration of a synchronous job is not shown.
        @if !job.sync { (card("Configuration", &json(&job.config, &format!("{path}/config")))) }
    })
}

async fn warnings(app: &App, job: &JobRecord) -> Result<Markup, Error> {
    let warnings = logs::output_report(&app.service, job).await?.warnings;
    let list = html! { @for warning in &warnings { p { (warning) } } };
    Ok(html! { @if !warnings.is_empty() { (card("Warnings", &list)) } })
}

/// An entry's name and version.
fn binary(entry: &ClassPathEntry, caller: &Caller) -> Markup {
    html! {
        @if entry.binary_type != BinaryType::Uri && caller.has(Permission::BinariesRead) {
            a href=(url("/console/binaries/", &entry.name)) { (entry.name) }
        } @else {
            (entry.name)
        }
        @if let Some(sha256) = &entry.hash { " " (checksum(sha256)) }
    }
}

/// The versions that the job was submitted with, and what has become of them.
async fn class_path(app: &App, caller: &Caller, job: &JobRecord) -> Result<Markup, Error> {
    if job.class_path.is_empty() {
        return Ok(html! {});
    }
    let mut known = BTreeMap::new();
    for entry in &job.class_path {
        if entry.binary_type != BinaryType::Uri && caller.has(Permission::BinariesRead) {
            match binaries::get(&app.service, caller, &entry.name).await {
                Err(Error::NotFound(_) | Error::NotTheOwner(_)) => {}
                found => drop(known.insert(&entry.name, found?)),
            }
        }
    }
    let rows = job.class_path.iter().map(|entry| {
        let is_used = |version: &&Version| Some(&version.sha256) == entry.hash.as_ref();
        let found = known.get(&entry.name);
        let version = found.and_then(|found| found.versions().find(is_used));
        let is_replaced = found.is_some_and(|found| !is_used(&&found.newest));
        [
            html! { (binary(entry, caller)) @if is_replaced { " " (badge("replaced")) } },
            text(
                version
                    .and_then(|version| version.uploader.as_deref())
                    .unwrap_or_default(),
            ),
            version
                .map(|version| time(version.uploaded))
                .unwrap_or_default(),
        ]
    });
    Ok(card(
        "Class path",
        &table(["Binary", "Uploader", "Uploaded"], rows, ""),
    ))
}

/// A button for a job that has ended and that the caller may run again. If the name of its context has
/// passed to a new one, it runs there.
async fn run_again(app: &App, caller: &Caller, job: &JobRecord) -> Markup {
    if !job.state.is_final() || rerun::check(caller, job).is_err() {
        return html! {};
    }
    let (mut path, mut place) = (url("/jobs/", job.id.as_str()) + "/rerun", String::new());
    let context = contexts::get(&app.service, caller, &job.context_name).await;
    if let Ok(contexts::Context { record, owner, .. }) = context
        && record.id != job.context
        && !record.state.is_final()
    {
        path += &url("?context=", &record.name);
        let name = &record.name;
        place = match is_site(&owner) || owner.includes(caller) {
            true => format!(", in the new context {name}"),
            false => format!(
                ", in the new context {name}, which belongs to {}",
                owner_name(&owner)
            ),
        };
    }
    let question = format!("Run this job again with the same binaries and configuration{place}?");
    let config = match &job.config {
        Payload::Inline(text) => text.as_str(),
        Payload::Object(_) => "",
    };
    let caution = match rerun::has_uris(job.kind(), &job.class_path, config) {
        true => " It has files by URI, which may have changed since it ran.",
        false => "",
    };
    html! { button type="button" data-again=(path) data-confirm={ (question) (caution) } { "Run again" } }
}

/// Small JSON is shown, and large JSON is linked.
fn json(payload: &Payload, path: &str) -> Markup {
    let Payload::Inline(raw) = payload else {
        return html! { p class="empty" { "Too large to show here, or not available now. " a href=(path) { "Open as JSON" } } };
    };
    // Parsing a `Value` limits the depth, which `indented` does not.
    let pretty = serde_json::from_str::<Value>(raw).and_then(|_| indented(raw));
    html! { pre tabindex="0" { (pretty.as_deref().unwrap_or(raw.as_str())) } }
}

/// Without the `stack` of a kill, which the message says in plain words.
fn shown_error(job: &JobRecord) -> Option<JobError> {
    let mut error = error_of(job)?;
    if how_killed(&error.stack).is_some() {
        error.stack.clear();
    }
    Some(error)
}
