//! The command line, as clap reads it.

use super::client::ClientVerb;
use super::logging::LogFormat;
use crate::app::{DriverArgs, KeeperArgs, StoreArgs};
use crate::client::connection::ConnectionArgs;
use clap::{Args, Parser, Subcommand};
use doyen_config::ConfigArgs;
use doyen_config::features::recorder;
use std::path::PathBuf;

const EXAMPLES: &str = "\
Examples:
  doyen dev                               start a server for yourself
  doyen run pi.py -- 100                  run a Spark application
  doyen contexts create etl               start a Spark context that stays
  doyen sql --context etl 'select 1'      run a query in it
  doyen jobs                              list what has run
  doyen doctor --config site.conf         check this host and what it depends on

Exit codes:
  0   success, or stopped gracefully
  1   failure
  2   invalid usage or configuration
  3   the job failed or was killed
  4   the wait for a job timed out
  69  no server is available
  75  downed and removed from the cluster; restart the server to rejoin
  77  the login was refused, or lacks a permission";

const SERVER_EXAMPLES: &str = "\
Examples:
  doyen server
  doyen server --config /etc/doyen/site.conf --log-format json
  doyen server --set spark.jobserver.port=8091 --set doyen.data-dir=/srv/doyen

Without --config, a single server starts with HTTP on 127.0.0.1:8090, its
cluster port on 127.0.0.1:2552 and its data in ~/.local/share/doyen.
`doyen config keys` lists every key.

A second server on this machine needs its own spark.jobserver.port and
akka.remote.netty.tcp.port, and both servers need both cluster addresses in
spark.jobserver.ha.masters.

SIGTERM stops a server gracefully: it hands over the singleton and leaves the
cluster. Contexts and jobs keep running.

Exit codes: 0 stopped gracefully, 1 failure, 2 invalid usage or configuration,
75 downed and removed from the cluster (restart the server to rejoin).";

const CHECK_EXAMPLES: &str = "\
Examples:
  doyen config check --config site.conf
  doyen config check --config site.conf --all
  doyen config check --config site.conf --json | jq .errors

It makes the checks of a starting server, also of files, accounts and folders,
so run it as the server's user. It changes nothing, and only warns of an IP
address that the host lacks. With --json, `effective` has the number of servers,
the kind of store and the cluster's times and limits, with derived values.

The file may be a pipe, as in --config <(decrypt site.conf), but not an empty
one. So may the token file, shiro.ini, the HTTP port's certificates and the
secrets of Keycloak and callbacks, which then keep their first content. Drivers
open the files of the stores, doyen.cluster-tls and doyen.http-client, so those
must be regular files. Text files may be UTF-8 or UTF-16, with or without a byte
order mark, and with any line ends.

Exit codes: 0 a server would start with it, 2 it would not, or its peers would
refuse its certificate.";

const MEMBERS_EXAMPLES: &str = "\
Examples:
  doyen members
  doyen members --url http://10.0.0.12:8090
  doyen members --json | jq '.members[] | select(.reachable | not) | .address'

Age 0 is the oldest server. A * marks the singleton holder: the server that
creates and stops contexts. Drivers are listed with their context.

Exit codes: 0 success, 1 any failure.";

const LEAVE_EXAMPLES: &str = "\
Examples:
  doyen leave
  doyen leave --url http://127.0.0.1:8091

The server leaves the cluster and exits with 0, as after SIGTERM. Contexts and
jobs keep running. Run this on the server's host, as its user or as root.

This command does not wait for the shutdown. It exits with 1 on any failure.";

const DRIVER_EXAMPLES: &str = "\
Examples:
  doyen driver --config site.conf --data-dir /srv/doyen --context ID \\
    --intent 1 --cluster ID --incarnation 00f1e2d3c4b5a697 \\
    --server 127.0.0.1:2552

Servers start one for each context.";

const STORE_EXAMPLES: &str = "\
Examples:
  doyen store --data-dir /srv/doyen
  doyen store --data-dir /srv/doyen --idle-timeout 10m

Exits with 0 at once if another process already serves the directory.";

const CONFIG_EXAMPLES: &str = "\
Examples:
  doyen config check --config site.conf
  doyen config keys";

const KEYS_EXAMPLES: &str = "\
Examples:
  doyen config keys
  doyen config keys --json | jq '.[] | select(.key | contains(\"zookeeper\"))'";

const DEFAULTS_EXAMPLES: &str = "\
Examples:
  doyen config defaults
  doyen config check --config site.conf --set doyen.defaults=0.6";

const VERSION_EXAMPLES: &str = "\
Examples:
  doyen version
  doyen version --json | jq -r .version";

/// A highly available Spark job server.
#[derive(Debug, Parser)]
#[command(
    name = "doyen",
    version,
    about = "Doyen, a highly available Spark job server",
    after_help = EXAMPLES,
    max_term_width = 100,
    arg_required_else_help = true
)]
pub(crate) struct Cli {
    /// Log format: text or json. Logs go to standard error; DOYEN_LOG sets the level, e.g.
    /// info (the default) or debug
    #[arg(
        long,
        global = true,
        value_enum,
        default_value_t,
        value_name = "FORMAT",
        hide_possible_values = true
    )]
    pub log_format: LogFormat,
    /// What to do.
    #[command(subcommand)]
    pub verb: Verb,
}

