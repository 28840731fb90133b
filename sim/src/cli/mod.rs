//! The `doyen-sim` program.

mod arguments;
mod compare;
mod corpus;
mod experiment;
mod explain;
mod explore;
mod help;
mod history;
mod manuals;
mod measured;
mod merge;
#[cfg(feature = "planted")]
mod mutant;
mod recordings;
mod replay;
mod run;
mod selfcheck;
mod shrink;
mod site_config;
mod subject;
mod unknown;

use crate::backend::Backend;
use crate::backend::direct::Direct;
use crate::run::failure_file::{self, Header};
use crate::run::report::Standing;
use crate::run::suite::Suite;
use crate::schedule::check::SEED_MAX;
use crate::schedule::format::rules_mismatch;
use crate::schedule::generate::generate;
use crate::schedule::model::{Expect, Schedule};
use anyhow::{Error, Result, anyhow, bail};
use clap::{Parser, Subcommand, ValueEnum};
use std::io::Write as _;
use std::path::Path;
use std::process::ExitCode;

/// Deterministic simulation of Doyen clusters under injected faults.
///
/// A schedule is a TOML file of servers, client requests and faults; a seed generates one. Oracles
/// check each run. A failing schedule can be replayed, shrunk and explained.
#[derive(Parser, Debug)]
#[command(name = "doyen-sim", version, after_help = EXAMPLES)]
struct Arguments {
    #[command(subcommand)]
    verb: Verb,
}

const EXAMPLES: &str = "Examples:
  doyen-sim run --seeds 0..10000                    run 10,000 generated schedules on all cores
  doyen-sim run --for 10m --report out              run for ten minutes and write a report
  doyen-sim run --suite nightly.toml --shard 1/4    run the first quarter of a suite
  doyen-sim run --sweep story.toml                  run a schedule once for each crash point
  doyen-sim run --config site.conf                  simulate the cluster of a server's file
  doyen-sim merge shard-* --report out              join the reports of shards
  doyen-sim compare --variant keep-oldest --variant classic
                                                    measure two variants on the same faults
  doyen-sim explore --servers 3                     run every partition of up to three servers
  doyen-sim replay 4711                             run one seed again
  doyen-sim shrink out/failures/seed-4711.toml      find a minimal schedule with the same failure
  doyen-sim explain out/failures/seed-4711.toml     draw the run as an offline HTML page
  doyen-sim replay /srv/doyen/recordings            print what real servers decided, and check it
  doyen-sim history history.jsonl                   check the responses that real clients got

Exit codes:
  0  all schedules passed
  1  an oracle found a violation, required coverage was not reached, or a replay diverged
  2  undecided: a run ended before the cluster had to converge
  3  an error in the command, a schedule, a recording, a history or the simulator";

#[derive(Subcommand, Debug)]
enum Verb {
    /// Run generated schedules or a suite, and check them with all oracles.
    ///
    /// Ctrl-C stops early and reports the schedules that have run.
    Run(run::Options),
    /// Run one schedule again, or replay the flight recordings of real servers.
    ///
    /// For a failure file it also prints `same run`, `same violation` or `not reproduced`, and which
    /// commit and flags give the saved run. The exit code depends only on the new run.
    ///
    /// Recordings come from `doyen server --record`. Give files or folders: the decisions of all are
    /// printed in the order of time, and checked against what the servers decided.
    Replay(replay::Options),
    /// Find the smallest schedule with the same failure.
    Shrink(shrink::Options),
    /// Draw the run of a schedule, or flight recordings, as an offline HTML page.
    ///
    /// A page holds 20,000 items. Beyond that it omits gossip, then events far from the violation,
    /// and says so. Each recorded server's items are placed by its own clock, in UTC.
    Explain(explain::Options),
    /// Run strategies or settings over the same schedules, and compare the outcomes.
    Compare(compare::Options),
    /// Run every network partition of a small cluster, for each strategy.
    Explore(explore::Options),
    /// Check the requests and responses of real servers' clients.
    ///
    /// Uses the oracles that need only requests, answers and the runs of jobs: `idempotency`,
    /// `truthful_answers` and `consistent_job_status`. `cargo xtask chaos` records such a history.
    History(history::Options),
    /// Join the reports of shards into one.
    ///
    /// `seconds` is the time of the slowest shard. Named schedules run in each shard and count once.
    /// The merging program needs only the shards' version, not their build.
    Merge(merge::Options),
    #[command(flatten)]
    Manuals(manuals::Verb),
    /// Add, check and shrink the named schedules of a regression corpus.
    #[command(subcommand)]
    Corpus(corpus::Verb),
    /// Check the simulator itself.
    Selfcheck(selfcheck::Options),
    /// Print what `selfcheck` compares.
    #[command(hide = true)]
    Digests(selfcheck::DigestOptions),
    /// Run seeds for `cargo xtask sim mutants`.
    #[cfg(feature = "planted")]
    #[command(hide = true)]
    Mutant(mutant::Options),
}

