//! The demo's command line, which is read before anything is compiled.

use lexopt::Arg::{Long, Short};
use std::ffi::OsString;

/// What `cargo xtask demo --help` prints.
pub const HELP: &str = "\
Start three servers, run Spark jobs, kill the oldest server and show what happens.

Usage: cargo xtask demo [OPTIONS]

Options:
      --engine <ENGINE>  What runs the jobs: `spark` (the default), or `process`, which needs no Java
      --keep             Leave the servers running at the end, and say how to use them
      --json             End with one JSON object on one line
  -h, --help             Print this text

It runs Spark 4.3, or 3.5 if this machine's own Java and a Python in PATH are old enough for that.

Fields of --json: ok, seconds, failover_ms, longest_call_ms, calls, failed_calls, driver_survived,
and leftovers, the number of processes that remained.
";

/// The options that [`HELP`] describes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Options {
    /// What runs the jobs.
    pub engine: Engine,
    /// The servers keep running at the end.
    pub keep: bool,
    /// The last line is JSON.
    pub json: bool,
    /// Only the help is wanted.
    pub help: bool,
}

/// What runs the demo's jobs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Engine {
    /// PySpark from `target/`.
    #[default]
    Spark,
    /// Executables.
    Process,
}

impl Options {
    /// Reads the words after `demo`.
    ///
    /// # Errors
    /// An unknown option or engine.
    pub fn parse(words: impl IntoIterator<Item: Into<OsString>>) -> Result<Self, lexopt::Error> {
        let mut parser = lexopt::Parser::from_args(words);
        let mut options = Self::default();
        while let Some(argument) = parser.next()? {
            match argument {
                Long("keep") => options.keep = true,
                Long("json") => options.json = true,
                Long("help") | Short('h') => options.help = true,
                Long("engine") => {
                    options.engine = match &*parser.value()?.to_string_lossy() {
                        "spark" => Engine::Spark,
                        "process" => Engine::Process,
                        other => {
                            return Err(
                                format!("--engine is spark or process, not `{other}`").into()
                            );
                        }
                    };
                }
                other => return Err(other.unexpected()),
            }
        }
        Ok(options)
    }
}
