//! The command line: `doyen <verb>`.

mod args;
mod backup;
mod client;
mod cluster_verbs;
mod config_verbs;
mod data_file;
mod doctor;
mod import;
mod jvm_verbs;
pub mod logging;
mod manuals;
pub mod text;
mod token_verbs;

pub use args::{ConfigArgs, DriverArgs, KeeperArgs, StoreArgs};

use crate::config::Settings;
use crate::engine::variables;
use crate::rotated::RotatedLog;
use crate::{exit, run};
use args::{Cli, ConfigVerb, JsonArgs, Verb};
use clap::Parser;
use rustix::process::{DumpableBehavior, Resource, getrlimit, set_dumpable_behavior, setrlimit};
use std::collections::BTreeMap;
use std::io::{self, Write};
use std::process::ExitCode;

/// Reads the command line and does what it says. Wrong usage exits with 2.
#[must_use]
pub fn main() -> ExitCode {
    let cli = Cli::parse();
    let _log = match logging::start(cli.log_format, log_of(&cli.verb)) {
        Ok(log) => log,
        Err(error) => return text::fail(exit::USAGE, &error),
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
        Verb::Server(args) => with_settings(&args.into_config(), BTreeMap::new(), run::server),
        Verb::Driver(args) => match variables::take() {
            Ok(given) => {
                let config = args.config.clone();
                with_settings(&config, given, |settings| run::driver(settings, args))
            }
            Err(error) => text::fail(
                exit::FAILED,
                &format!("cannot read the variables passed by the server: {error}"),
            ),
        },
        Verb::Keeper(args) => run::keeper(args),
        Verb::Sidecar(args) => run::sidecar(args),
        Verb::StandIn {
            socket,
            address_file,
        } => run::stand_in(&socket, &address_file),
        Verb::DataFile(args) => data_file::run(args),
        Verb::Store(args) => run::store(args),
        Verb::Client(verb) => client::run(&verb),
        Verb::Members(args) => cluster_verbs::members(&args),
        Verb::Leave(args) => cluster_verbs::leave(&args),
        Verb::Config(ConfigVerb::Check(args)) => config_verbs::check(&args),
        Verb::Config(ConfigVerb::Keys(args)) => config_verbs::keys(&args),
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

/// Standard error. Nobody looks after that of drivers and keepers: they bound it.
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
    const FILES: u64 = 8_192;
    let mut limit = getrlimit(Resource::Nofile);
    let wanted = limit.maximum.map_or(FILES, |most| most.min(FILES));
    if limit.current.is_some_and(|now| now < wanted) {
        limit.current = Some(wanted);
        if let Err(error) = setrlimit(Resource::Nofile, limit) {
            tracing::warn!(%error, "cannot raise the limit of open files");
        }
    }
}

/// Reads the configuration, says what an operator should know, and goes on; else exit 2. `given` are
/// variables besides those of the environment.
fn with_settings(
    config: &ConfigArgs,
    given: BTreeMap<String, String>,
    go: impl FnOnce(Settings) -> ExitCode,
) -> ExitCode {
    crate::binaries::environment::extend_environment(&given);
    match Settings::load_given(config.config.as_deref(), &config.set, given) {
        Ok((settings, report)) => {
            for warning in report.warnings() {
                tracing::warn!("{warning}");
            }
            go(settings)
        }
        Err(errors) => {
            for problem in &errors.0 {
                text::error(&format!("doyen: {problem}"));
            }
            text::error("doyen: `doyen config check` shows the whole configuration");
            ExitCode::from(exit::USAGE)
        }
    }
}

fn version(args: &JsonArgs) -> ExitCode {
    let version = env!("CARGO_PKG_VERSION");
    text::line(&if args.json {
        serde_json::json!({ "name": "doyen", "version": version }).to_string()
    } else {
        format!("doyen {version}")
    });
    ExitCode::from(exit::STOPPED)
}