/// The backend that runs schedules.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum BackendName {
    /// The core state machines in a discrete-event loop. Fast.
    Direct,
    /// The real runtime on madsim. Finds lost timers, shutdown races and back-pressure bugs.
    Madsim,
}

/// How a command ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Exit {
    Passed,
    Violation,
    Undecided,
    Fault,
}

impl Exit {
    const fn code(self) -> u8 {
        match self {
            Self::Passed => 0,
            Self::Violation => 1,
            Self::Undecided => 2,
            Self::Fault => 3,
        }
    }
}

/// A command's exit status, or its error.
type Outcome = Result<Exit>;

/// Runs the program with the arguments of the process.
pub fn main() -> ExitCode {
    let arguments = match Arguments::try_parse() {
        Ok(arguments) => arguments,
        Err(error) => {
            // Help and version are not errors. Clap's code for usage, 2, means "undecided" here.
            let code = if error.use_stderr() { 3 } else { 0 };
            return error
                .print()
                .map_or(ExitCode::from(3), |()| ExitCode::from(code));
        }
    };
    let outcome = match arguments.verb {
        Verb::Run(options) => run::run(&options),
        Verb::Replay(options) => replay::run(&options),
        Verb::Shrink(options) => shrink::run(&options),
        Verb::Explain(options) => explain::run(&options),
        Verb::Compare(options) => compare::run(&options),
        Verb::Explore(options) => explore::run(&options),
        Verb::History(options) => history::run(&options),
        Verb::Merge(options) => merge::run(&options),
        Verb::Manuals(verb) => manuals::run(&verb),
        Verb::Corpus(verb) => corpus::run(&verb),
        Verb::Selfcheck(options) => selfcheck::run(&options),
        Verb::Digests(options) => selfcheck::digests(&options),
        #[cfg(feature = "planted")]
        Verb::Mutant(options) => mutant::run(&options),
    };
    match outcome {
        Ok(exit) => ExitCode::from(exit.code()),
        Err(error) => {
            note(&format!("error: {error:#}"));
            ExitCode::from(Exit::Fault.code())
        }
    }
}

/// The backend that the command names, or else the suite.
fn backend_name(named: Option<BackendName>, suite: &Suite) -> Result<BackendName> {
    match (named, suite.engine.as_deref()) {
        (Some(backend), _) => Ok(backend),
        (None, None | Some("direct")) => Ok(BackendName::Direct),
        (None, Some("madsim")) => Ok(BackendName::Madsim),
        (None, Some(other)) => Err(anyhow!(
            "suite {}: the backend \"{other}\" is none of \"direct\" and \"madsim\"",
            suite.name
        )),
    }
}

/// The backend of this name.
fn backend_of(name: BackendName) -> Result<Box<dyn Backend + Sync>> {
    match name {
        BackendName::Direct => Ok(Box::new(Direct)),
        #[cfg(madsim)]
        BackendName::Madsim => Ok(Box::new(crate::backend::madsim::Madsim)),
        #[cfg(not(madsim))]
        BackendName::Madsim => Err(anyhow!(
            "this build has no madsim backend: use `doyen-sim-madsim`, or in the repository \
             `cargo xtask sim … --backend madsim`"
        )),
    }
}

/// Plants the named bug, if any, for this thread. Needs the feature `planted`.
fn plant(bug: Option<&str>) -> Result<()> {
    let Some(name) = bug else {
        return Ok(());
    };
    #[cfg(feature = "planted")]
    {
        let known = doyen_core::planted::Bug::ALL;
        let found = known.iter().find(|bug| bug.name() == name);
        let Some(bug) = found else {
            let names: Vec<_> = known.iter().map(|bug| bug.name()).collect();
            bail!(
                "--bug {name}: unknown bug; expected one of {}",
                names.join(", ")
            );
        };
        doyen_core::planted::plant(Some(*bug));
        Ok(())
    }
    #[cfg(not(feature = "planted"))]
    Err(anyhow!(
        "--bug {name}: this build has no planted bugs: build it with `--features planted`"
    ))
}

