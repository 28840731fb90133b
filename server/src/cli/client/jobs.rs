//! `doyen jobs` and `doyen kill`.

use super::args::{JobsArgs, JobsVerb, KillArgs};
use super::ids;
use super::output::{self, cell, time};
use crate::client::error::Error;
use crate::client::http::Client;
use crate::client::message::Request;
use doyen_core::records::job_kind::JobKind;
use doyen_service::selection::status_named;
use doyen_stores::records::how_killed;
use doyen_support::text;
use doyen_support::time::instant;
use reqwest::{Method, StatusCode};
use serde::Deserialize;
use serde_json::value::RawValue;
use serde_json::{Value, json};
use std::io::IsTerminal;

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
            "KILLED" => Err(Error::JobFailed(format!(
                "job {id} was killed: {}",
                self.how_killed()
            ))),
            _ => Ok(()),
        }
    }

    fn error(&self) -> String {
        output::error_object(&self.error_fields())
    }

    /// Without the class and the stack, which are the same for every kill.
    fn how_killed(&self) -> String {
        let error = self.error_fields();
        let how = how_killed(&cell(&error["stack"]));
        how.map_or_else(|| cell(&error["message"]), str::to_owned)
    }

    fn error_fields(&self) -> Value {
        let error = self.result.as_ref().map_or("", |result| result.get());
        serde_json::from_str(error).unwrap_or_default()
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
    let shown = match (&args.verb, &args.job) {
        (Some(_), Some(job)) => {
            let text = format!("unexpected argument {job}: use `doyen jobs` or `doyen jobs JOB`");
            return Err(Error::Usage(text));
        }
        (Some(JobsVerb::Show { job }), None) | (None, Some(job)) => Some(job),
        (Some(JobsVerb::List) | None, None) => None,
    };
    if let Some(job) = shown {
        let filters = [&args.status, &args.context, &args.owner];
        if filters.into_iter().any(Option::is_some) || args.since.or(args.until).is_some() {
            return Err(Error::Usage(
                "filters are for the list, not for one job".to_owned(),
            ));
        }
        return show(client, &ids::resolve(client, job).await?, json).await;
    }
    let jobs = list(client, args).await?;
    client.progress.clear();
    if json {
        return output::json(Value::from(jobs).to_string().as_bytes());
    }
    print_table(&jobs);
    Ok(())
}

/// A terminal gets short ids. A program gets whole ones, which the REST API takes too.
fn print_table(jobs: &[Value]) {
    let mut sorted_ids: Vec<String> = jobs.iter().map(|job| cell(&job["jobId"])).collect();
    sorted_ids.sort();
    let is_terminal = std::io::stdout().is_terminal();
    let rows = jobs.iter().map(|job| {
        let id = cell(&job["jobId"]);
        let names: Vec<String> = binaries(job).map(|binary| cell(&binary["name"])).collect();
        vec![
            match is_terminal {
                true => ids::short(&id, &sorted_ids).to_owned(),
                false => id,
            },
            cell(&job["status"]),
            time(&job["startTime"]),
            duration(job),
            context(job),
            title(job),
            names.join(","),
            cell(&job["user"]),
        ]
    });
    let headings = ["job", "status", "started", "duration", "context", "title"];
    let wrapped = ["context", "title", "binary"];
    output::table_with(&headings, &["binary", "owner"], &wrapped, rows.collect());
}

/// Older servers send no `title`.
pub(super) fn title(job: &Value) -> String {
    if let Some(title) = job["title"].as_str() {
        return title.to_owned();
    }
    let name = cell(job.get("name").unwrap_or(&job["classPath"]));
    JobKind::decode(&name).title().to_owned()
}

fn binaries(job: &Value) -> impl Iterator<Item = &Value> {
    job["binaries"].as_array().into_iter().flatten()
}

/// Follows the cursor until it has enough jobs.
async fn list(client: &Client, args: &JobsArgs) -> Result<Vec<Value>, Error> {
    let filter = Request::get(&["jobs"])
        .query("status", args.status.as_deref().map(status_named))
        .query("context", args.context.as_ref())
        .query("user", args.owner.as_ref())
        .query("since", args.since.map(instant))
        .query("until", args.until.map(instant));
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

/// The name of an ad-hoc context, `<uuid>-<class>`, would take up most of a row.
fn context(job: &Value) -> String {
    let name = cell(&job["context"]);
    let class = cell(&job["classPath"]);
    let id = name.strip_suffix(&format!("-{}", JobKind::decode(&class).context_suffix()));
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

/// Its status, and the last failure of one that is not delivered.
fn callback(callback: &Value) -> String {
    let status = cell(&callback["status"]);
    match callback["lastError"].as_str() {
        Some(error) if status != "DELIVERED" => format!("{status}: {error}"),
        _ => status,
    }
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
        ("KILLED", _) => ("killed", job.how_killed()),
        _ => ("error", job.error()),
    };
    let version = |binary: &Value| {
        let sha256 = output::checksum(&binary["sha256"]);
        format!("{} (sha256 {sha256})", cell(&binary["name"]))
    };
    let versions: Vec<String> = binaries(&fields).map(version).collect();
    let warnings = fields["application"]["warnings"].as_array();
    let warnings: Vec<String> = warnings.into_iter().flatten().map(cell).collect();
    output::fields(&[
        ("job", job.id.clone()),
        ("status", job.status.clone()),
        ("progress", progress(&job.progress)),
        ("attempt", cell(&fields["attempt"])),
        ("kind", cell(&fields["kind"])),
        ("title", title(&fields)),
        ("binary", versions.join("\n")),
        ("context", cell(&fields["context"])),
        ("application", cell(&fields["application"]["applicationId"])),
        ("Spark UI", cell(&fields["application"]["url"])),
        ("user", cell(&fields["user"])),
        ("killed by", cell(&fields["killedBy"])),
        ("started", time(&fields["startTime"])),
        ("duration", duration(&fields)),
        ("callback", callback(&fields["callback"])),
        ("warnings", warnings.join("\n")),
        outcome,
    ]);
    Ok(())
}

pub(super) async fn kill(client: &Client, args: &KillArgs, json: bool) -> Result<(), Error> {
    let id = &ids::resolve_to_change(client, &args.job).await?;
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_job_has_a_title_also_from_a_server_that_sends_none() {
        for (job, expected) in [
            (json!({"classPath": "a", "name": "b", "title": "c"}), "c"),
            (json!({"classPath": "-n", "name": "echo -n"}), "echo -n"),
            (json!({"classPath": "main:etl.py"}), "etl.py"),
            (json!({"classPath": "doyen:sql"}), "SQL query"),
        ] {
            assert_eq!(title(&job), expected);
        }
    }

    #[test]
    fn a_failing_callback_shows_its_cause() {
        let shown = |status| callback(&json!({"status": status, "lastError": "status 503"}));
        assert_eq!(shown("RETRYING"), "RETRYING: status 503");
        assert_eq!(shown("DELIVERED"), "DELIVERED");
        assert_eq!(callback(&Value::Null), "");
    }
}
