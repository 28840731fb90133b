//! `doyen submit` and `doyen wait`.

use super::args::{SubmitArgs, WaitArgs};
use super::jobs::{Job, progress};
use super::{output, settings};
use crate::client::error::Error;
use crate::client::http::Client;
use crate::client::message::{Request, Response};
use crate::support::text;
use reqwest::Method;
use std::time::{Duration, Instant};

const POLL_INTERVAL_MIN: Duration = Duration::from_millis(20);
const POLL_INTERVAL_MAX: Duration = Duration::from_secs(1);

/// Submits without `sync`, so that the id is known early and no connection must last as long as
/// the job.
pub(super) async fn submit(client: &Client, args: &SubmitArgs, json: bool) -> Result<(), Error> {
    let request = Request::new(Method::POST, &["jobs"])
        .query("cp", Some(&args.class_path))
        .query("mainClass", Some(&args.main_class))
        .query("context", args.context.as_ref())
        .query("callbackUrl", args.callback_url.as_ref())
        .idempotent(args.idempotency_key.as_deref())
        .body(settings::body(args.config.as_deref(), &args.set, "")?);
    client.progress.show(match args.context {
        Some(_) => "submitting the job",
        None => "starting an ad-hoc context",
    });
    let (timeout, start) = (args.timeout.unwrap_or(Duration::MAX), Instant::now());
    let (job, response) = accept(client, &request, timeout).await?;
    if args.wait {
        client.progress.note(&format!("submitted job {}", job.id));
        let left = timeout.saturating_sub(start.elapsed());
        return finish(client, &job.id, left, json).await;
    }
    client.progress.clear();
    if json {
        output::json(&response.body)?;
    } else {
        text::line(&job.id);
    }
    job.check()
}

/// Sends a submission until a server has taken it.
pub(super) async fn accept(
    client: &Client,
    request: &Request,
    timeout: Duration,
) -> Result<(Job, Response), Error> {
    let key = request.idempotency_key.as_deref().unwrap_or_default();
    let remedy = format!("to try again without running the job twice, use --idempotency-key {key}");
    let response = match tokio::time::timeout(timeout, client.call(request)).await {
        Ok(Err(Error::Unavailable(why))) => {
            Err(Error::Unavailable(format!("{why}\ndoyen: {remedy}")))
        }
        Ok(answered) => answered,
        Err(_) => Err(Error::TimedOut(format!(
            "the job is not accepted yet; {remedy}"
        ))),
    }?;
    if let Some(warning) = response.header("warning") {
        let warning = warning.split('"').nth(1).unwrap_or(warning);
        client.progress.note(&format!("warning: {warning}"));
    }
    Ok((response.json()?, response))
}

pub(super) async fn wait(client: &Client, args: &WaitArgs, json: bool) -> Result<(), Error> {
    let timeout = args.timeout.unwrap_or(Duration::MAX);
    finish(client, &args.job, timeout, json).await
}

/// Waits for a job to end, and prints its result or, for programs, the whole job.
async fn finish(client: &Client, id: &str, timeout: Duration, json: bool) -> Result<(), Error> {
    let (job, response) = ended(client, id, timeout).await?;
    client.progress.clear();
    if json {
        output::json(&response.body)?;
    } else if job.status == "FINISHED" {
        let result = job.result.as_ref().map_or("null", |result| result.get());
        output::json(result.as_bytes())?;
    }
    job.check()
}

/// Polls a job until it has ended.
pub(super) async fn ended(
    client: &Client,
    id: &str,
    timeout: Duration,
) -> Result<(Job, Response), Error> {
    let request = Request::get(&["jobs", id]);
    let ended = async {
        let mut interval = POLL_INTERVAL_MIN;
        loop {
            let response = client.call(&request).await?;
            let job: Job = response.json()?;
            if job.has_ended() {
                return Ok::<_, Error>((job, response));
            }
            let activity = format!("{} {}", job.status, progress(&job.progress));
            client.progress.show(&activity);
            tokio::time::sleep(interval).await;
            interval = (interval * 3 / 2).min(POLL_INTERVAL_MAX);
        }
    };
    let ended = tokio::time::timeout(timeout, ended).await;
    ended.map_err(|_| {
        Error::TimedOut(format!(
            "job {id} has not ended yet; use `doyen wait` to keep waiting, or `doyen kill`"
        ))
    })?
}
