//! The command line: `doyen <verb>`.

mod args;
mod backup;
mod client;
mod cluster_verbs;
mod config_verbs;
mod data_file;
mod dev;
mod help;
mod import;
mod init;
mod jvm_verbs;
pub mod logging;
mod manuals;
mod token_verbs;

#[doc(hidden)]
pub use crate::compat::cli::*;

use crate::admin::doctor;
use crate::app;
use args::{Cli, ConfigVerb, JsonArgs, Verb};
use clap::FromArgMatches;
use doyen_config::{Configuration, Input, Scope, Settings, Snapshot};
use doyen_engine::variables;
use doyen_support::exit;
use doyen_support::rotated::RotatedLog;
use doyen_support::text::{error, fail};
use rustix::process::{DumpableBehavior, Resource, getrlimit, set_dumpable_behavior, setrlimit};
use std::collections::BTreeMap;
use std::io::{self, Write};
use std::process::ExitCode;

/// Reads the command line and does what it says. Wrong usage exits with 2.
pub fn main() -> ExitCode {
    doyen_support::own_program::remember();
    let cli = parse();
    let _log = match logging::start(cli.log_format, log_of(&cli.verb)) {
        Ok(log) => log,
        Err(error) => return fail(exit::USAGE, &error),
    };
    if matches!(cli.verb, Verb::Server(_) | Verb::Store(_)) {
        allow_connections();
    }
    if matches!(cli.verb, Verb::Server(_)) {
        // Else every job, which runs as the same user, may read the secrets in our environment.
        let hidden = set_dumpable_behavior(DumpableBehavior::NotDumpable);
        if let Err(error) = hidden {
            tracing::warn!(%error, "jobs of this user can read this server's environment");
        }
    }
    match cli.verb {
        Verb::Server(args) => {
            let config = args.into_config();
            let input = Input::File(config.config.as_deref());
            load(
                input,
                &config.set,
                BTreeMap::new(),
                Scope::Server,
                app::server_of,
            )
        }
        Verb::Dev(args) => dev::run(&args, cli.log_format),
        Verb::Driver(args) => driver(args).unwrap_or_else(|error| {
            let message = format!("cannot read the variables passed by the server: {error}");
            fail(exit::FAILED, &message)
        }),
        Verb::Keeper(args) => app::keeper(args),
        Verb::Sidecar(args) => app::sidecar(args),
        Verb::StandIn {
            socket,
            address_file,
        } => app::stand_in(&socket, &address_file),
        Verb::DataFile(args) => data_file::run(args),
        Verb::Store(args) => app::store(args),
        Verb::Client(verb) => client::run(&verb, help::command),
        Verb::Members(args) => cluster_verbs::members(&args),
        Verb::Leave(args) => cluster_verbs::leave(&args),
        Verb::Config(ConfigVerb::Check(args)) => config_verbs::check(&args),
        Verb::Config(ConfigVerb::Keys(args)) => config_verbs::keys(&args),
        Verb::Config(ConfigVerb::Defaults(args)) => config_verbs::defaults(&args),
        Verb::Init(args) => init::run(&args),
        Verb::Doctor(args) => doctor::run(&args),
        Verb::Jvm(verb) => with_settings(&verb.arguments().config, BTreeMap::new(), |settings| {
            jvm_verbs::run(&verb, &settings)
        }),
        Verb::Token(verb) => token_verbs::run(&verb),
        Verb::Import(args) => with_settings(&args.config, BTreeMap::new(), |settings| {
            import::run(&args, &settings)
        }),
        Verb::Backup(verb) => backup::run(&verb),
        Verb::Manuals(verb) => manuals::run(&verb),
        Verb::Version(args) => version(&args),
    }
}

/// Exits after printing the help, or what is wrong.
fn parse() -> Cli {
    let matches = help::command().try_get_matches();
    let parsed = matches.and_then(|matches| Cli::from_arg_matches(&matches));
    parsed.unwrap_or_else(|problem| {
        if let Some(hint) = client::run_or_submit::for_usage_error(problem.kind()) {
            error(&format!("doyen: {hint}"));
        }
        problem.exit()
    })
}

