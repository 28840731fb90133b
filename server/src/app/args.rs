//! The arguments of the processes that Doyen starts itself.

use anyhow::{Context as _, anyhow};
use clap::Args;
use doyen_config::ConfigArgs;
use doyen_core::identity::{Address, Incarnation};
use std::ffi::OsString;
use std::path::PathBuf;
use std::time::Duration;

/// Arguments of `driver`; see `doyen_core::jobs::driver::DriverLaunch`.
#[derive(Clone, Debug, PartialEq, Eq, Args)]
pub struct DriverArgs {
    /// Where the configuration is.
    #[command(flatten)]
    pub config: ConfigArgs,
    /// Data directory of the host
    #[arg(long, value_name = "DIR")]
    pub data_dir: PathBuf,
    /// Id of the context
    #[arg(long, value_name = "ID")]
    pub context: String,
    /// Number of the intent that launched it
    #[arg(long, value_name = "NUMBER")]
    pub intent: u64,
    /// Id of the cluster
    #[arg(long, value_name = "ID")]
    pub cluster: String,
    /// Incarnation of the driver, 16 hexadecimal digits
    #[arg(long, value_name = "HEX", value_parser = incarnation)]
    pub incarnation: Incarnation,
    /// Server to connect to first; may be repeated
    #[arg(long = "server", value_name = "HOST:PORT", required = true)]
    pub servers: Vec<Address>,
}

/// Arguments of `keeper`, which the engine reads itself.
#[derive(Clone, Debug, PartialEq, Eq, Args)]
pub struct KeeperArgs {
    /// Passed on as they are.
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    pub rest: Vec<OsString>,
}

/// Arguments of `store`.
#[derive(Clone, Debug, PartialEq, Eq, Args)]
pub struct StoreArgs {
    /// Data directory to serve
    #[arg(long, value_name = "DIR")]
    pub data_dir: PathBuf,
    /// Exit after this long without a client
    #[arg(long = "idle-timeout", visible_alias = "idle-exit")]
    #[arg(value_name = "DURATION", default_value = "30s", value_parser = time)]
    pub idle_exit: Duration,
}

fn incarnation(text: &str) -> anyhow::Result<Incarnation> {
    Incarnation::try_from(text.to_owned()).map_err(|_| anyhow!("expected 16 hexadecimal digits"))
}

fn time(text: &str) -> anyhow::Result<Duration> {
    doyen_config::duration(text)
        .filter(|time| !time.is_zero())
        .context("expected a duration above 0, e.g. 30s")
}
