//! `doyen jobs` and `doyen kill`.

use super::args::{JobsArgs, JobsVerb, KillArgs};
use super::output::{self, time};
use super::{connect_sessions, ids, job_details};
use crate::client::error::Error;
use crate::client::http::Client;
use crate::client::message::Request;
use doyen_api::rest::responses::{
    self, ConnectSession, Exception, JobOutcome, JobReport, JobStatus, KillOutcome, Open,
};
use doyen_core::records::job_kind::JobKind;
use doyen_jobs::description::{Outcome, file_name};
use doyen_service::jobs::content::adhoc_label;
use doyen_service::selection::status_named;
use doyen_stores::records;
use doyen_support::text;
use doyen_support::time::instant;
use reqwest::{Method, StatusCode};
use serde::de::DeserializeOwned;
use serde_json::value::RawValue;
use serde_json::{Value, json};
use std::io::IsTerminal;

const PAGE_JOBS: usize = 1_000;

pub(super) type Job = JobReport<'static>;

pub(super) fn has_ended(job: &Job) -> bool {
    matches!(
        job.status,
        Open::Known(JobStatus::Finished | JobStatus::Error | JobStatus::Killed)
    )
}

/// An error if the job has failed or was killed.
pub(super) fn check(job: &JobOutcome<'_>) -> Result<(), Error> {
    let result = job.result.as_deref();
    let how = match job.status {
        Some(Open::Known(JobStatus::Error)) => format!("failed: {}", error(result)),
        Some(Open::Known(JobStatus::Killed)) => format!("was killed: {}", how_killed(result)),
        _ => return Ok(()),
    };
    Err(Error::JobFailed(format!("job {} {how}", job.job_id)))
}

/// The exit code of an application that has failed by itself, and a message without the stack, which
/// repeats the end of its log.
pub(super) fn failed_exit(job: &Job) -> Option<(i32, String)> {
    let code = job.application.as_ref()?.exit_code.filter(|it| *it != 0)?;
    let message = exception(job.result.as_deref()).message;
    Some((code, format!("job {} failed: {message}", job.job_id)))
}

pub(super) fn error(result: Option<&RawValue>) -> String {
    let error = exception(result);
    match error.error_class.as_str() {
        // The stack is Spark's, and says nothing about the query.
        "doyen.QueryFailed" | "doyen.SessionEnded" => error.message,
        _ => output::error_object(&error),
    }
}

/// Without the class and the stack, which are the same for every kill.
pub(super) fn how_killed(result: Option<&RawValue>) -> String {
    let error = exception(result);
    records::how_killed(&error.stack).map_or(error.message, str::to_owned)
}

/// A result that is no exception is the message as it stands.
pub(super) fn exception(result: Option<&RawValue>) -> Exception {
    let json = result.map_or("", RawValue::get);
    serde_json::from_str(json).unwrap_or_else(|_| Exception {
        message: json.to_owned(),
        ..Exception::default()
    })
}

/// The JSON of a job's result, as the server sent it.
pub(super) fn result_json(job: &Job) -> &str {
    job.result.as_deref().map_or("null", RawValue::get)
}

/// `None` for a job's own return value, which may be too large or too deep for a tree.
pub(super) fn parsed_result(job: &Job) -> Option<Outcome> {
    match kind(job) {
        JobKind::Job(_) => None,
        kind => Outcome::of(kind, &serde_json::from_str(result_json(job)).ok()?),
    }
}

/// The `progress` of a job as text; empty if it has none.
pub(super) fn progress(job: &Job) -> String {
    job.progress.map_or_else(String::new, |progress| {
        let [stages, tasks] = [progress.stages, progress.tasks]
            .map(|counts| format!("{}/{}", counts.completed, counts.total));
        format!("{stages} stages, {tasks} tasks")
    })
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
        let id = ids::resolve(client, job).await?;
        return match job_details::show(client, &id, json).await {
            Err(Error::Failed(_)) if !json && connect_sessions::show(client, &id).await => Ok(()),
            shown => shown,
        };
    }
    if json {
        let jobs: Vec<Value> = list(client, args, json).await?;
        return output::json(Value::from(jobs).to_string().as_bytes());
    }
    let jobs = list::<Job>(client, args, json).await?;
    print_table(&jobs, &sessions_beside(client, args).await);
    Ok(())
}

