//! The flags and the help of `doyen init`.

use super::site::Host;
use clap::{Args, Subcommand, value_parser};
use ipnet::IpNet;
use std::net::IpAddr;
use std::path::PathBuf;
use std::time::Duration;

pub(in crate::cli) const EXAMPLES: &str = "\
Examples:
  doyen init --hosts jobs.example.org
  doyen init --hosts a.example.org,b.example.org,c.example.org \\
    --store postgres://doyen@db.example.org/doyen \\
    --store-password-file db-password --store-ca-file db-ca.crt
  doyen init --hosts 10.0.0.11,10.0.0.12 --store zookeeper://z1:2181,z2:2181 \\
    --binaries hdfs://namenode:8020/doyen --master yarn
  doyen init add-host d.example.org
  doyen init remove-host a.example.org
  doyen init renew

The site has TLS, tokens, an account for jobs, and Spark's UI. The command
writes one new folder, contacts no host, and prints the next commands:
  common/       for /etc/doyen/site on every host; edit site.conf there
  hosts/HOST/   for /etc/doyen/site on that host: address, certificate and key
  ca.key        the key of the site's authority; keep it off the servers
  admin.token   an administrator's token for 90 days, which client.env uses

Nothing is overwritten: later commands keep what they replace in old/.

Exit codes: 0 written, 1 failure, 2 invalid usage.";

const ADD_HOST_EXAMPLES: &str = "\
Examples:
  doyen init add-host d.example.org
  doyen init add-host 10.0.0.14 --dir production

Writes hosts/HOST, and adds the host to common/servers.conf and client.env.
The previous files stay in old/.";

const REMOVE_HOST_EXAMPLES: &str = "\
Examples:
  doyen init remove-host a.example.org
  doyen init remove-host 10.0.0.14 --dir production

Takes the host out of common/servers.conf and client.env, and moves hosts/HOST
and the previous files to old/. It contacts no host, and prints the commands
that drain and stop the server. The host's certificate is valid until it expires.";

const RENEW_EXAMPLES: &str = "\
Examples:
  doyen init renew
  doyen init renew a.example.org --valid-for 90d
  doyen init renew --public-name jobs.example.org

Copy the new files to their hosts: servers use them without a restart. The
previous ones stay in old/, and are valid until they expire.";

const DEFAULT_DIR: &str = "site";
const DAY: u64 = 86_400;
/// Apple's systems refuse a server's certificate that lasts more than 825 days.
const VALID_DAYS_MAX: u64 = 800;

#[derive(Debug, Args)]
#[command(args_conflicts_with_subcommands = true, subcommand_negates_reqs = true)]
pub(crate) struct InitArgs {
    #[command(subcommand)]
    pub(super) change: Option<Change>,
    /// The servers' DNS names or IP addresses, separated by commas
    #[arg(long, required = true, value_name = "LIST", value_delimiter = ',')]
    pub(super) hosts: Vec<Host>,
    /// A name that all servers share, such as a load balancer's; repeat it for more
    #[arg(long, value_name = "NAME")]
    pub(super) public_name: Vec<Host>,
    /// A further DNS domain in which hosts or names may be added later; repeat it for more. The
    /// site's authority can sign names only in these domains and in those of the names above
    #[arg(long, value_name = "DOMAIN")]
    pub(super) domain: Vec<Host>,
    /// A further network, such as 10.1.0.0/16, in which hosts may be added later by their IP
    /// address; repeat it for more. The authority can sign addresses only in these networks and in
    /// the /24 or /64 of the addresses above
    #[arg(long, value_name = "NETWORK", value_delimiter = ',', value_parser = network)]
    pub(super) network: Vec<IpNet>,
    /// The port of the API and the console
    #[arg(long, value_name = "PORT", default_value_t = 8090, value_parser = value_parser!(u16).range(1..))]
    pub(super) http_port: u16,
    /// The port on which servers and drivers reach a server
    #[arg(long, value_name = "PORT", default_value_t = 2552, value_parser = value_parser!(u16).range(1..))]
    pub(super) cluster_port: u16,
    /// Spark's master; users cannot choose another
    #[arg(long, value_name = "URL", default_value = "local[*]")]
    pub(super) master: String,
    /// The Python on the servers that has PySpark
    #[arg(long, value_name = "PATH", default_value = "/opt/pyspark/bin/python")]
    pub(super) python: String,
    #[command(flatten)]
    pub(super) folder: FolderArgs,
    #[command(flatten)]
    pub(super) stores: StoresArgs,
}

