//! The list of contexts, and the page of one context.

use super::jobs;
use super::widgets::{self, badge, card, code, facts, table, text, time, url};
use crate::api::access::owners::Named;
use crate::api::access::{Caller, owners};
use crate::api::format::instant;
use crate::api::reader::record;
use crate::api::reply::Failure;
use crate::api::request::Asked;
use crate::api::{App, contexts, job_list};
use crate::auth::Permission;
use doyen_core::identity::ContextId;
use doyen_core::records::context::{ContextRecord, ContextState, NameRecord};
use doyen_core::records::job::{JobRecord, JobState};
use doyen_core::records::transaction::Query;
use doyen_core::time::Stamp;
use maud::{Markup, html};
use serde_json::Value;
use std::cmp::Reverse;

/// So many names of ended contexts are searched for the latest ones.
const NAMES_MAX: usize = 5_000;
const NAMES_PER_READ: usize = 500;
/// So many of the latest are read, to find those that the caller may see.
const ENDED_READ_MAX: usize = 200;
const ENDED_SHOWN: usize = 20;

/// A context that the caller may see, under the name that the caller uses.
pub(super) struct Listed {
    pub(super) name: String,
    pub(super) record: ContextRecord,
}

impl Listed {
    fn of(record: ContextRecord, caller: &Caller) -> Option<Self> {
        let name = caller.visible_name(&record.name, &record.user)?.to_owned();
        Some(Self { name, record })
    }

    pub(super) fn link(&self) -> Markup {
        html! { a href=(url("/console/contexts/", &self.name)) { (self.name) } }
    }
}

/// The contexts that have not ended, newest first.
pub(super) async fn live(app: &App, caller: &Caller) -> Result<Vec<Listed>, Failure> {
    if !caller.has(Permission::ContextsRead) {
        return Ok(Vec::new());
    }
    let mut all = owners::live_contexts(app).await?;
    all.sort_by_key(|context| Reverse(context.started));
    Ok(all
        .into_iter()
        .filter_map(|context| Listed::of(context, caller))
        .collect())
}

#[derive(Default)]
pub(super) struct Ended {
    /// The last context of each name, latest end first.
    pub(super) contexts: Vec<Listed>,
    /// There were too many names to search them all.
    is_partial: bool,
}

pub(super) async fn ended(app: &App, caller: &Caller) -> Result<Ended, Failure> {
    let layout = app.layout()?;
    let folder = layout.last_context("any").folder();
    let Some(folder) = folder.filter(|_| caller.has(Permission::ContextsRead)) else {
        return Ok(Ended::default());
    };
    let mut names = Vec::new();
    let mut next = Some(Query::default().with_page(folder.clone(), NAMES_PER_READ));
    while names.len() < NAMES_MAX
        && let Some(query) = next.take()
    {
        let snapshot = app.read(query.clone()).await?;
        for (key, stored) in snapshot.in_folder(&folder) {
            let name = record::<NameRecord>(&snapshot, key, "a context's name");
            names.extend(name.map(|name| (Reverse(stored.modified), name.value.context)));
        }
        next = query.next_pages(&snapshot);
    }
    names.sort();
    names.truncate(ENDED_READ_MAX);
    let mut contexts = Vec::new();
    for chunk in names.chunks(ENDED_SHOWN) {
        let keys: Vec<_> = chunk.iter().map(|(_, id)| layout.ended(id)).collect();
        let snapshot = app.read(Query::keys(keys.clone())).await?;
        for key in &keys {
            let context = record::<ContextRecord>(&snapshot, key, "a context");
            contexts.extend(context.and_then(|context| Listed::of(context.value, caller)));
        }
        if contexts.len() >= ENDED_SHOWN {
            break;
        }
    }
    contexts.truncate(ENDED_SHOWN);
    let is_partial = next.is_some();
    Ok(Ended {
        contexts,
        is_partial,
    })
}

pub(super) async fn list_page(app: &App, caller: &Caller) -> Result<Markup, Failure> {
    let patience = app.settings.short_timeout;
    let live = app.patiently(patience, || live(app, caller)).await?;
    let ended = ended(app, caller).await?;
    let jobs = job_list::live(app).await?;
    let live = live.iter().map(|context| {
        let record = &context.record;
        [
            context.link(),
            badge(record.state.name()),
            code(record.server().unwrap_or_default()),
            slots(app, &jobs, &record.id),
            text(&record.user),
            time(record.started),
            html! { div class="actions" { (spark_ui(record.url.as_deref())) (stop(context, caller)) } },
        ]
    });
    let columns = ["Name", "State", "Server", "Slots", "Owner", "Started", ""];
    let live = table(columns, live, "No context is running.");
    let rows = ended.contexts.iter().map(|context| {
        let record = &context.record;
        [
            context.link(),
            badge(record.state.name()),
            record.ended.map(time).unwrap_or_default(),
            html! { span class="clamp" { (cause_of_end(record)) } },
        ]
    });
    let rows = table(["Name", "State", "Ended", "Cause"], rows, "None.");
    let recent = html! {
        (rows)
        @if ended.is_partial {
            p class="empty" { "Only the first " (NAMES_MAX) " names of ended contexts were searched." }
        }
    };
    Ok(html! {
        h1 { "Contexts" }
        div id="contexts" data-live { (card("Active", &live)) (card("Recently ended", &recent)) }
    })
}

