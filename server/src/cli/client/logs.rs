//! `doyen logs`. Offsets are the same at every server, so a broken stream resumes anywhere.

use super::args::LogsArgs;
use super::job_details::detail;
use super::{ids, output};
use crate::client::error::Error;
use crate::client::failover::{Failure, Retries, Verdict, verdict};
use crate::client::http::Client;
use crate::client::message::{Request, is_success};
use doyen_jobs::description::shell_word;
use doyen_stores::logs::streams::Stream;
use serde::de::IgnoredAny;
use std::time::{Duration, Instant};
use uuid::Uuid;

/// The min time between the starts of two requests of a follower.
const RESUME_INTERVAL: Duration = Duration::from_millis(200);
/// A stream that has lasted this long was no failure of its server, even if it broke later.
const HEALTHY_AFTER: Duration = Duration::from_secs(2);

pub(super) const STREAM: &str = "doyen-log-stream";
pub(super) const LOSS: &str = "doyen-log-loss";

/// What is known of a log or a stream that has been read.
#[derive(Default)]
pub(super) struct Ending {
    pub(super) has_gap: bool,
    pub(super) is_truncated: bool,
    pub(super) is_mixed: bool,
    pub(super) loss: Option<String>,
}

impl Ending {
    /// Why bytes are missing.
    pub(super) fn missing(self) -> Option<String> {
        let gap = "a part was dropped before it was read. Only the end of a log is kept: read \
            faster, raise doyen.max-log-size, or write to a file system";
        let end = "the driver ended before it had stored the end, or a store did not take it";
        let why = self
            .has_gap
            .then_some(gap)
            .or(self.is_truncated.then_some(end));
        self.loss.or(why.map(str::to_owned))
    }
}

/// How one response has ended.
enum Part {
    /// All is printed, or the output was closed.
    Done,
    /// The log may have more.
    Open,
    Broken(Failure),
}

/// Where a log goes. Returns whether somebody still reads it.
type Sink<'a> = &'a dyn Fn(&[u8]) -> Result<bool, Error>;

async fn is_context(client: &Client, name: &str) -> bool {
    detail::<IgnoredAny>(client, &["contexts", name])
        .await
        .is_some()
}

pub(super) async fn print(client: &Client, args: &LogsArgs) -> Result<(), Error> {
    let request = match (&args.job, &args.context) {
        (Some(job), _) => {
            let id = ids::resolve(client, job).await?;
            if Uuid::try_parse(&id).is_err() && is_context(client, job).await {
                let name = shell_word(job);
                let hint = format!("for the log of the context, use `doyen logs --context {name}`");
                client.progress.note(&hint);
            }
            Request::get(&["jobs", &id, "log"])
        }
        (None, name) => Request::get(&["contexts", name.as_deref().unwrap_or_default(), "log"]),
    };
    let stream = args.stdout.then_some(Stream::Stdout);
    let ending = read(client, &request, stream, args.follow, &output::bytes).await?;
    if ending.is_mixed {
        client
            .progress
            .note("warning: this job's driver has not kept standard error apart");
    }
    match ending.missing().filter(|_| args.stdout) {
        Some(why) => Err(Error::Failed(format!(
            "the standard output is incomplete: {why}"
        ))),
        None => Ok(()),
    }
}

/// Follows the log of a job whose outcome is awaited, which counts even for a user who may not read
/// logs. Returns whether the log was shown to its end.
pub(super) async fn accompany(client: &Client, id: &str, sink: Sink<'_>) -> Result<bool, Error> {
    client.progress.clear();
    match read(
        client,
        &Request::get(&["jobs", id, "log"]),
        None,
        true,
        sink,
    )
    .await
    {
        Ok(ending) => Ok(!ending.is_truncated),
        Err(error) => not_shown(client, id, error).map(|_| false),
    }
}

/// Reports why a log cannot be followed. Fails if the job's outcome cannot be awaited either.
pub(super) fn not_shown(client: &Client, id: &str, error: Error) -> Result<Error, Error> {
    if let Error::Unavailable(why) = error {
        return Err(Error::Unavailable(format!(
            "{why}\ndoyen: job {id} may still run; when a server answers, use `doyen logs -f` or `doyen wait`"
        )));
    }
    client
        .progress
        .note(&format!("the output cannot be shown: {error}"));
    Ok(error)
}

