//! `doyen quotas`.

use super::output;
use crate::client::error::Error;
use crate::client::http::Client;
use crate::client::message::Request;
use doyen_api::rest::responses::{Quota, QuotaUse};

pub(super) const EXAMPLES: &str = "\
Examples:
  doyen quotas
  doyen quotas --json | jq '.[] | select(.kind == \"role\")'

Shows your quota and those of your roles; with the permission all-users,
everybody's. A number without \"of\" has no limit.";

#[derive(Debug, clap::Args)]
pub(crate) struct QuotasArgs {}

pub(super) async fn list(client: &Client, _: &QuotasArgs, json: bool) -> Result<(), Error> {
    let response = client.call(&Request::get(&["quotas"])).await?;
    if json {
        return output::body(&response);
    }
    let quotas: Vec<Quota> = response.json()?;
    let count = |number: u64| number.to_string();
    let size = |bytes: u64| indicatif::HumanBytes(bytes).to_string();
    let rows = quotas.into_iter().map(|quota| {
        vec![
            quota.kind,
            quota.name,
            share(&quota.contexts, count),
            share(&quota.jobs, count),
            share(&quota.bytes, size),
        ]
    });
    let headings = ["kind", "name", "contexts", "jobs", "stored"];
    output::table(&headings, &[], rows.collect());
    Ok(())
}

fn share(resource: &QuotaUse, show: fn(u64) -> String) -> String {
    match resource.limit {
        Some(limit) => format!("{} of {}", show(resource.used), show(limit)),
        None => show(resource.used),
    }
}
