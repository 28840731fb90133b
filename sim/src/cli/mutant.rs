//! The child process of `cargo xtask sim mutants`: runs default seeds, and prints a JSON line for each.

use super::{Exit, Outcome, say_json};
use crate::backend::direct::Direct;
use crate::judge::Verdict;
use crate::panics::caught;
use crate::run::trial::recorded;
use crate::schedule::generate::generate;
use crate::schedule::generate::profile::ValidProfile;
use crate::trace::trail::Tracker;
use clap::Args;
use doyen_core::mutation;
use serde_json::json;

#[derive(Args, Clone, Debug)]
pub(super) struct Options {
    /// Turn this mutant on, and stop at the first seed that fails.
    #[arg(long)]
    on: Option<usize>,
    seeds: Vec<u64>,
}

pub(super) fn run(options: &Options) -> Outcome {
    mutation::activate(options.on);
    for &seed in &options.seeds {
        let mut tracker = Tracker::default();
        // The generator and the oracles call `core` too.
        let trial = caught(|| {
            let schedule = generate(seed, &ValidProfile::default());
            recorded(&Direct, &schedule, &mut tracker).map(|trial| trial.verdict)
        });
        let failure = match trial {
            Ok(Ok(Verdict::Pass)) => None,
            Ok(Ok(Verdict::Violation(violation))) => Some((violation.oracle, violation.what)),
            Ok(Ok(Verdict::Undecided(why))) => Some(("undecided", why)),
            Ok(Err(fault)) => Some(("error", fault.to_string())),
            Err(panic) => Some(("error", panic.to_string())),
        };
        let (failure, message) = failure.unzip();
        say_json(&json!({
            "seed": seed,
            "failure": failure,
            "message": message,
            "trace": tracker.trail().hash(),
            "reached": mutation::take_reached(),
        }));
        if failure.is_some() && options.on.is_some() {
            break;
        }
    }
    Ok(Exit::Passed)
}
