//! The caller's quotas and their use, on the overview.

use super::widgets::{meter, table, text};
use crate::App;
use doyen_auth::caller::Caller;
use doyen_core::records::quota::Resource;
use doyen_service::Error;
use doyen_service::quotas::usage::{self, Entry};
use indicatif::HumanBytes;
use maud::{Markup, html};
use std::cmp::Reverse;

/// With `all-users` there is a row for each user.
const ROWS_SHOWN: usize = 5;

/// The fullest first. Nothing if no limit applies.
pub(super) async fn card(app: &App, caller: &Caller) -> Result<Markup, Error> {
    if !usage::has_quotas(&app.service) {
        return Ok(html! {});
    }
    let mut entries = usage::list(&app.service, caller).await?;
    entries.retain(|entry| !entry.quota.limits().is_empty());
    entries.sort_by_key(|entry| Reverse(highest_percentage(entry)));
    let rows = entries.iter().take(ROWS_SHOWN).map(|entry| {
        let [contexts, jobs, bytes] = Resource::ALL.map(|resource| cell(entry, resource));
        [
            text(&entry.quota.subject().to_string()),
            contexts,
            jobs,
            bytes,
        ]
    });
    Ok(html! {
        @if !entries.is_empty() {
            section id="quotas" class="card" {
                h2 {
                    "Quotas"
                    @if entries.len() > ROWS_SHOWN {
                        span class="muted" { "the " (ROWS_SHOWN) " fullest of " (entries.len()) }
                    }
                }
                (table(["Of", "Contexts", "Jobs", "Stored"], rows, ""))
            }
        }
    })
}

fn highest_percentage(entry: &Entry) -> Option<u64> {
    let limits = entry.quota.limits().iter();
    let percentages = limits.filter_map(|(resource, limit)| {
        entry.used[resource].saturating_mul(100).checked_div(*limit)
    });
    percentages.max()
}

fn cell(entry: &Entry, resource: Resource) -> Markup {
    let amount = |amount: u64| match resource {
        Resource::Bytes => HumanBytes(amount).to_string(),
        Resource::Contexts | Resource::Jobs => amount.to_string(),
    };
    let used = entry.used[&resource];
    let Some(&limit) = entry.quota.limits().get(&resource) else {
        return html! { (amount(used)) span class="muted" { ", no limit" } };
    };
    let label = format!("{} of {}", amount(used), amount(limit));
    html! { span class=[(used >= limit).then_some("full")] { (meter(used, limit, &label)) } }
}
