//! The output of `doyen run`: each stream of the application goes to the same one of this process.
//!
//! Each stream keeps its order. Lines that go to different streams at almost the same time may
//! change places, and after 1,024 quick changes so may all lines of one second.
//!
//! Standard output is incomplete if the client falls behind what the stores keep, a store or the
//! driver has lost a part, a class in a shared context has printed on a thread that may work for
//! another job, `doyen.max-log-size` is 0, or the user lacks `jobs:log`. The command then says why,
//! and exits with 1 in place of 0. A closed pipe is no failure.

use super::jobs::Job;
use super::logs::{self, Ending};
use super::output;
use crate::client::error::Error;
use crate::client::http::Client;
use crate::client::message::Request;
use doyen_stores::logs::streams::Stream;
use std::fs::File;
use std::os::fd::{AsFd, BorrowedFd};
use std::os::unix::fs::MetadataExt;

const MIXED: &str = "warning: a server or driver of an earlier release does not keep the streams \
    apart: standard output has the application's standard error too, and Doyen's notes on gaps";

/// What this process has passed on of the application's standard output.
pub(super) enum Shown {
    All,
    /// With why the rest is missing.
    Part(String),
    /// Reading or writing it has failed.
    Failed(Error),
}

impl Shown {
    /// Why bytes are missing, given the report of the ended job.
    pub(super) fn missing(self, job: &Job) -> Option<String> {
        let written = job.application.as_ref().and_then(|it| it.stdout_bytes);
        match self {
            Self::All => None,
            Self::Part(why) => Some(why),
            Self::Failed(_) if written == Some(0) => None,
            Self::Failed(error) => Some(error.to_string()),
        }
    }
}

/// Follows the output until the application has ended.
pub(super) async fn show(client: &Client, id: &str) -> Result<Shown, Error> {
    client.progress.clear();
    match follow(client, &Request::get(&["jobs", id, "log"])).await {
        Ok(ending) => {
            if ending.is_mixed && !has_one_destination() {
                client.progress.note(MIXED);
            }
            Ok(ending.missing().map_or(Shown::All, Shown::Part))
        }
        Err(error) => logs::not_shown(client, id, error).map(Shown::Failed),
    }
}

async fn follow(client: &Client, log: &Request) -> Result<Ending, Error> {
    let stdout = log.clone().query("stream", Some(Stream::Stdout.name()));
    let probe = stdout.query("from", Some(0)).query("size", Some(0));
    let merged = async || logs::read(client, log, None, true, &output::bytes).await;
    if has_one_destination() {
        let mut ending = merged().await?;
        let found = client.call(&probe).await?;
        ending.loss = found.header(logs::LOSS).map(str::to_owned);
        // A gap may have had standard error only.
        ending.has_gap &= found.header("doyen-log-offset") != Some("0");
        return Ok(ending);
    }
    if client.call(&probe).await?.header(logs::STREAM).is_none() {
        return Ok(Ending {
            is_mixed: true,
            ..merged().await?
        });
    }
    let errors = async {
        let client = client.sibling();
        let read = logs::read(
            &client,
            log,
            Some(Stream::Stderr),
            true,
            &output::error_bytes,
        );
        if let Err(error) = read.await {
            client
                .progress
                .note(&format!("standard error cannot be shown: {error}"));
        }
        Ok(())
    };
    let printed = logs::read(client, log, Some(Stream::Stdout), true, &output::bytes);
    tokio::try_join!(printed, errors).map(|(ending, ())| ending)
}

/// As at a terminal, or after `2>&1`. The merged log then keeps the order between the streams.
fn has_one_destination() -> bool {
    let identity = |descriptor: BorrowedFd<'_>| {
        let found = File::from(descriptor.try_clone_to_owned().ok()?)
            .metadata()
            .ok()?;
        Some((found.dev(), found.ino()))
    };
    let stdout = identity(std::io::stdout().as_fd());
    stdout.is_some() && stdout == identity(std::io::stderr().as_fd())
}