/// Standard error. Nothing rotates that of drivers and keepers, so they limit its size themselves.
fn log_of(verb: &Verb) -> Box<dyn Write + Send> {
    let own = match verb {
        Verb::Driver(_) | Verb::Keeper(_) => RotatedLog::of_standard_error(),
        _ => None,
    };
    own.map_or_else(|| Box::new(io::stderr()) as _, |log| Box::new(log) as _)
}

/// Each driver is a connection of every server and of the store, and the usual soft limit of open files
/// is below the number of contexts that there may be.
fn allow_connections() {
    const FILES: u64 = 65_536;
    let mut limit = getrlimit(Resource::Nofile);
    let wanted = limit.maximum.map_or(FILES, |max| max.min(FILES));
    if limit.current.is_some_and(|now| now < wanted) {
        limit.current = Some(wanted);
        if let Err(error) = setrlimit(Resource::Nofile, limit) {
            tracing::warn!(%error, "cannot raise the limit of open files");
        }
    }
}

/// A driver uses the texts that its server read. It opens `--config` only if it got none: in cluster
/// mode, from a server of release 0.2, or when it is started by hand.
fn driver(args: crate::app::DriverArgs) -> io::Result<ExitCode> {
    let mut given = variables::take()?;
    let config = args.config.clone();
    let snapshot = Snapshot::take(&mut given)?;
    let input = match &snapshot {
        Some(snapshot) => Input::Snapshot(snapshot),
        None => Input::File(config.config.as_deref()),
    };
    let secret = variables::take_secret(&mut given);
    let scope = secret.as_ref().map_or(Scope::Stores, |_| Scope::Attempt);
    let policy = variables::take_policy(&mut given);
    let go = |configuration| app::driver_of(configuration, args, secret, policy);
    Ok(load(input, &config.set, given, scope, go))
}

/// [`load`] for a command that only uses the stores.
fn with_settings(
    config: &doyen_config::ConfigArgs,
    given: BTreeMap<String, String>,
    go: impl FnOnce(Settings) -> ExitCode,
) -> ExitCode {
    let input = Input::File(config.config.as_deref());
    load(input, &config.set, given, Scope::Stores, |read| {
        go(read.settings())
    })
}

/// Reads the configuration, logs its warnings and goes on. Otherwise the exit code is 2, or 1 for a
/// server that a restart may help. `given` are variables besides those of the environment.
fn load(
    input: Input<'_>,
    overrides: &[String],
    given: BTreeMap<String, String>,
    scope: Scope,
    go: impl FnOnce(Configuration) -> ExitCode,
) -> ExitCode {
    doyen_stores::binaries::environment::extend_environment(&given);
    match Configuration::inspect(input, overrides, given, scope) {
        (Some(configuration), report) if report.errors.is_empty() => {
            // Such a driver has only a part of the configuration, and its server has logged them.
            if scope != Scope::Attempt {
                for warning in report.warnings() {
                    tracing::warn!("{warning}");
                }
            }
            if scope == Scope::Server {
                crate::admin::certificates::log_flaws(&configuration);
            }
            go(configuration)
        }
        (read, report) => {
            for problem in &report.errors {
                error(&format!("doyen: {problem}"));
            }
            error("doyen: `doyen config check` shows the whole configuration");
            let waits = scope == Scope::Server && read.is_some_and(|it| it.waits_for_host(&report));
            ExitCode::from(if waits { exit::FAILED } else { exit::USAGE })
        }
    }
}

fn version(args: &JsonArgs) -> ExitCode {
    let version = env!("CARGO_PKG_VERSION");
    doyen_support::text::line(&if args.json {
        serde_json::json!({ "name": "doyen", "version": version }).to_string()
    } else {
        format!("doyen {version}")
    });
    ExitCode::from(exit::STOPPED)
}
