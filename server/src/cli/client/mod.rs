//! The commands that call running servers.

mod application_files;
mod args;
mod binaries;
mod connect_sessions;
mod contexts;
mod data;
pub(super) mod drain;
mod fetch;
mod grants;
mod ids;
mod interrupts;
mod job_details;
mod job_names;
mod jobs;
mod logs;
pub(super) mod output;
mod project;
mod project_archive;
mod properties_file;
mod queued;
mod quotas;
mod repeats;
mod run;
mod run_options;
pub(super) mod run_or_submit;
mod run_output;
mod settings;
mod spark_options;
mod sql;
mod sql_input;
mod sql_prompt;
mod sql_script;
mod sql_wait;
mod submit;
pub(super) mod tokens;

pub(super) use args::ClientVerb;

use crate::client::{error::Error, http::Client, with_client};
use args::{BinariesVerb, ContextsVerb, Remote};
use doyen_support::text;
use std::process::ExitCode;
use std::time::Duration;

/// Long enough for the take-over after a network partition, with the default times.
pub(super) const RETRY_FOR: Duration = Duration::from_secs(60);

/// `grammar` describes the whole command line.
pub(super) fn run(verb: &ClientVerb, grammar: fn() -> clap::Command) -> ExitCode {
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
        ClientVerb::Versions(remote) => command(remote, grants::versions),
        ClientVerb::Share(remote) => command(remote, grants::share),
        ClientVerb::HandOver(remote) => command(remote, grants::hand_over),
        ClientVerb::Unshare(remote) => command(remote, grants::unshare),
        ClientVerb::Grants(remote) => command(remote, grants::list),
        ClientVerb::Run(args) => {
            let mut code = 0;
            let done = with_client(&args.connection, RETRY_FOR, async |client| {
                code = run::run(client, args, &grammar()).await?;
                // After the application's output, which would bury it.
                if let Some(hint) = run_or_submit::for_script(&args.file) {
                    client.progress.note(&hint);
                }
                Ok(())
            });
            done.map_or_else(|error| exit_code(Err(error)), |()| code.into())
        }
        ClientVerb::ApplicationFiles(remote) => command(remote, application_files::run),
        ClientVerb::Submit(remote) => command(remote, submit::submit),
        ClientVerb::Rerun(remote) => command(remote, submit::rerun),
        ClientVerb::Sql(remote) if remote.args.wants_prompt() => command(remote, sql_prompt::run),
        ClientVerb::Sql(remote) => command(remote, sql::run),
        ClientVerb::Wait(remote) => command(remote, submit::wait),
        ClientVerb::Jobs(remote) => command(remote, jobs::list_or_show),
        ClientVerb::Logs(args) => {
            exit_code(with_client(&args.connection, RETRY_FOR, async |client| {
                logs::print(client, args).await
            }))
        }
        ClientVerb::Fetch(remote) => command(remote, fetch::run),
        ClientVerb::Kill(remote) => command(remote, jobs::kill),
        ClientVerb::Data(remote) => command(remote, data::run),
        ClientVerb::Drain(remote) => command(remote, drain::run),
        ClientVerb::Quotas(remote) => command(remote, quotas::list),
        ClientVerb::Offboard(remote) => command(remote, tokens::offboard),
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