/// What to do.
#[derive(Debug, Subcommand)]
pub(crate) enum Verb {
    /// Write a secured site: configurations, certificates and a token
    #[command(after_help = super::init::EXAMPLES)]
    Init(Box<super::init::InitArgs>),
    /// Run a server for one person on this machine, until Ctrl-C
    #[command(after_help = super::dev::EXAMPLES)]
    Dev(super::dev::DevArgs),
    /// Run a job server
    #[command(after_help = SERVER_EXAMPLES)]
    Server(ServerArgs),
    #[command(flatten)]
    Client(Box<ClientVerb>),
    /// Run the driver of one context (started by servers)
    #[command(hide = true, after_help = DRIVER_EXAMPLES)]
    Driver(DriverArgs),
    /// Supervise the child processes of a driver (started by drivers)
    #[command(hide = true, disable_help_flag = true)]
    Keeper(KeeperArgs),
    /// Start a driver beside Spark's JVM in cluster mode (started by that JVM)
    #[command(hide = true)]
    Sidecar(doyen_engine::cluster::sidecar::SidecarArgs),
    /// Stand for Spark's JVM in cluster mode (started by keepers)
    #[command(hide = true)]
    StandIn {
        /// The sidecar's socket
        socket: PathBuf,
        /// The file that tells the JVM where its driver listens
        address_file: PathBuf,
    },
    /// Print the path of a local copy of a data file (run by jobs)
    #[command(hide = true, after_help = super::data_file::EXAMPLES)]
    DataFile(super::data_file::DataFileArgs),
    /// Run the embedded store of a data directory (servers start it on demand)
    #[command(after_help = STORE_EXAMPLES)]
    Store(StoreArgs),
    /// List the members of the cluster and the singleton holder
    #[command(after_help = MEMBERS_EXAMPLES)]
    Members(ClusterArgs),
    /// Ask a server to leave the cluster gracefully and exit
    #[command(after_help = LEAVE_EXAMPLES)]
    Leave(ClusterArgs),
    /// Validate a configuration, or list all keys
    #[command(subcommand, after_help = CONFIG_EXAMPLES)]
    Config(ConfigVerb),
    /// Check this host, its stores and its peers, before or after the start
    #[command(after_help = crate::admin::doctor::EXAMPLES)]
    Doctor(crate::admin::doctor::DoctorArgs),
    #[command(flatten)]
    Backup(super::backup::BackupVerb),
    /// Copy the binaries and the job history of a spark-jobserver site
    #[command(after_help = super::import::EXAMPLES)]
    Import(super::import::ImportArgs),
    /// Install the API of Scala and Java jobs, or print its class path
    #[command(subcommand, after_help = super::jvm_verbs::EXAMPLES)]
    Jvm(super::jvm_verbs::JvmVerb),
    /// Create, list and revoke the tokens that clients log in with
    #[command(subcommand, after_help = super::token_verbs::EXAMPLES)]
    Token(super::token_verbs::TokenVerb),
    #[command(flatten)]
    Manuals(super::manuals::ManualVerb),
    /// Show the version
    #[command(after_help = VERSION_EXAMPLES)]
    Version(JsonArgs),
}

/// Looking at configuration.
#[derive(Debug, Subcommand)]
pub(crate) enum ConfigVerb {
    /// Validate a configuration and show where each value comes from
    #[command(after_help = CHECK_EXAMPLES)]
    Check(CheckArgs),
    /// List every key with its default and meaning
    #[command(after_help = KEYS_EXAMPLES)]
    Keys(JsonArgs),
    /// List the defaults that each value of doyen.defaults changes
    #[command(after_help = DEFAULTS_EXAMPLES)]
    Defaults(JsonArgs),
}

/// Arguments of `server`.
#[derive(Clone, Debug, Args)]
pub(crate) struct ServerArgs {
    /// Where the configuration is.
    #[command(flatten)]
    config: ConfigArgs,
    /// Write a flight recording for doyen-sim; short for --set doyen.recorder.enabled=true
    #[arg(long)]
    record: bool,
}

impl ServerArgs {
    /// The configuration, with the flags among its overrides.
    pub(crate) fn into_config(mut self) -> ConfigArgs {
        let record = self.record.then(|| format!("{}=true", recorder::ENABLED));
        self.config.set.extend(record);
        self.config
    }
}

/// Arguments of `config check`.
#[derive(Clone, Debug, Args)]
pub(crate) struct CheckArgs {
    /// Where the configuration is.
    #[command(flatten)]
    pub config: ConfigArgs,
    /// Also show keys that have their default value
    #[arg(long)]
    pub all: bool,
    /// Do not check this host's files, accounts and credentials, e.g. on a CI machine
    #[arg(long)]
    pub skip_host_checks: bool,
    /// Print one JSON object instead of tables
    #[arg(long)]
    pub json: bool,
}

/// Arguments of verbs that only print.
#[derive(Clone, Debug, Args)]
pub(crate) struct JsonArgs {
    /// Print JSON instead of text
    #[arg(long)]
    pub json: bool,
}

/// Arguments of verbs that ask a server.
#[derive(Clone, Debug, Args)]
pub(crate) struct ClusterArgs {
    /// Print the server's JSON response instead of text
    #[arg(long)]
    pub json: bool,
    #[command(flatten)]
    pub connection: ConnectionArgs,
}

#[cfg(test)]
#[path = "args_tests.rs"]
mod tests;
