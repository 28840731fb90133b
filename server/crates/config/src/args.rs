//! The flags that name a configuration.

use clap::Args;
use std::path::PathBuf;

/// Where the configuration is.
#[derive(Clone, Debug, Default, PartialEq, Eq, Args)]
pub struct ConfigArgs {
    /// Configuration file (HOCON); without it the defaults apply
    #[arg(long, short, value_name = "FILE")]
    pub config: Option<PathBuf>,
    /// Override one key; may be repeated
    #[arg(long, value_name = "KEY=VALUE", value_parser = assignment)]
    pub set: Vec<String>,
}

fn assignment(text: &str) -> Result<String, &'static str> {
    match text.split_once('=') {
        Some((key, _)) if !key.trim().is_empty() => Ok(text.to_owned()),
        _ => Err("expected KEY=VALUE, e.g. spark.jobserver.port=8091"),
    }
}