/// The suite in this file, or else the default one.
fn suite_of(file: Option<&Path>) -> Result<Suite> {
    file.map_or_else(|| Ok(Suite::default()), Suite::read)
        .map_err(Error::msg)
}

/// The schedule in a file, the one that a seed generates under a suite's profile, or the one that a
/// suite's corpus has under this name.
fn schedule_of(what: &str, suite: &Suite) -> Result<Schedule> {
    schedule_with_header(what, suite).map(|(schedule, _)| schedule)
}

/// The same, with the header if it is a failure file.
fn schedule_with_header(what: &str, suite: &Suite) -> Result<(Schedule, Option<Header>)> {
    // Generated schedules are named after their seed.
    if let Ok(seed) = what.strip_prefix("seed-").unwrap_or(what).parse::<u64>() {
        if seed > SEED_MAX {
            bail!("seed `{what}` is too large: the largest is {SEED_MAX}");
        }
        return Ok((generate(seed, &suite.profile().map_err(Error::msg)?), None));
    }
    let file = Path::new(what);
    let named = if file.exists() {
        Vec::new()
    } else {
        suite.named().map_err(Error::msg)?
    };
    let named = named.into_iter().find(|schedule| schedule.name == what);
    let (schedule, header) = match named {
        Some(schedule) => (schedule, Ok(None)),
        None => failure_file::read(file).map(|file| (file.schedule, file.header))?,
    };
    let header = header.unwrap_or_else(|error| {
        note(&format!("{what}: {error:#}"));
        None
    });
    remark(what, &schedule);
    if let Expect::Waiting(why) = &schedule.expect {
        note(&format!(
            "{what}: it waits ({why}), so this run does not test its story"
        ));
    }
    Ok((schedule, header))
}

/// Warns if a schedule may not run as intended: another rules version, or unknown keys.
fn remark(file: &str, schedule: &Schedule) {
    if let Some(warning) = rules_mismatch(schedule) {
        note(&format!("{file}: {warning}"));
    }
    measured::note_ignored(file, schedule);
    for key in unknown::unknown(schedule) {
        note(&format!(
            "{file}: `{key}` is not known to this version and has no effect; check its spelling"
        ));
    }
}

/// Prints a message to standard error. Standard output is for programs.
fn note(text: &str) {
    // There is nowhere to report that standard error is closed.
    _ = writeln!(std::io::stderr(), "{text}");
}

/// Prints requested output to standard output.
fn say(text: &str) {
    // A closed pipe means that the reader has seen enough.
    _ = writeln!(std::io::stdout(), "{text}");
}

/// The last line of standard output, for programs.
fn say_json(line: &serde_json::Value) {
    say(&line.to_string());
}

/// The exit status of a command that ran one schedule.
fn ended(standing: Standing) -> Outcome {
    Ok(match standing {
        Standing::AsExpected => Exit::Passed,
        Standing::Failed(why) => {
            note(&why);
            Exit::Violation
        }
        Standing::Undecided(_) => Exit::Undecided,
        Standing::Fault(why) => bail!(why),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parsed(line: &str) -> String {
        format!("{:?}", Arguments::try_parse_from(line.split(' ')).unwrap())
    }

    #[test]
    fn suite_keys_have_both_names() {
        for (backend, coverage) in [("engine", "sometimes"), ("backend", "coverage")] {
            let text = format!("{backend} = \"madsim\"\n{coverage} = [\"left\"]\n");
            let suite: Suite = toml::from_str(&text).unwrap();
            assert_eq!(backend_name(None, &suite).unwrap(), BackendName::Madsim);
            assert_eq!(
                suite.sometimes,
                Some(vec![crate::coverage::CoveragePoint::Left])
            );
        }
    }

    #[test]
    fn flags_have_both_names() {
        for command in [
            "run",
            "replay 1",
            "shrink 1",
            "explain 1",
            "corpus check",
            "selfcheck --planted",
        ] {
            let with = |flag: &str| parsed(&format!("doyen-sim {command} {flag}"));
            assert_eq!(with("--engine madsim"), with("--backend madsim"));
            assert_ne!(with("--backend direct"), with("--backend madsim"));
        }
        assert_eq!(
            parsed("doyen-sim selfcheck --planted --patience 5"),
            parsed("doyen-sim selfcheck --planted --search-time 5")
        );
    }
}
