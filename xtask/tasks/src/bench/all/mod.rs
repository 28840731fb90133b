//! `bench all`: runs a fixed list of benchmarks, each once, and prints one table.

mod cases;
mod table;
#[cfg(test)]
mod tests;

use super::list::history_program;
use super::machine::hardware;
use crate::{Verdict, block_on, say};
use anyhow::{Context, Result};
use cases::CASES;
use clap::Args;
use doyen_tests::program::{Profile, build_doyen, target};
use doyen_tests::running::{self, Fault};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant, UNIX_EPOCH};
use tempfile::NamedTempFile;

const RUN_FILE: &str = "run.json";
/// Long enough not to disturb the measurement.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

const HELP: &str = "\
Method:
Servers, stores and clients share this machine, on which nothing else should run. The store is \
the embedded one unless a row names another. Each row's command also runs alone, after `cargo \
xtask bench`.

Where the column `failures` has no count, one failed request would have ended the benchmark with \
an error. `overload` is meant to cause refusals and timeouts, so they are part of its result. \
`noisy` is no failure. `flap` and `scale` are not in the table.

Output:
There is no --json. After each benchmark it saves target/bench/all/TIME/run.json, with \
`version`, `hardware` and `outcomes`. An outcome has its `command`, `seconds`, `error` (null if \
it passed) and `result` (that benchmark's JSON, or null if it printed none).";

#[derive(Args, Clone, Debug)]
#[command(after_long_help = HELP)]
pub(crate) struct Options {
    /// Print the table of a saved `run.json`, and measure nothing.
    #[arg(long, value_name = "FILE")]
    from: Option<PathBuf>,
}

/// Everything that the table is made from.
#[derive(Serialize, Deserialize)]
struct Run {
    version: String,
    hardware: String,
    outcomes: Vec<Outcome>,
}

/// How one benchmark ended.
#[derive(Serialize, Deserialize)]
struct Outcome {
    command: String,
    seconds: f64,
    error: Option<String>,
    /// Its line of JSON, which a failed benchmark may also have.
    result: Option<Value>,
}

/// # Errors
/// The build fails, the run is interrupted, or its file cannot be read or written.
pub(crate) fn run(options: &Options) -> Result<Verdict> {
    if let Some(file) = &options.from {
        let run = Run::load(file).with_context(|| format!("cannot read {}", file.display()))?;
        return Ok(run.print());
    }
    let tasks = std::env::current_exe()?;
    let doyen = std::path::absolute(build_doyen(Profile::Release)?)?;
    history_program()?;
    let version = running::run(Command::new(&doyen).arg("version"))?;
    let mut run = Run {
        version: version.lines().next().unwrap_or_default().to_owned(),
        hardware: hardware()?,
        outcomes: Vec::new(),
    };
    let folder = target().join(format!("bench/all/{}", UNIX_EPOCH.elapsed()?.as_secs()));
    fs::create_dir_all(&folder)?;
    run.save(&folder)?;
    say::note(format!("results: {}", folder.join(RUN_FILE).display()));
    let ended = block_on(async {
        for (number, case) in (1..).zip(CASES) {
            say::note(format!("\n[{number}/{}] {}", CASES.len(), case.command));
            let mut process = Command::new(&tasks);
            process.args(case.arguments()).env("DOYEN_BIN", &doyen);
            let outcome = Outcome::measure(case.command, process.current_dir(&folder)).await;
            let status = outcome.error.as_deref().unwrap_or("passed");
            say::note(format!("{status} ({:.0} s)", outcome.seconds));
            run.outcomes.push(outcome);
            run.save(&folder)?;
        }
        Ok(Verdict::Good)
    });
    say::note(format!("\nresults: {}", folder.join(RUN_FILE).display()));
    let verdict = run.print();
    ended.map(|_| verdict)
}

impl Run {
    fn load(file: &Path) -> Result<Self> {
        Ok(serde_json::from_slice(&fs::read(file)?)?)
    }

    /// Replaces the file in one step, so that a kill loses no earlier result.
    fn save(&self, folder: &Path) -> Result<()> {
        let draft = folder.join("run.tmp");
        fs::write(&draft, serde_json::to_vec_pretty(self)?)?;
        Ok(fs::rename(draft, folder.join(RUN_FILE))?)
    }

    fn print(&self) -> Verdict {
        let (table, verdict) = table::render(self, CASES);
        say::line(table);
        verdict
    }
}

impl Outcome {
    async fn measure(command: &str, process: &mut Command) -> Self {
        let begun = Instant::now();
        let (error, result) = match execute(process).await {
            Ok(ended) => ended,
            Err(error) => (Some(format!("{error:#}")), None),
        };
        Self {
            command: command.to_owned(),
            seconds: begun.elapsed().as_secs_f64(),
            error,
            result,
        }
    }
}

/// Returns the exit status if it is a failure, and the last line of output if it is JSON.
async fn execute(process: &mut Command) -> Result<(Option<String>, Option<Value>)> {
    // Not a pipe: a process that a failed benchmark leaves behind would keep it open.
    let output = NamedTempFile::new()?;
    process.stdin(Stdio::null()).stdout(output.reopen()?);
    let mut child = GracefulChild(process.spawn()?);
    let status = loop {
        match child.0.try_wait()? {
            Some(status) => break status,
            None => tokio::time::sleep(POLL_INTERVAL).await,
        }
    };
    let output = fs::read_to_string(&output)?;
    let last = output.lines().next_back().unwrap_or_default();
    let error = (!status.success()).then(|| status.to_string());
    Ok((error, serde_json::from_str(last).ok()))
}

/// When the run is interrupted, the benchmark gets SIGTERM and the time to stop its servers.
struct GracefulChild(Child);

impl Drop for GracefulChild {
    fn drop(&mut self) {
        if matches!(self.0.try_wait(), Ok(None)) {
            let _ = running::send(self.0.id(), Fault::Terminate);
            let _ = self.0.wait();
        }
    }
}
