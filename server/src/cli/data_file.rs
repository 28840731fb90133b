//! `doyen data-file`: what a job runs to get a data file.

use anyhow::Context;
use clap::Args;
use doyen_engine::files::data_files;
use doyen_support::exit;
use doyen_support::text;
use std::io::Read;
use std::process::ExitCode;

/// More than any name has.
const INPUT_BYTES_MAX: u64 = 2_048;

pub(super) const EXAMPLES: &str = "\
Examples:
  path=$(\"$DOYEN_PROGRAM\" data-file sample.csv-2024-03-05T09_10_11.120Z.dat)

NAME is what POST /data/<prefix> returned. The job's driver fetches the file
from the shared store. The copy is read-only, and lasts until the context ends
or the data file is deleted.

Exit codes: 0 the path was printed, 1 there is no such file or it cannot be
fetched.";

/// Arguments of `data-file`.
#[derive(Clone, Debug, Args)]
pub(crate) struct DataFileArgs {
    /// Name of the data file; - reads it from standard input
    name: String,
}

pub(super) fn run(args: DataFileArgs) -> ExitCode {
    let name = match args.name.as_str() {
        "-" => std::io::read_to_string(std::io::stdin().take(INPUT_BYTES_MAX)),
        _ => Ok(args.name),
    };
    let name = name.context("cannot read the name");
    match name.and_then(|name| data_files::request(name.trim_end_matches(['\r', '\n']))) {
        Ok(path) => {
            text::line(&path.to_string_lossy());
            ExitCode::SUCCESS
        }
        Err(why) => text::fail(exit::FAILED, &format!("{why:#}")),
    }
}
