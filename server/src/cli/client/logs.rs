//! `doyen logs`. Offsets are the same at every server, so a broken stream resumes anywhere.

use super::args::LogsArgs;
use super::{ids, output};
use crate::client::error::Error;
use crate::client::failover::{Failure, Retries, Verdict, verdict};
use crate::client::http::Client;
use crate::client::message::Request;
use std::time::{Duration, Instant};

/// Between two requests of a follower whose stream has ended without news.
const RESUME_PAUSE: Duration = Duration::from_millis(200);
/// A stream that has lasted this long was no failure of its server, even if it broke later.
const HEALTHY_AFTER: Duration = Duration::from_secs(2);

/// How one response has ended.
enum Stream {
    /// All is printed, or nobody reads the output any more.
    Done,
    /// The log may have more.
    Open,
    Broken(Failure),
}

/// Where a log goes. Returns whether somebody still reads it.
type Sink<'a> = &'a dyn Fn(&[u8]) -> Result<bool, Error>;

pub(super) async fn print(client: &Client, args: &LogsArgs) -> Result<(), Error> {
    let request = match (&args.job, &args.context) {
        (Some(job), _) => {
            let id = ids::resolve(client, job).await?;
            Request::get(&["jobs", &id, "log"])
        }
        (None, name) => Request::get(&["contexts", name.as_deref().unwrap_or_default(), "log"]),
    };
    read(client, request, args.follow, &output::bytes).await
}

/// Follows the log of a job whose outcome is awaited, which counts even for a user who may not read
/// logs.
pub(super) async fn accompany(client: &Client, id: &str, sink: Sink<'_>) -> Result<(), Error> {
    client.progress.clear();
    match read(client, Request::get(&["jobs", id, "log"]), true, sink).await {
        Ok(()) => {}
        Err(Error::Unavailable(why)) => {
            return Err(Error::Unavailable(format!(
                "{why}\ndoyen: job {id} goes on; use `doyen logs -f` or `doyen wait`"
            )));
        }
        Err(error) => (client.progress).note(&format!("the output cannot be shown: {error}")),
    }
    Ok(())
}

async fn read(
    client: &Client,
    request: Request,
    follow: bool,
    sink: Sink<'_>,
) -> Result<(), Error> {
    let request = request.query("follow", follow.then_some(true));
    let mut retries = Retries::new(client);
    let mut offset = 0;
    loop {
        let (before, start) = (offset, Instant::now());
        let request = request.clone().query("from", Some(offset));
        let stream = match client.open(&request).await? {
            Err(failure) => Stream::Broken(failure),
            Ok(response) if response.status().is_success() => {
                let stream = copy(client, response, &mut offset, follow, sink).await?;
                if offset > before || start.elapsed() > HEALTHY_AFTER {
                    retries.reset();
                }
                stream
            }
            Ok(response) => Stream::Broken(refusal(client, response).await?),
        };
        match stream {
            Stream::Done => return Ok(()),
            Stream::Open => tokio::time::sleep(RESUME_PAUSE).await,
            Stream::Broken(failure) => retries.after(failure).await?,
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
    follow: bool,
    sink: Sink<'_>,
) -> Result<Stream, Error> {
    let header = |name: &str| response.headers().get(name)?.to_str().ok();
    let number = |name: &str| header(name)?.parse::<u64>().ok();
    let (Some(first), Some(end)) = (number("doyen-log-offset"), number("doyen-log-end")) else {
        let url = response.url();
        let reason = format!("{url} does not answer as a doyen server: no Doyen-Log-Offset");
        return Err(Error::Failed(reason));
    };
    let state = header("doyen-log-state").unwrap_or("open").to_owned();
    if first > *offset {
        let note = format!("bytes {offset} to {first} of the log are no longer kept");
        client.progress.note(&note);
    }
    *offset = first;
    loop {
        match client.watched(response.chunk()).await {
            Ok(Some(chunk)) if sink(&chunk)? => *offset += chunk.len() as u64,
            Ok(Some(_)) => return Ok(Stream::Done),
            Ok(None) => break,
            Err(failure) => return Ok(Stream::Broken(failure)),
        }
    }
    if *offset < end || (follow && state == "open") {
        return Ok(Stream::Open);
    }
    if state == "truncated" {
        let note = "the driver died, so the end of the log may be missing";
        client.progress.note(note);
    }
    Ok(Stream::Done)
}