#[derive(Debug, Args)]
pub(super) struct FolderArgs {
    /// The site's folder on this machine
    #[arg(long, value_name = "DIR", default_value = DEFAULT_DIR)]
    pub(super) dir: PathBuf,
    /// How long the hosts' new certificates last, 1d to 800d
    #[arg(long, value_name = "DURATION", default_value = "365d", value_parser = lifetime)]
    pub(super) valid_for: Duration,
}

#[derive(Debug, Args)]
#[command(next_help_heading = "Stores")]
pub(super) struct StoresArgs {
    /// Where records are kept: embedded (one host only), `postgres://USER@HOST/DATABASE` or
    /// `zookeeper://HOST:PORT,HOST:PORT`
    #[arg(long, value_name = "URL", default_value = "embedded")]
    pub(super) store: String,
    /// File with PostgreSQL's password. For ZooKeeper a login is generated
    #[arg(long, value_name = "FILE")]
    pub(super) store_password_file: Option<PathBuf>,
    /// The authority (PEM) of PostgreSQL's or ZooKeeper's certificate
    #[arg(long, value_name = "FILE")]
    pub(super) store_ca_file: Option<PathBuf>,
    /// Where uploads, logs and large results are kept: `s3://BUCKET/PREFIX`, `hdfs://HOST:PORT/FOLDER`
    /// or a folder that all hosts mount (default: in PostgreSQL, or on the only host)
    #[arg(long, value_name = "URL")]
    pub(super) binaries: Option<String>,
    /// File with the bucket's keys, in the format of ~/.aws/credentials
    #[arg(long, value_name = "FILE")]
    pub(super) s3_credentials_file: Option<PathBuf>,
}

#[derive(Debug, Subcommand)]
pub(super) enum Change {
    /// Add a server to a site that this command has written
    #[command(after_help = ADD_HOST_EXAMPLES)]
    AddHost {
        /// Its DNS name or IP address
        host: Host,
        #[command(flatten)]
        folder: FolderArgs,
    },
    /// Retire a server of a site that this command has written
    #[command(after_help = REMOVE_HOST_EXAMPLES)]
    RemoveHost {
        /// Its DNS name or IP address
        host: Host,
        /// The site's folder on this machine
        #[arg(long, value_name = "DIR", default_value = DEFAULT_DIR)]
        dir: PathBuf,
    },
    /// Give hosts new certificates and keys
    #[command(after_help = RENEW_EXAMPLES)]
    Renew {
        /// Which hosts (default: all)
        #[arg(value_name = "HOST", value_delimiter = ',')]
        hosts: Vec<Host>,
        /// Add a name that all servers share, such as a load balancer's. It needs a restart
        #[arg(long, value_name = "NAME", conflicts_with = "hosts")]
        public_name: Option<Host>,
        #[command(flatten)]
        folder: FolderArgs,
    },
}

fn network(text: &str) -> Result<IpNet, &'static str> {
    let text = text.trim();
    let parsed = text
        .parse()
        .or_else(|_| text.parse::<IpAddr>().map(IpNet::from));
    parsed.map_err(|_| "expected a network such as 10.1.0.0/16, or one IP address")
}

fn lifetime(text: &str) -> Result<Duration, String> {
    doyen_support::typed_time::duration(text)
        .filter(|duration| (DAY..=VALID_DAYS_MAX * DAY).contains(&duration.as_secs()))
        .ok_or_else(|| format!("expected a duration from 1d to {VALID_DAYS_MAX}d"))
}