pub(super) async fn page(app: &App, asked: &Asked, named: &Named<'_>) -> Result<Markup, Failure> {
    let (caller, name) = (&asked.caller, named.name());
    let found = app.patiently(app.settings.short_timeout, || named.find(app));
    let context = found
        .await?
        .and_then(|(record, _)| Listed::of(record, caller));
    let context = context.ok_or_else(|| contexts::unknown(name))?;
    let record = &context.record;
    // The API's report merges the record with the driver's status.
    let report = widgets::body_of(&mut contexts::get(app, named).await?).await;
    let report: Value = serde_json::from_str(&report).unwrap_or_default();
    let field = |name: &str| report[name].as_str().unwrap_or_default().to_owned();
    let live_jobs = job_list::live(app).await?;
    let filter = url("context=", record.id.as_str());
    // This bounds the search of the history, with room for clocks that differ.
    let since = Stamp(record.started.0.saturating_sub(60_000));
    let since = url("&since=", &instant(since));
    let recent = jobs::recent(app, asked, &format!("{filter}{since}")).await?;
    let is_live = !record.state.is_final();
    let summary = facts(&[
        ("Server", code(&field("server"))),
        (
            "Slots",
            html! { @if is_live { (slots(app, &live_jobs, &record.id)) } },
        ),
        ("Owner", text(&record.user)),
        ("Started", time(record.started)),
        ("Ended", record.ended.map(time).unwrap_or_default()),
        ("Application", code(&field("applicationId"))),
        ("Waiting for", text(&field("waitingFor"))),
        (
            "Attempt",
            html! { @if record.restart_policy().is_some() { (record.attempt()) } },
        ),
        ("Last restart", text(&field("restartCause"))),
        ("Id", code(record.id.as_str())),
    ]);
    let path = url("/contexts/", &context.name);
    Ok(html! {
        div id="context" data-live {
            div class="title" {
                h1 { (context.name) }
                (badge(record.state.name()))
                div class="actions" {
                    (spark_ui(report["url"].as_str()))
                    a class="button" href={ (path) "/config" } { "Settings" }
                    (stop(&context, caller))
                }
            }
            (summary)
            @if let Some(error) = &record.error { (widgets::error("Why it ended", error)) }
            (recent)
        }
        @if caller.has(Permission::ContextsLog) { (widgets::log(&path, record.id.as_str())) }
    })
}

pub(super) fn cause_of_end(context: &ContextRecord) -> &str {
    match (&context.error, context.state) {
        (Some(error), _) => &error.message,
        (None, ContextState::Finished) if context.adhoc => "Its job ended.",
        (None, ContextState::Finished) => "It was stopped.",
        (None, _) => "Its driver ended without reporting a cause.",
    }
}

fn slots(app: &App, jobs: &[JobRecord], context: &ContextId) -> Markup {
    let (mut running, mut queued) = (0, 0_u64);
    for job in jobs.iter().filter(|job| job.context == *context) {
        running += u64::from(job.state == JobState::Running);
        queued += u64::from(job.status() == "QUEUED");
    }
    let max = app.services.console.slots;
    let label = match queued {
        0 => format!("{running} of {max}"),
        _ => format!("{running} of {max}, {queued} queued"),
    };
    widgets::meter(running, max.into(), &label)
}

/// A job can influence this address, so no other scheme becomes a link.
fn spark_ui(address: Option<&str>) -> Markup {
    let address = address.filter(|a| a.starts_with("http://") || a.starts_with("https://"));
    html! {
        @if let Some(address) = address {
            a class="button" href=(address) target="_blank" rel="noopener noreferrer" { "Spark UI" }
        }
    }
}

fn stop(context: &Listed, caller: &Caller) -> Markup {
    if context.record.state.is_final() || !caller.has(Permission::ContextsDelete) {
        return html! {};
    }
    let question = format!("Stop the context {} and kill its jobs?", context.name);
    widgets::delete_button("Stop", &url("/contexts/", &context.name), &question)
}
