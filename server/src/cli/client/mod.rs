//! The commands that call running servers, and the client that they share.
//!
//! The client tries several servers in turn and repeats a request until one takes it. Requests
//! that create something carry an idempotency key, so a repeat never creates it twice.

mod args;
mod binaries;
mod connection;
mod contexts;
mod error;
mod failover;
mod http;
mod jobs;
mod logs;
mod message;
pub(super) mod output;
mod progress;
mod settings;
mod submit;

pub(super) use args::ClientVerb;
pub(super) use connection::{ConnectionArgs, is_exposed};
pub(super) use error::Error;
pub(super) use failover::cause;
pub(super) use http::Client;
pub(super) use message::Request;

use super::text;
use args::{BinariesVerb, ContextsVerb, Remote};
use std::process::ExitCode;
use std::time::Duration;

/// Long enough for the take-over after a network partition, with the default times.
const RETRY_FOR: Duration = Duration::from_secs(60);

pub(super) fn run(verb: &ClientVerb) -> ExitCode {
    match verb {
        ClientVerb::Upload(remote) => command(remote, binaries::upload),
        ClientVerb::Binaries(remote) => command(remote, async |client, args, json| {
            let verb = args.verb.as_ref().unwrap_or(&BinariesVerb::List);
            binaries::run(client, verb, json).await
        }),
        ClientVerb::Contexts(remote) => command(remote, async |client, args, json| {
            let verb = args.verb.as_ref().unwrap_or(&ContextsVerb::List);
            contexts::run(client, verb, json).await
        }),
        ClientVerb::Submit(remote) => command(remote, submit::submit),
        ClientVerb::Wait(remote) => command(remote, submit::wait),
        ClientVerb::Jobs(remote) => command(remote, jobs::list_or_show),
        ClientVerb::Logs(args) => {
            exit_code(with_client(&args.connection, RETRY_FOR, async |client| {
                logs::print(client, args).await
            }))
        }
        ClientVerb::Kill(remote) => command(remote, jobs::kill),
    }
}

fn command<T: clap::Args>(
    remote: &Remote<T>,
    work: impl AsyncFnOnce(&Client, &T, bool) -> Result<(), Error>,
) -> ExitCode {
    exit_code(with_client(&remote.connection, RETRY_FOR, async |client| {
        work(client, &remote.args, remote.json).await
    }))
}

fn exit_code(done: Result<(), Error>) -> ExitCode {
    match done {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => text::fail(error.exit_code(), &error),
    }
}

/// Runs `work` with a client that retries for this long, unless the user has chosen a time.
pub(super) fn with_client(
    connection: &ConnectionArgs,
    retry_for: Duration,
    work: impl AsyncFnOnce(&Client) -> Result<(), Error>,
) -> Result<(), Error> {
    let client = Client::new(connection, retry_for)?;
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .map_err(|error| Error::Failed(format!("cannot start: {error}")))?;
    let done = runtime.block_on(work(&client));
    client.progress.clear();
    // A name lookup that hangs must not keep the command from ending.
    runtime.shutdown_background();
    done
}
