//! Submits the query of `doyen sql` and waits for it. Ctrl-C at a terminal kills it; after any
//! other signal it goes on.

use super::interrupts::{Interrupt, Interrupts};
use super::jobs::Job;
use super::submit;
use crate::client::error::Error;
use crate::client::http::Client;
use crate::client::message::Request;
use std::io::{self, IsTerminal};
use std::pin::pin;
use std::time::{Duration, Instant};

/// How long an interrupted command waits for the id of its query.
const ID_TIMEOUT: Duration = Duration::from_secs(2);

/// Returns the query's job once it has ended.
pub(super) async fn run(
    client: &Client,
    request: &Request,
    timeout: Duration,
    interrupts: &mut Interrupts,
) -> Result<Job, Error> {
    let start = Instant::now();
    client.progress.show("waiting for Spark");
    let mut accepted = pin!(submit::accept(client, request, timeout));
    let (id, signal) = match interrupts.until(&mut accepted).await {
        Ok(answer) => {
            let (job, _, origin) = answer?;
            let id = job.job_id;
            origin.note_if_earlier(&client.progress, "following", &id);
            let left = timeout.saturating_sub(start.elapsed());
            match interrupts.until(ended(client, &id, left)).await {
                // A user who took this for a refusal would run the query twice.
                Ok(Err(Error::Denied(why))) => {
                    return Err(Error::Denied(format!(
                        "job {id} was submitted and goes on, but following it needs jobs:read: {why}"
                    )));
                }
                Ok(outcome) => return outcome,
                Err(signal) => (id, signal),
            }
        }
        Err(signal) => {
            let mut limit = ID_TIMEOUT;
            if kills(signal) {
                client
                    .progress
                    .note("the query will be killed once it is accepted");
                limit = timeout;
            }
            let Some(Ok(answer)) = interrupts.race(tokio::time::timeout(limit, accepted)).await
            else {
                let remedy = submit::retry_remedy(request);
                return Err(Error::Interrupted(format!("the query may run; {remedy}")));
            };
            (answer?.0.job_id, signal)
        }
    };
    let choices = format!("use `doyen sql --job {id}` or `doyen kill {id}`");
    if !kills(signal) {
        return Err(Error::Interrupted(format!("job {id} goes on; {choices}")));
    }
    client.progress.note(&format!("killing job {id}"));
    Err(Error::Interrupted(
        match interrupts.race(kill(client, &id)).await {
            Some(Ok(job)) => format!("job {id} has ended as {}", job.status),
            Some(Err(why)) => format!("job {id} may still run ({why}); {choices}"),
            None => format!("job {id} may still run; {choices}"),
        },
    ))
}

pub(super) async fn ended(client: &Client, id: &str, timeout: Duration) -> Result<Job, Error> {
    match submit::ended(client, id, timeout).await {
        Err(Error::TimedOut(_)) => Err(Error::TimedOut(format!(
            "job {id} has not ended yet; use `doyen sql --job {id}` to keep waiting, or `doyen kill`"
        ))),
        other => other.map(|(job, _)| job),
    }
}

fn kills(signal: Interrupt) -> bool {
    let has_terminal =
        io::stdin().is_terminal() || io::stdout().is_terminal() || io::stderr().is_terminal();
    signal == Interrupt::CtrlC && has_terminal
}

async fn kill(client: &Client, id: &str) -> Result<Job, Error> {
    super::run::kill(client, id).await?;
    ended(client, id, Duration::MAX).await
}