/// The sessions of Spark Connect whose running queries pass the filters of the list.
async fn sessions_beside(client: &Client, args: &JobsArgs) -> Vec<ConnectSession> {
    let status = args.status.as_deref().map(status_named);
    if args.until.is_some() || status.is_some_and(|status| !status.eq_ignore_ascii_case("running"))
    {
        return Vec::new();
    }
    let fits = |wanted: &Option<String>, found: &str| wanted.as_ref().is_none_or(|it| it == found);
    let since = args.since.map(instant).unwrap_or_default();
    let mut sessions = connect_sessions::list(client).await;
    sessions.retain(|it| fits(&args.context, &it.context) && fits(&args.owner, &it.user));
    for session in &mut sessions {
        session.queries.retain(|query| query.start_time >= since);
    }
    sessions
}

/// A terminal gets short ids. A program gets whole ones, which the REST API takes too.
fn print_table(jobs: &[Job], sessions: &[ConnectSession]) {
    let mut sorted_ids: Vec<String> = jobs.iter().map(|job| job.job_id.to_string()).collect();
    sorted_ids.sort();
    let is_terminal = std::io::stdout().is_terminal();
    let rows = jobs.iter().map(|job| {
        let id = job.job_id.to_string();
        vec![
            match is_terminal {
                true => ids::short(&id, &sorted_ids).to_owned(),
                false => id,
            },
            status(job),
            time(&job.start_time),
            duration(job),
            shared_context(job).unwrap_or("(ad-hoc)").to_owned(),
            title(job),
            files(job),
            job.user.to_string(),
        ]
    });
    let of_connect = sessions.iter().flat_map(|session| {
        connect_sessions::running(session).map(|query| {
            vec![
                match is_terminal {
                    true => ids::short(&query.id, &[]).to_owned(),
                    false => query.id.clone(),
                },
                query.status.clone(),
                time(&query.start_time),
                String::new(),
                session.context.clone(),
                connect_sessions::title(query),
                String::new(),
                session.user.clone(),
            ]
        })
    });
    let rows = of_connect.chain(rows);
    let headings = ["job", "status", "started", "duration", "context", "title"];
    let (headings, rows) = output::without_empty(&headings, &["binary", "owner"], rows.collect());
    if !is_terminal {
        return output::table(&headings, &[], rows);
    }
    let fit = output::Fit {
        width: text::width(),
        cut: &["context", "title", "binary", "owner"],
        dropped: &["binary", "duration", "owner", "started", "context"],
    };
    text::line(&fit.table(headings, rows));
}

/// The first file, and how many follow it.
fn files(job: &Job) -> String {
    match job.binaries.as_deref().unwrap_or_default() {
        [] => String::new(),
        [only] => file_name(&only.name).to_owned(),
        [first, rest @ ..] => format!("{},+{}", file_name(&first.name), rest.len()),
    }
}

/// As in the console: the API calls a statement `FINISHED` also if it has raised an error.
pub(super) fn status(job: &Job) -> String {
    if job.status != JobStatus::Finished || kind(job) != JobKind::Statement {
        return job.status.to_string();
    }
    let outcome = parsed_result(job).filter(|_| job.result.is_some());
    let raised = outcome.map(|outcome| matches!(outcome, Outcome::Raised { .. }));
    let word = match raised.or_else(|| job.description.as_ref()?.raised) {
        Some(true) => "RAISED",
        None if job.description.is_some() => "ENDED",
        _ => "FINISHED",
    };
    word.to_owned()
}

/// Older servers send no `description`, and the oldest no `title`.
pub(super) fn title(job: &Job) -> String {
    let title: &str = match &job.description {
        Some(description) => &description.title,
        None if !job.title.is_empty() => &job.title,
        None if !job.name.is_empty() => JobKind::decode(&job.name).title(),
        None => JobKind::decode(&job.class_path).title(),
    };
    title.to_owned()
}

/// Follows the cursor until it has enough jobs.
async fn list<T: DeserializeOwned>(
    client: &Client,
    args: &JobsArgs,
    json: bool,
) -> Result<Vec<T>, Error> {
    let filter = Request::get(&["jobs"])
        .query("describe", (!json).then_some(true))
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
        jobs.extend(page.json::<Vec<T>>()?);
        cursor = page.header("doyen-next-cursor").map(str::to_owned);
        if cursor.is_none() {
            break;
        }
        client.progress.show(&format!("{} jobs", jobs.len()));
    }
    client.progress.clear();
    Ok(jobs)
}