/// Passes one stream, or the merged log, to `sink`.
pub(super) async fn read(
    client: &Client,
    log: &Request,
    stream: Option<Stream>,
    follow: bool,
    sink: Sink<'_>,
) -> Result<Ending, Error> {
    let request = log.clone().query("follow", follow.then_some(true));
    let request = request.query("stream", stream.map(Stream::name));
    let ignores_stream =
        |response: &reqwest::Response| stream.is_some() && !response.headers().contains_key(STREAM);
    let mut ending = Ending::default();
    let mut retries = Retries::new(client);
    let mut offset = 0;
    loop {
        let before = offset;
        let start = Instant::now();
        let request = request.clone().query("from", Some(offset));
        let part = match client.open(&request).await? {
            Err(failure) => Part::Broken(failure),
            Ok(response)
                if is_success(response.status(), response.headers())
                    && ignores_stream(&response) =>
            {
                let why = "is of an earlier release, which has only the merged log";
                Part::Broken(Failure::new(format!("{} {why}", client.server())))
            }
            Ok(response) if is_success(response.status(), response.headers()) => {
                let part = copy(client, response, &mut offset, &mut ending, follow, sink).await?;
                if offset > before || start.elapsed() > HEALTHY_AFTER {
                    retries.reset();
                }
                part
            }
            Ok(response) => Part::Broken(refusal(client, response).await?),
        };
        match part {
            Part::Done => return Ok(ending),
            Part::Open => tokio::time::sleep(RESUME_INTERVAL.saturating_sub(start.elapsed())).await,
            Part::Broken(failure) => retries.after(failure).await?,
        }
    }
}

/// The failure to retry; an error if the refusal is final.
pub(super) async fn refusal(
    client: &Client,
    response: reqwest::Response,
) -> Result<Failure, Error> {
    let response = match client.read(response).await? {
        Ok(response) => response,
        Err(failure) => return Ok(failure),
    };
    match verdict(&response, false) {
        Verdict::Retry(failure) => Ok(failure),
        Verdict::Final | Verdict::InProgress => Err(response.error()),
    }
}

/// Prints a response's part of the log, and advances the offset.
async fn copy(
    client: &Client,
    mut response: reqwest::Response,
    offset: &mut u64,
    ending: &mut Ending,
    follow: bool,
    sink: Sink<'_>,
) -> Result<Part, Error> {
    let header = |name: &str| response.headers().get(name)?.to_str().ok();
    let number = |name: &str| header(name)?.parse::<u64>().ok();
    let (Some(first), Some(end)) = (number("doyen-log-offset"), number("doyen-log-end")) else {
        let url = response.url();
        let reason = format!("{url} does not answer as a doyen server: no Doyen-Log-Offset");
        return Err(Error::Failed(reason));
    };
    let state = header("doyen-log-state").unwrap_or("open").to_owned();
    ending.is_truncated = state == "truncated";
    ending.is_mixed = header("doyen-log-mixed").is_some();
    ending.loss = header(LOSS).map(str::to_owned);
    if first > *offset {
        ending.has_gap = true;
        let what = header(STREAM).unwrap_or("the log");
        let note = format!("bytes {offset} to {first} of {what} are no longer kept");
        client.progress.note(&note);
    }
    *offset = first;
    loop {
        match client.watched(response.chunk()).await {
            Ok(Some(chunk)) if sink(&chunk)? => *offset += chunk.len() as u64,
            Ok(Some(_)) => return Ok(Part::Done),
            Ok(None) => break,
            Err(failure) => return Ok(Part::Broken(failure)),
        }
    }
    if *offset < end || (follow && state == "open") {
        return Ok(Part::Open);
    }
    if ending.is_truncated && !response.headers().contains_key(STREAM) {
        let note = "the driver died, so the end of the log may be missing";
        client.progress.note(note);
    }
    Ok(Part::Done)
}
