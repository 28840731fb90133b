//! `doyen jobs` and `doyen kill`.

use super::args::{JobsArgs, KillArgs};
use super::output::{self, cell, time};
use crate::client::error::Error;
use crate::client::http::Client;
use crate::client::message::Request;
use crate::support::text;
use ::time::OffsetDateTime;
use ::time::format_description::well_known::Rfc3339;
use reqwest::{Method, StatusCode};
use serde::Deserialize;
use serde_json::value::RawValue;
use serde_json::{Value, json};
use std::time::Duration;

const PAGE_JOBS: usize = 1_000;
/// How much of a result `doyen jobs JOB` shows.
const RESULT_CHARACTERS: usize = 2_000;

/// What the commands need to know of a job.
#[derive(Debug, Deserialize)]
pub(super) struct Job {
    #[serde(rename = "jobId")]
    pub(super) id: String,
    /// Absent if a job has finished before its submission was answered.
    #[serde(default)]
    pub(super) status: String,
    pub(super) result: Option<Box<RawValue>>,
    #[serde(default)]
    pub(super) progress: Value,
}

impl Job {
    pub(super) fn has_ended(&self) -> bool {
        matches!(self.status.as_str(), "FINISHED" | "ERROR" | "KILLED")
    }

    /// An error if it has failed or was killed.
    pub(super) fn check(&self) -> Result<(), Error> {
        let id = &self.id;
        match self.status.as_str() {
            "ERROR" => Err(Error::JobFailed(format!(
                "job {id} failed: {}",
                self.error()
            ))),
            "KILLED" => Err(Error::JobFailed(format!("job {id} was killed"))),
            _ => Ok(()),
        }
    }

    fn error(&self) -> String {
        let error = self.result.as_ref().map_or("", |result| result.get());
        output::error_object(&serde_json::from_str(error).unwrap_or_default())
    }
}

/// The `progress` of a job as text; empty if it has none.
pub(super) fn progress(progress: &Value) -> String {
    let part = |name: &str| {
        let counts = progress.get(name)?;
        let (completed, total) = (&counts["completed"], &counts["total"]);
        Some(format!("{completed}/{total} {name}"))
    };
    let parts: Vec<String> = ["stages", "tasks"].into_iter().filter_map(part).collect();
    parts.join(", ")
}

pub(super) async fn list_or_show(
    client: &Client,
    args: &JobsArgs,
    json: bool,
) -> Result<(), Error> {
    if let Some(id) = &args.job {
        return show(client, id, json).await;
    }
    let jobs = list(client, args).await?;
    client.progress.clear();
    if json {
        return output::json(Value::from(jobs).to_string().as_bytes());
    }
    let rows = jobs.iter().map(|job| {
        vec![
            cell(&job["jobId"]),
            cell(&job["status"]),
            time(&job["startTime"]),
            duration(job),
            context(job),
            cell(&job["classPath"]),
        ]
    });
    let headings = ["job", "status", "started", "duration", "context", "class"];
    output::table(&headings, &["context", "class"], rows.collect());
    Ok(())
}

/// Follows the cursor until it has enough jobs.
async fn list(client: &Client, args: &JobsArgs) -> Result<Vec<Value>, Error> {
    let filter = Request::get(&["jobs"])
        .query("status", args.status.as_ref())
        .query("context", args.context.as_ref())
        .query("user", args.owner.as_ref())
        .query("since", args.since.and_then(ago));
    let mut jobs = Vec::new();
    let mut cursor = None;
    while jobs.len() < args.limit {
        let limit = (args.limit - jobs.len()).min(PAGE_JOBS);
        let request = filter.clone().query("limit", Some(limit));
        let page = client.call(&request.query("cursor", cursor)).await?;
        jobs.extend(page.json::<Vec<Value>>()?);
        cursor = page.header("doyen-next-cursor").map(str::to_owned);
        if cursor.is_none() {
            break;
        }
        client.progress.show(&format!("{} jobs", jobs.len()));
    }
    Ok(jobs)
}

/// The time so long ago; `None` if that is before any job.
fn ago(age: Duration) -> Option<String> {
    let time = OffsetDateTime::now_utc().checked_sub(age.try_into().ok()?)?;
    let time = Some(time).filter(|time| *time > OffsetDateTime::UNIX_EPOCH)?;
    time.format(&Rfc3339).ok()
}

/// The name of an ad-hoc context, `<uuid>-<class>`, would take up most of a row.
fn context(job: &Value) -> String {
    let name = cell(&job["context"]);
    let class = cell(&job["classPath"]);
    let id = name.strip_suffix(&format!("-{}", class.trim_start_matches("main:")));
    match id.map(uuid::Uuid::try_parse) {
        Some(Ok(_)) => "(ad-hoc)".to_owned(),
        _ => name,
    }
}

/// Empty while the job runs.
fn duration(job: &Value) -> String {
    let seconds = job["duration"]
        .as_str()
        .and_then(|d| d.strip_suffix(" secs"));
    seconds.map_or_else(String::new, |seconds| format!("{seconds} s"))
}

async fn show(client: &Client, id: &str, json: bool) -> Result<(), Error> {
    let response = client.call(&Request::get(&["jobs", id])).await?;
    let job: Job = response.json()?;
    if json {
        return output::json(&response.body);
    }
    let fields: Value = response.json()?;
    let outcome = match (job.status.as_str(), &job.result) {
        ("FINISHED", Some(result)) => ("result", text::cut(result.get(), RESULT_CHARACTERS)),
        _ => ("error", job.error()),
    };
    output::fields(&[
        ("job", job.id.clone()),
        ("status", job.status.clone()),
        ("progress", progress(&job.progress)),
        ("attempt", cell(&fields["attempt"])),
        ("class", cell(&fields["classPath"])),
        ("context", cell(&fields["context"])),
        ("application", cell(&fields["application"]["applicationId"])),
        ("Spark UI", cell(&fields["application"]["url"])),
        ("user", cell(&fields["user"])),
        ("started", time(&fields["startTime"])),
        ("duration", duration(&fields)),
        ("callback", cell(&fields["callback"]["status"])),
        outcome,
    ]);
    Ok(())
}

pub(super) async fn kill(client: &Client, args: &KillArgs, json: bool) -> Result<(), Error> {
    let id = &args.job;
    client.progress.show(&format!("killing job {id}"));
    let request = Request::new(Method::DELETE, &["jobs", id]);
    let response = client.send(&request).await?;
    let status = if response.status == StatusCode::NOT_FOUND {
        // It has ended, perhaps by an earlier attempt of this command.
        let job = client.call(&Request::get(&["jobs", id])).await?;
        job.json::<Job>()?.status
    } else {
        cell(&response.success()?.json::<Value>()?["status"])
    };
    client.progress.clear();
    if status != "KILLED" {
        let reason = format!("job {id} has already ended with status {status}");
        return Err(Error::Failed(reason));
    }
    if json {
        let killed = json!({"jobId": id, "status": status});
        return output::json(killed.to_string().as_bytes());
    }
    text::line(&format!("Killed job {id}"));
    Ok(())
}