/// The name of its context, unless that is ad-hoc: `[<user>~]<uuid>-<class>`, cut if it is long.
pub(super) fn shared_context(job: &Job) -> Option<&str> {
    let name = &*job.context;
    let suffix = JobKind::decode(&job.class_path).context_suffix();
    let is_adhoc = adhoc_label(name).is_some_and(|label| suffix.starts_with(label));
    (name != "<<ad-hoc>>" && !is_adhoc).then_some(name)
}

/// An executable's argument may look like the marker of another kind. Older servers send no `kind`.
pub(super) fn kind(job: &Job) -> JobKind<'_> {
    match job.kind {
        Some(Open::Known(responses::JobKind::Job)) => JobKind::Job(&job.class_path),
        _ => JobKind::decode(&job.class_path),
    }
}

/// Empty while the job runs.
pub(super) fn duration(job: &Job) -> String {
    let seconds = job.duration.strip_suffix(" secs");
    seconds.map_or_else(String::new, |seconds| format!("{seconds} s"))
}

pub(super) async fn kill(client: &Client, args: &KillArgs, json: bool) -> Result<(), Error> {
    let id = &ids::resolve_to_change(client, &args.job).await?;
    client.progress.show(&format!("killing job {id}"));
    let request = Request::new(Method::DELETE, &["jobs", id]);
    let response = client.send(&request).await?;
    let status = if response.status == StatusCode::NOT_FOUND {
        // It has ended, perhaps by an earlier attempt of this command.
        let job = client.send(&Request::get(&["jobs", id])).await?;
        if job.status == StatusCode::NOT_FOUND
            && let Some(killed) = connect_sessions::kill(client, id, json).await
        {
            return killed;
        }
        job.success()?.json::<Job>()?.status.to_string()
    } else {
        response.success()?.json::<KillOutcome>()?.status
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
pub(super) mod tests {
    use super::*;

    /// A job of the first release, with these fields added or replaced.
    pub(in crate::cli::client) fn job_with(fields: &Value) -> Job {
        let mut job = json!({
            "jobId": "J", "startTime": "", "classPath": "", "context": "etl", "contextId": "C",
            "duration": "", "status": "FINISHED",
        });
        for (name, value) in fields.as_object().unwrap() {
            job[name] = value.clone();
        }
        serde_json::from_str(&job.to_string()).unwrap()
    }

    #[test]
    fn title_from_older_server() {
        for (job, expected) in [
            (json!({"classPath": "a", "name": "b", "title": "c"}), "c"),
            (json!({"classPath": "-n", "name": "echo -n"}), "echo -n"),
            (json!({"classPath": "main:etl.py"}), "etl.py"),
            (json!({"classPath": "doyen:sql"}), "SQL query"),
        ] {
            assert_eq!(title(&job_with(&job)), expected);
        }
    }

    #[test]
    fn failed_statement_is_not_finished() {
        let error = json!({"status": "error", "ename": "E", "evalue": "v"});
        for (field, value, expected) in [
            ("result", error, "RAISED"),
            (
                "description",
                json!({"title": "", "raised": true}),
                "RAISED",
            ),
            (
                "description",
                json!({"title": "", "raised": false}),
                "FINISHED",
            ),
            ("description", json!({"title": ""}), "ENDED"),
            ("title", json!("from an older server"), "FINISHED"),
        ] {
            let mut job =
                json!({"status": "FINISHED", "classPath": "doyen:statement", field: value});
            assert_eq!(status(&job_with(&job)), expected);
            job["kind"] = "job".into();
            assert_eq!(status(&job_with(&job)), "FINISHED");
        }
    }

    #[test]
    fn ad_hoc_context_is_not_shared() {
        let id = "5453779a-f004-45fc-a11d-a39dae0f9bf4";
        for (name, is_shared) in [
            ("etl".to_owned(), true),
            (format!("{id}-etl"), true),
            (format!("{id}-load.py"), false),
            (format!("ann~{id}-loa"), false),
        ] {
            let job = json!({"context": name, "classPath": "main:load.py"});
            assert_eq!(
                shared_context(&job_with(&job)).is_some(),
                is_shared,
                "{name}"
            );
        }
    }
}
