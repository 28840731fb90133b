//! Finds jobs by the names that `doyen jobs` shows: of a run, a file, a class or a binary.

use super::jobs::{Job, kind, title};
use crate::client::error::Error;
use crate::client::http::Client;
use crate::client::message::Request;
use doyen_core::records::job_kind::JobKind;
use doyen_jobs::description::file_name;

/// The most that a server describes at once.
const PAGE_JOBS: usize = 100;
const PAGES_MAX: usize = 10;

/// Some of the jobs with this name, beginning with the newest.
pub(super) async fn find(client: &Client, name: &str) -> Result<Vec<Job>, Error> {
    // Users also type the path that they gave to `doyen run`.
    let file = name.rsplit('/').next().unwrap_or(name);
    let all = Request::get(&["jobs"])
        .query("describe", Some(true))
        .query("limit", Some(PAGE_JOBS));
    let by_file = all.clone().query("name", Some(file));
    let mut found = search(client, &by_file, name, "").await?;
    // Servers cannot filter by the `--name` of a run, so the newer jobs are all looked at.
    let newest = found.iter().map(|job| job.job_id.to_string()).max();
    found.extend(search(client, &all, name, &newest.unwrap_or_default()).await?);
    found.sort_by(|a, b| (&b.start_time, &b.job_id).cmp(&(&a.start_time, &a.job_id)));
    found.dedup_by(|a, b| a.job_id == b.job_id);
    client.progress.clear();
    Ok(found)
}

/// The matches on the first page that has any, going back no further than to the id `oldest`.
async fn search(
    client: &Client,
    list: &Request,
    name: &str,
    oldest: &str,
) -> Result<Vec<Job>, Error> {
    let mut cursor = None;
    for _ in 0..PAGES_MAX {
        let page = client.send(&list.clone().query("cursor", cursor)).await?;
        // Whoever may not list jobs can still use the id of one, which need not be a UUID.
        if page.status == reqwest::StatusCode::FORBIDDEN {
            break;
        }
        let page = page.success()?;
        let mut jobs: Vec<Job> = page.json()?;
        jobs.retain(|job| has_name(job, name));
        cursor = page.header("doyen-next-cursor").map(str::to_owned);
        if !jobs.is_empty() || cursor.as_deref().is_none_or(|next| next <= oldest) {
            return Ok(jobs);
        }
        client.progress.show(&format!("looking for {name}"));
    }
    Ok(Vec::new())
}

fn has_name(job: &Job, name: &str) -> bool {
    let first = job.binaries.iter().flatten().next();
    match kind(job) {
        JobKind::Application(class) | JobKind::Job(class) => {
            class == name
                || title(job) == name
                || first.is_some_and(|it| name.rsplit('/').next() == Some(file_name(&it.name)))
        }
        _ => false,
    }
}
