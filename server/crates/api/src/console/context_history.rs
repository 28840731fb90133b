//! The history of a context's name: earlier attempts and earlier contexts, each with the cause of its end.

use super::widgets::{badge, table, text, time, url};
use crate::App;
use doyen_auth::Permission;
use doyen_auth::caller::Caller;
use doyen_core::records::context::ContextRecord;
use doyen_core::records::grants::Grantee;
use doyen_service::Error;
use doyen_service::contexts::history::{describe_end, earlier};
use doyen_service::owners::owner_name;
use doyen_support::terminal::readable;
use maud::{Markup, html};

/// Nothing if the context is the first of its name and was never restarted.
pub(super) async fn card(
    app: &App,
    caller: &Caller,
    context: &ContextRecord,
    owner: &Grantee,
) -> Result<Markup, Error> {
    let mut rows = restarts(context, owner);
    for entry in earlier(&app.service, caller, context).await? {
        let earlier = entry.record;
        let jobs = url("/console/jobs?context=", earlier.id.as_str());
        rows.push([
            earlier.ended.map(time).unwrap_or_default(),
            super::contexts::state_badge(&earlier),
            html! { span class="clamp" { (describe_end(&earlier).unwrap_or_default()) } },
            text(&owner_name(&entry.owner)),
            html! {
                div class="actions" {
                    @if caller.has(Permission::JobsRead) { a href=(jobs) { "Jobs" } }
                    a href=(url("/console/contexts/", earlier.id.as_str())) { "Details" }
                }
            },
        ]);
        rows.extend(restarts(&earlier, &entry.owner));
    }
    Ok(html! {
        @if !rows.is_empty() {
            section id="history" class="card" {
                h2 { "History" span class="muted" { "restarts, and earlier contexts of this name" } }
                (table(["Ended", "State", "Cause", "Owner", ""], rows, ""))
            }
        }
    })
}

/// Newest first.
fn restarts(context: &ContextRecord, owner: &Grantee) -> Vec<[Markup; 5]> {
    let row = |ended: Markup, attempt: u32, cause: &str| {
        let cause = html! { span class="clamp" { "Attempt " (attempt) ": " (readable(cause)) } };
        [
            ended,
            badge("restarted"),
            cause,
            text(&owner_name(owner)),
            html! {},
        ]
    };
    let past = context.past_attempts();
    let last = context.restarts();
    let mut rows: Vec<_> = past
        .iter()
        .rev()
        .map(|past| row(time(past.ended), past.attempt, &past.cause))
        .collect();
    // A restore, and a server up to release 0.3, leave only the last cause.
    if !last.cause.is_empty() && past.last().is_none_or(|past| past.attempt != last.total) {
        rows.insert(0, row(html! {}, last.total.max(1), &last.cause));
    }
    rows
}
